// The Nimbuses, the supervisors, and the topologies on their slots.

import { h } from "./dom.js";
import { duration } from "./format.js";
import { poll } from "./live.js";
import { linkOf, problem, staleIf, table } from "./words.js";

export class ClusterPage {
  constructor(_, draw) {
    this.title = "Cluster";
    this.now = null;
    this.failed = null;
    this.close = poll("/api/cluster", 2, (answer) => { this.now = answer; this.failed = null; draw(); }, (error) => { this.failed = error; draw(); });
  }

  view() {
    const { now, failed } = this;
    return h("article", { class: staleIf(failed) }, h("h1", { tabindex: -1 }, "Cluster"), failed && problem(failed), now && machines(now));
  }
}

function slot(port, name, closed) {
  return name ? h("a", { href: linkOf(name), title: `port ${port}` }, name) : h("i", { title: `port ${port}` }, closed ? "closed" : "free");
}

function stateOf(one) {
  if (one.draining && !one.used.length) return "drained";
  if (!one.alive) return `no heartbeat for ${duration(one.heard_s)}`;
  return one.draining ? "draining" : "alive";
}

function reserved(one) {
  return h("div", null, Object.entries(one.resources).map(([name, amount]) => h("div", null, `${name} ${one.reserved[name] ?? 0} of ${amount}`)));
}

function machines(now) {
  const slots = now.supervisors.reduce((sum, one) => sum + one.ports.length, 0);
  const used = now.supervisors.reduce((sum, one) => sum + one.used.length, 0);
  const nimbuses = now.nimbuses.map((address) => ({ key: address, cells: [address, address === now.leader ? "leader" : "standby"] }));
  const supervisors = now.supervisors.map((one) => ({ key: one.supervisor, kind: one.alive || stateOf(one) === "drained" ? "" : "bad", cells: [
    one.supervisor, one.host, stateOf(one),
    `${one.used.length} of ${one.ports.length}`, h("span", { class: "slots" }, one.ports.map((port) => slot(port, one.topologies[port], one.draining))),
    reserved(one), one.version, one.python, duration(one.uptime_s)] }));
  return h("div", null, h("p", { class: "facts lead" }, `${used} of ${slots} slots in use. rainband ${now.version}, Python ${now.python}, state in ${now.state}.`),
    table("Nimbus", ["Address", "Role"], nimbuses),
    table("Supervisors", ["Supervisor", "Host", "State", ">In use", "Slots", "Reserved", "rainband", "Python", ">Uptime"], supervisors, "No supervisors have registered. Start one with: rainband supervisor"));
}
