// All topologies, each with its health and its limit.

import { h } from "./dom.js";
import { duration, latency, number, rate } from "./format.js";
import { describeKill, killedStatus } from "./killed.js";
import { poll } from "./live.js";
import { ackTerms, linkOf, ofAllVersions, problem, staleIf, status, verdict, words } from "./words.js";

export class TopologiesPage {
  constructor(_, draw) {
    this.title = "Topologies";
    this.rows = null;
    this.killed = [];
    this.failed = null;
    this.close = poll("/api/topologies", 2, (answer) => this.take(answer, draw), (error) => { this.failed = error; draw(); });
  }

  take({ topologies: rows, killed = [] }, draw) {
    // If the cluster has only one topology, show it at once.
    if (!this.rows && !location.hash && rows.length === 1) location.replace(linkOf(rows[0].name));
    this.rows = rows;
    this.killed = killed;
    this.failed = null;
    draw();
  }

  view() {
    return h("article", { class: staleIf(this.failed) }, h("h1", { tabindex: -1 }, "Topologies"), this.failed && problem(this.failed),
      this.rows?.length === 0 && nothing(), h("ul", { class: "topologies" }, (this.rows ?? []).map(row)),
      this.killed.length > 0 && h("ul", { key: "killed", class: "topologies", "aria-label": "Killed topologies" }, this.killed.map(killedRow)));
  }
}

function nothing() {
  return h("div", { class: "empty" }, h("p", null, "No topologies are running on this cluster."),
    h("p", null, "Submit one and it will appear here:"), h("pre", null, "rainband submit word_count.py"));
}

function killedRow(killed) {
  return h("li", { key: killed.name }, h("h2", null, h("a", { href: linkOf(killed.name) }, killed.name), killedStatus()), h("p", null, describeKill(killed)));
}

function row(one) {
  const worst = one.health?.findings[0];
  const terms = ackTerms(one);
  const facts = [["emitted", number(one.emitted + one.untracked)], [terms.acked, number(one.acked)], [terms.rate, rate(one.acked_per_s + one.untracked_per_s)], ["p99", latency(one.latency.p99_s)], [terms.pending, number(one.pending)], ["failed", number(one.failed)], ["errors", number(one.errors)],
    [ofAllVersions(one, "dead letters"), number(one.dead_letters)], [ofAllVersions(one, "late"), number(one.late)], ["workers", `${one.workers_running} of ${one.workers}`], ["uptime", duration(one.uptime_s)]];
  return h("li", { key: one.topology_id },
    h("h2", null, h("a", { href: linkOf(one.name) }, one.name), one.health && verdict(one.health), status(one)),
    h("p", null, one.unreadable || (one.kill_obstacle && `The kill is waiting: ${one.kill_obstacle}`) || (worst ? words(worst.text, null, null, one.labels) : words(one.diagnosis.text, one.diagnosis, null, one.labels))),
    !one.unreadable && h("dl", null, facts.map(([name, value]) => h("div", null, h("dt", null, name), h("dd", null, value)))));
}
