// Adds the pages of the editor to those of the cluster.

import { EditorPage } from "./editor.js";
import { FlowsPage } from "./flows.js";

document.head.append(Object.assign(document.createElement("link"), { rel: "stylesheet", href: "editor.css" }));

export const PAGES = { flows: { title: "Flows", typeOf: (name) => (name ? EditorPage : FlowsPage) } };
