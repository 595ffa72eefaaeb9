// The versions of a topology.

import { h } from "./dom.js";
import { dayAndClock } from "./format.js";
import { poll } from "./live.js";
import { Rollback } from "./panels/rollback.js";
import { session } from "./token.js";
import { problem, staleIf, table, tabs } from "./words.js";

export class VersionsPage {
  /** `part` is the number of a version to offer a rollback to, as in "3" or "3-with-state". */
  constructor({ name, part }, draw) {
    Object.assign(this, { name, draw, title: `${name}: versions`, versions: [], rollback: null, done: "" });
    this.path = `/api/topologies/${encodeURIComponent(name)}`;
    let offered = parseInt(part, 10);
    const show = (found) => {
      Object.assign(this, found);
      const version = session.canOperate && this.versions.find(({ number, ended_at }) => number === offered && ended_at);
      if (!version) return draw();
      offered = 0;
      history.replaceState(null, "", `#/versions/${encodeURIComponent(name)}/`); // or a reload would offer it again
      this.ask(version, part.endsWith("-with-state"));
    };
    this.close = poll(`${this.path}/versions`, 2, ({ versions }) => show({ versions, failed: null }), (failed) => show({ failed }));
  }

  get isKilled() {
    return !!this.versions.at(-1)?.ended_at;
  }

  view() {
    const rows = [...this.versions].reverse().map((one) => ({
      key: one.number,
      cells: [`${one.number}${one.rollback_to ? ` (rollback to ${one.rollback_to})` : ""}`, dayAndClock(one.started_at), one.ended_at ? dayAndClock(one.ended_at) : "running",
        h("code", null, one.code.slice(0, 12)), one.has_savepoint ? "kept" : "–",
        one.ended_at && session.canOperate ? h("button", { type: "button", onclick: () => this.ask(one) }, "Roll back") : ""],
    }));
    return h("article", { class: staleIf(this.failed) }, h("header", { class: "title" }, h("h1", { tabindex: -1 }, this.name), tabs(this.name, "versions")),
      this.failed && problem(this.failed), this.done && h("p", { key: "done", class: "advice", role: "status" }, this.done),
      table("Versions", ["Version", "Started", "Ended", "Code", "Savepoint", "Action"], rows),
      this.isKilled && h("p", { key: "killed", class: "advice" }, "This topology was killed. Roll back to its last version to continue where it stopped."),
      rows.length === 1 && !this.isKilled && h("p", { class: "none" }, "Earlier versions appear here after you deploy with submit --replace."), this.rollback?.view());
  }

  ask(version, withState = false) {
    const rollback = new Rollback(this.name, version, this.draw, (isDone) => {
      if (isDone) this.done = `Rolled back to version ${version.number}.`;
      if (this.rollback === rollback) this.rollback = null; // one that was closed may end under a newer dialog
      this.draw();
    }, withState);
    this.rollback = rollback;
  }
}
