// One flow: its canvas or its text, the form of the chosen step, and that step's rows.

import { Canvas } from "./canvas.js";
import { button } from "./controls.js";
import { Deploy } from "./deploy.js";
import { h } from "./dom.js";
import { Draft } from "./draft.js";
import { call, Page, refusal } from "./flows.js";
import { Inspector } from "./inspector.js";
import { menu } from "./menu.js";
import { refusedInputs, refusedView } from "./mistakes.js";
import { logEdit, Rows } from "./rows.js";
import { Running } from "./running.js";
import { Text } from "./text.js";
import { problem } from "./words.js";

const TYPED_INTO = "textarea, input:not([type=checkbox])";

function lastChosen(flow) {
  try { return sessionStorage.getItem(`step of ${flow}`); } catch { return null; }
}

export class EditorPage extends Page {
  constructor({ name }, draw) {
    super();
    Object.assign(this, { name, title: name, draw, shown: "Canvas", chosen: "", adding: null });
    this.draft = Draft.of(name, draw);
    this.canvas = new Canvas(this);
    this.text = new Text(this);
    this.inspector = new Inspector(this);
    this.rows = new Rows(this);
    this.running = new Running(this);
    this.deploy = new Deploy(this);
    addEventListener("keydown", this.press);
    addEventListener("pagehide", this.remember);
    this.attempt(async () => {
      this.listed = await call("list");
      if (!this.draft.file) await this.draft.open();
      this.chosen = (this.draft.step(lastChosen(name)) ?? this.draft.steps[0])?.name ?? "";
    });
  }

  /** So that a reload, or a visit to another page, returns to the same rows. */
  remember = () => {
    try { if (this.chosen) sessionStorage.setItem(`step of ${this.name}`, this.chosen); } catch { /* Without storage, the first step is shown. */ }
  };

  close() {
    this.flush();
    this.remember();
    removeEventListener("pagehide", this.remember);
    removeEventListener("keydown", this.press);
    this.running.close();
    this.deploy.close();
  }

  /** Shows the file as it is on disk now. */
  reopen() {
    return this.attempt(async () => {
      await this.draft.open();
      if (!this.step) this.chosen = this.draft.steps[0]?.name ?? "";
    });
  }

  get step() {
    return this.draft.step(this.chosen);
  }

  formOf({ kind, connector }) {
    return this.listed.forms.find((form) => form.kind === kind && form.connector === connector);
  }

  /** Typing becomes an edit after a pause, or before anything else happens. */
  later(action) {
    clearTimeout(this.pending?.timer);
    this.pending = { action, timer: setTimeout(() => this.flush(), 300) };
  }

  flush() {
    const { action, timer } = this.pending ?? {};
    clearTimeout(timer);
    this.pending = null;
    action?.();
  }

  choose(name) {
    this.flush();
    if (name !== this.chosen) this.draft.inputs.forgetSavedModules();
    this.chosen = name;
    this.draw();
  }

  /** Makes an edit, and shows the step that it names. `focus` is the selector of what gets the focus then. */
  edit(edit, focus) {
    this.flush();
    return this.attempt(async () => {
      const chosen = await this.draft.edit(edit);
      this.draft.inputs.forgetApplied();
      this.chosen = chosen || (this.draft.steps[0]?.name ?? "");
      this.focus(focus);
    });
  }

  /** After the next frame, in which the element may be new. */
  focus(selector) {
    this.draw();
    if (selector) requestAnimationFrame(() => document.querySelector(selector)?.focus());
  }

  /** Opens the menu for a step that reads `after`, and that the step `before` reads. */
  offer(after = "", before = "") {
    this.adding = { after, before };
    this.draw();
  }

  async add({ kind, connector }, after, before) {
    await this.draft.previewing; // which has the columns that fill the new form
    await this.edit({ do: "add", kind, connector, after, before, columns: this.draft.columns.get(after) ?? [] }, ".fields :is(input, select, textarea, button):not([name=input])");
    if (connector !== "print") return;
    // It is there to try things out, and has no other way to take a result that changes.
    await this.draft.previewing;
    const edit = this.step?.connector === "print" && logEdit(this.step, this.draft);
    if (edit) await this.edit(edit);
  }

  travel(from, to) {
    this.flush();
    this.attempt(async () => {
      const place = this.draft.steps.indexOf(this.step);
      await this.draft.travel(from, to);
      if (!this.step) this.chosen = (this.draft.steps[place] ?? this.draft.steps.at(-1))?.name ?? "";
    });
  }

  save(overwrite) {
    document.querySelector(`.inspector :is(${TYPED_INTO}):focus`)?.dispatchEvent(new Event("change"));
    this.flush();
    this.attempt(() => this.draft.save(overwrite));
  }

  press = (event) => {
    const key = event.key?.toLowerCase();
    if (!(event.ctrlKey || event.metaKey) || !this.draft.file || document.querySelector("dialog[open]")) return;
    const isTyping = event.target.matches?.(TYPED_INTO);
    if (key === "s") this.save();
    else if (key === "z" && !event.shiftKey && !isTyping) this.travel("past", "future");
    else if ((key === "y" || key === "z") && !isTyping) this.travel("future", "past");
    else return;
    event.preventDefault();
  };

  view() {
    const { draft, failed, shown } = this;
    if (!this.listed || !draft.file) return failed ? refusal(failed) : h("p", { class: "none" }, `Opening ${this.name} …`);
    return h("article", { class: shown === "Both" ? "editor both" : "editor", "aria-busy": String(!!(draft.previewing || draft.waiting || this.pending)) }, this.head(), h("div", { class: "alerts" }, this.alerts()),
      h("div", { class: "sheets" }, shown !== "SQL" && this.canvas.view(), shown !== "Canvas" && this.text.view()),
      this.inspector.view(), this.rows.view(), this.adding && menu(this), this.deploy.dialog(), this.running.dialog());
  }

  head() {
    const { draft } = this;
    return h("header", { class: "title" }, h("h1", { tabindex: -1 }, this.name), this.deploy.status(),
      h("span", { class: "facts", role: "status" }, draft.isChanged ? "not saved" : draft.file.version ? `saved as ${this.name}.sql` : ""),
      h("div", { class: "spans", role: "group", "aria-label": "Shown as" }, ["Canvas", "SQL", "Both"].map((name) =>
        button(name, () => { this.shown = name; this.draw(); }, { "aria-pressed": String(this.shown === name) }))),
      h("div", { class: "actions" },
        button("Undo", () => this.travel("past", "future"), { disabled: !draft.past.length, title: "Ctrl+Z" }),
        button("Redo", () => this.travel("future", "past"), { disabled: !draft.future.length, title: "Ctrl+Y" }),
        button("Save", () => this.save(), { title: "Ctrl+S" }),
        button("Deploy", () => this.deploy.open(), { class: "sure", disabled: !draft.steps.length || this.deploy.isDeploying })));
  }

  alerts() {
    const { failed, draft } = this;
    const choices = failed?.code === "file_changed" && h("p", { class: "actions" },
      h("button", { type: "button", onclick: () => this.reopen() }, "Open the file on disk"), h("button", { type: "button", class: "danger", onclick: () => this.save(true) }, "Overwrite it"));
    const elsewhere = refusedInputs(draft).filter(({ step, typed }) => typed || step !== this.chosen); // the form shows its own
    return [failed && h("div", null, problem(failed), choices), elsewhere.map((mistake) => h("div", null, refusedView(this, mistake))), this.running.view(), this.deploy.finding(), draft.errors.slice(0, 2).map((error) => h("div", null, this.text.mistake(error)))];
  }
}
