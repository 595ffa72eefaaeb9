// What the pages say about a topology that was killed.

import { h } from "./dom.js";
import { dayAndClock } from "./format.js";
import { ask } from "./live.js";

export const isNotFound = (error) => error?.code === "topology_not_found";

/** What Nimbus keeps of the killed topology `name`, or null. */
export const findKilled = (name) => ask("/api/topologies").then(({ killed = [] }) => killed.find((one) => one.name === name) ?? null, () => null);

export const killedStatus = () => h("span", { class: "status killed" }, "killed");

/** When it was killed, and how to undo that. */
export function describeKill({ name, version, killed_at: killedAt, kept_until: keptUntil, only_copy_of: onlyCopyOf }) {
  const kept = onlyCopyOf ? `Nimbus keeps the only copy of its ${onlyCopyOf}, because its input cannot be replayed.` : `Nimbus keeps it until ${dayAndClock(keptUntil)}.`;
  return [`Version ${version} was killed at ${dayAndClock(killedAt)}. ${kept} `,
    h("a", { href: `#/versions/${encodeURIComponent(name)}/${version}` }, "Roll back to run it again"), "."];
}

export const killedNote = (killed) => h("p", { key: "killed", class: "advice", role: "status" }, describeKill(killed));
