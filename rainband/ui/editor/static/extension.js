// Adds the pages of the editor to those of the cluster.

import { EditorPage } from "./editor.js";
import { call, FlowsPage, linkTo } from "./flows.js";
import { session } from "./token.js";

document.head.append(Object.assign(document.createElement("link"), { rel: "stylesheet", href: "editor.css" }));

export const PAGES = { flows: { title: "Flows", typeOf: (name) => (name ? EditorPage : FlowsPage) } };

/** The flow from which a topology was made, if it is in the folder and the user may edit it. */
export async function originOf(topology) {
  await session.ready;
  if (session.me?.role !== "deploy") return null;
  const { flows, topologies } = await call("list");
  const flow = flows.find((name) => topologies[name] === topology);
  return flow && { text: "Open in the editor", href: linkTo(flow) };
}
