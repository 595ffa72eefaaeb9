// The functions that a topology serves: where to call them, and how their calls went.

import { quantileOf } from "./charts.js";
import { h } from "../dom.js";
import { latency, number, rate, share } from "../format.js";
import { labelOf, table } from "../words.js";

const LOOPBACK = /^https?:\/\/(localhost|127(\.\d+){3}|\[::1\])(:|$)/;

/** The functions of the `components`. `link` gives the address of a component's details. */
export function servedFunctions(now, plan, components, link) {
  const functions = components.flatMap((component) => Object.entries(now.components[component].functions).map(([name, calls]) => ({ name, component, calls })));
  if (!functions.length) return null;
  const addresses = functions.map(({ name, component }) => {
    const { drpc_servers: servers, degraded } = now.components[component];
    const urls = servers.map((server) => h("div", null, h("code", null, `POST ${server}/drpc/${encodeURIComponent(name)}`)));
    return { key: name, cells: [name, h("a", { href: link(component), title: component }, labelOf(now.labels, component)),
      urls.length ? urls : degraded || "No worker has reached a DRPC server yet.", describeToken(name, plan?.components[component], servers)] };
  });
  const counts = functions.map(({ name, calls }) => ({ key: name, cells: [name, rate(calls.calls_per_s), share(calls.busy ?? 0), latency(calls.latency.p99_s),
    number(calls.calls), number(calls.invalid), number(calls.errors), number(calls.timeouts), ...[0.5, 0.99].map((part) => latency(quantileOf(calls.latency_totals, part)))] }));
  return h("section", { key: "functions", class: "functions", "aria-label": "Served functions" },
    table("Served functions", ["Function", "Component", "URL", "Token"], addresses),
    h("p", { class: "facts" }, "Create a token with ", h("code", null, "rainband token create --role call"), ", and send it as a bearer token. A server that other machines can reach needs one for every call."),
    table("Calls of this version", ["Function", ">Rate now", ">Busy now", ">p99 now", ">Calls", ">Invalid", ">Errors", ">Timeouts", ">Latency p50", ">Latency p99"], counts));
}

/** Whether a call of the function `name` needs a token. `planned` is its component. */
function describeToken(name, planned, servers) {
  if (!planned) return "–";
  if (planned.changing_functions.includes(name)) return "needed: it changes state";
  if (servers.some((server) => !LOOPBACK.test(server))) return "needed";
  // An earlier release has not recorded which of the functions change state.
  return planned.is_changed_by_calls && !planned.changing_functions.length ? "needed if it changes state" : "not needed on this machine";
}
