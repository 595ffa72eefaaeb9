// The versions of a topology, and the dialog that returns to an earlier one.

import { h } from "./dom.js";
import { dayAndClock } from "./format.js";
import { ask, poll, tell } from "./live.js";
import { problem, table, tabs } from "./words.js";

export class VersionsPage {
  constructor({ name }, draw) {
    Object.assign(this, { name, draw, title: `Versions of ${name}`, versions: [], asked: null, allowed: false, done: "" });
    this.path = `/api/topologies/${encodeURIComponent(name)}`;
    const show = (found) => { Object.assign(this, found); draw(); };
    this.close = poll(`${this.path}/versions`, 2, ({ versions }) => show({ versions, failed: null }), (failed) => show({ failed }));
    ask("/api/me").then((me) => show({ allowed: ["operate", "deploy"].includes(me.role) }), () => {});
  }

  view() {
    const rows = [...this.versions].reverse().map((one) => ({
      key: one.number,
      cells: [`${one.number}${one.rollback_to ? ` (rollback to ${one.rollback_to})` : ""}`, dayAndClock(one.started_at), one.ended_at ? dayAndClock(one.ended_at) : "running",
        h("code", null, one.code.slice(0, 12)), one.has_savepoint ? "kept" : "–",
        one.ended_at && this.allowed ? h("button", { type: "button", onclick: () => this.ask({ to: one.number }) }, "Roll back") : ""],
    }));
    return h("article", null, h("header", { class: "title" }, h("h1", { tabindex: -1 }, this.name), tabs(this.name, "versions")),
      this.failed && problem(this.failed), this.done && h("p", { key: "done", class: "advice", role: "status" }, this.done),
      table("Versions", ["Version", "Started", "Ended", "Code", "Savepoint", "Action"], rows),
      rows.length === 1 && h("p", { class: "none" }, "Each submit --replace keeps the version that it replaces."), this.asked && this.dialog());
  }

  ask(asked) {
    this.asked = asked;
    this.draw();
  }

  dialog() {
    const { to, withState, inactive, failed, busy } = this.asked;
    const choice = (field, text) => h("label", null, h("span", null, text), h("input", { type: "checkbox", onchange: (event) => this.ask({ ...this.asked, [field]: event.target.checked }) }));
    return h("dialog", { key: "rollback", ref: (element) => element.showModal(), onclose: () => this.ask(null), "aria-label": "Roll back" },
      h("h2", null, `Roll back to version ${to}`),
      h("p", null, withState ? "Its code runs with the state and positions with which it ended. Rows since then are read again, and sinks repeat their results."
        : "Its code continues with the current state and positions. Another rollback undoes this one."),
      choice("withState", "Return to its state"), choice("inactive", "Leave the spouts paused"),
      h("p", { class: "facts" }, "In a terminal: ", h("code", null, `rainband rollback ${this.name} --to ${to}${withState ? " --with-state" : ""}${inactive ? " --inactive" : ""}`)),
      failed && problem(failed),
      h("footer", null, h("button", { type: "button", onclick: () => this.ask(null) }, "Cancel"),
        h("button", { type: "button", class: "sure danger", disabled: busy, onclick: () => this.send() }, busy ? "Rolling back" : "Roll back")));
  }

  async send() {
    const { to, withState, inactive } = this.asked;
    this.ask({ ...this.asked, busy: true, failed: null });
    try {
      await tell(`${this.path}/rollback`, { to, with_state: !!withState, active: !inactive });
      this.done = `The code of version ${to} runs again.`;
      this.ask(null);
    } catch (failed) {
      this.ask({ to, withState, inactive, failed });
    }
  }
}
