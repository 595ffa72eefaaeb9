// The dialog that returns a topology to an earlier version.

import { h } from "../dom.js";
import { dayAndClock } from "../format.js";
import { Handover, review } from "./handover.js";
import { ask, tell } from "../live.js";
import { labelOf, problem, sentence } from "../words.js";

export class Rollback {
  /** `ended(done)` is called when the dialog closes, with whether the earlier `version` runs. */
  constructor(name, version, draw, ended, withState = false) {
    Object.assign(this, { name, version, draw, ended, path: `/api/topologies/${encodeURIComponent(name)}`, withState, inactive: null, force: false, undoesKill: false });
    this.handover = new Handover(() => this.check());
    this.check();
  }

  async attempt(busy, action) {
    if (this.busy) return; // a button is disabled only with the next frame, which a double click can beat
    Object.assign(this, { busy, failed: null });
    this.draw();
    await action().catch((error) => { this.failed = error; });
    this.busy = "";
    this.draw();
  }

  get trial() {
    const choices = this.withState ? { force: this.force } : { drop_state: this.handover.dropState, rename_state: this.handover.renameState, keep_state: this.handover.keepState };
    return { to: this.version.number, with_state: this.withState, ...choices };
  }

  check() {
    return this.attempt("Checking what a rollback would do …", () => this.review());
  }

  /** What the dialog says holds only while `latest` is the newest version, so the order names that. */
  async review() {
    const latest = (await ask(`${this.path}/versions`)).versions.at(-1);
    Object.assign(this, { latest: latest.number, undoesKill: !!latest.ended_at && latest.number === this.version.number });
    [this.found, this.now] = await Promise.all([tell(`${this.path}/rollback/dry-run`, this.trial), latest.ended_at ? { components: {} } : ask(this.path)]);
    this.inactive ??= this.found.is_paused;
  }

  send() {
    return this.attempt("Rolling back. This continues even if you close the page …", async () => {
      this.isSending = true;
      try {
        await tell(`${this.path}/rollback`, { ...this.trial, latest: this.latest, active: this.inactive === null ? null : !this.inactive });
      } catch (error) {
        await this.review().catch(() => {}); // the topology may have changed
        throw error;
      } finally {
        this.isSending = false;
      }
      this.ended(true);
    });
  }

  get losesRows() {
    return !!this.found?.components.some(({ reason }) => reason === "forgotten_rows");
  }

  /** Not every source can read its rows again. */
  warnings() {
    const { would_fail: failing = [], would_skip: skipping = [], would_duplicate: sinks = [], labels } = this.found ?? {};
    const names = (spouts) => spouts.map((name) => labelOf(labels, name)).join(", ");
    return [failing.length > 0 && h("p", { key: "fails", class: "finding failing", role: "alert" },
      `This fails if ${names(failing)} has read anything since then, because the database discards changes once they are consumed. Start from the beginning instead.`),
    skipping.length > 0 && h("p", { key: "skips", class: "finding degraded", role: "alert" }, `${names(skipping)} cannot replay rows, so rows read since then will be missing from the state.`),
    sinks.length > 0 && h("p", { key: "twice", class: "finding degraded" }, `These sinks have no key, so they will get duplicates: ${names(sinks)}.`)];
  }

  /** The equivalent command. While that would be refused, the server's advice on its options takes its place. */
  command() {
    const { name, version, withState, inactive, found } = this;
    const fixes = new Set(found?.components.filter(({ result, fix }) => result === "refused" && fix).map(({ fix }) => fix));
    if (fixes.size > 0) return [h("p", null, h("code", null, `rainband rollback ${name} --to ${version.number}`), " needs more options:"), [...fixes].map((fix) => h("p", null, sentence(fix)))];
    const options = withState ? ` --with-state${this.force ? " --force" : ""}` : this.handover.options;
    const resume = found?.is_paused && !inactive ? ` && rainband activate ${name}` : "";
    return h("code", null, `rainband rollback ${name} --to ${version.number}${options}${inactive ? " --inactive" : ""}${resume}`);
  }

  view() {
    const { version, found, failed, busy, withState } = this;
    const choice = (field, text, help) => h("label", { key: field, class: "choice" },
      h("input", { type: "checkbox", name: field, checked: !!this[field], disabled: !!busy, onchange: () => { this[field] = !this[field]; if (field !== "inactive") { this.found = null; this.check(); } else this.draw(); } }), h("span", null, h("strong", null, text), h("small", null, help)));
    return h("dialog", { key: "rollback", class: "wide", ref: (element) => element.showModal(), onclose: () => this.ended(false), "aria-label": "Roll back" },
      h("h2", null, `Roll back to version ${version.number}`),
      h("p", null, `It ran from ${dayAndClock(version.started_at)} to ${dayAndClock(version.ended_at)}. ${this.undoesKill ? "It continues where it was killed." : "Another rollback undoes this one."}`),
      busy && h("p", { key: "busy", role: "status" }, busy), found && review(found), found && !withState && (!this.undoesKill || found.refused) && this.handover.view(found, this.now, !!busy),
      !this.undoesKill && choice("withState", "Restore its state", "Resume from that version's final state and source positions. Later rows are reprocessed, so sinks write their results again. Writes and deletes by later versions are not undone."),
      withState && this.warnings(), withState && (this.force || this.losesRows) && choice("force", "Lose the rows since then", "Their source cannot replay them."),
      choice("inactive", "Leave it paused", "No rows are read until you start it."), failed && problem(failed),
      h("details", { key: "command" }, h("summary", null, "In a terminal"), this.command()),
      h("footer", { key: "footer" }, h("button", { type: "button", onclick: () => this.ended(false) }, this.isSending ? "Close" : "Cancel"),
        h("button", { type: "button", class: "sure danger", disabled: !!busy || (withState ? this.losesRows : !!found?.refused), onclick: () => this.send() }, "Roll back")));
  }
}
