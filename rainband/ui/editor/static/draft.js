// The text of one flow while it is edited: its steps, its history and its preview. The server makes every edit.

import { call, drafts } from "./flows.js";
import { Inputs, NAME } from "./inputs.js";
import { hasForm } from "./mistakes.js";

export const SHOWN_ROWS = 200;

addEventListener("beforeunload", (event) => { if ([...drafts.values()].some((draft) => draft.isChanged)) event.preventDefault(); });

export class Draft {
  /** The draft with unsaved changes, or else a new one, which takes over what no file holds. */
  static of(name, draw) {
    const { isChanged, entered = new Map(), samples = {} } = drafts.get(name) ?? {};
    if (!isChanged) drafts.set(name, Object.assign(new Draft(name), { entered, samples }));
    return Object.assign(drafts.get(name), { draw });
  }

  constructor(name) {
    Object.assign(this, { name, file: null, text: "", steps: [], past: [], future: [], samples: {}, previews: new Map(), errors: [], waiting: 0, rowsMax: SHOWN_ROWS });
    this.columns = new Map(); // the last known ones of each step, which forms offer even while it has an error
    this.parameters = []; // the names of its $parameters
    this.runningValues = {}; // their values in the running version
    this.entered = new Map(); // the values that the user has chosen in place of those, which are not saved with the file
    this.sqlSteps = new Set(); // those whose query was typed into their form, which therefore stays
    this.inputs = new Inputs();
    this.queue = Promise.resolve();
  }

  /** Whether the files lack anything that the user has done or typed. */
  get isChanged() {
    return !!this.file && (this.text !== this.file.text || this.inputs.hasUnsaved);
  }

  /** The values of the parameters that the text still has. With the text, they make up a version. */
  get values() {
    return Object.fromEntries([...Object.entries(this.runningValues), ...this.entered].filter(([name]) => this.parameters.includes(name)));
  }

  /** Changes `runningValues` or `entered`. The preview follows, so that it always judges the values that would be deployed. */
  setValues(change) {
    const before = this.values;
    Object.assign(this, change);
    for (const [name, value] of this.entered) if (this.runningValues[name] === value) this.entered.delete(name); // so it follows a rollback
    if (this.parameters.some((name) => this.values[name] !== before[name])) this.preview();
  }

  step(name) {
    return this.steps.find((step) => step.name === name);
  }

  /** Each action needs the text that the one before has made, including what was typed into the SQL view. */
  inTurn(action) {
    this.waiting += 1;
    this.draw();
    const done = this.queue.then(() => this.applySql()).then(action).finally(() => { this.waiting -= 1; this.draw(); });
    this.queue = done.catch(() => {});
    return done;
  }

  open() {
    return this.inTurn(async () => {
      const file = await call("open", { name: this.name });
      if (this.file) this.past.push(this.text);
      await this.show(file.text);
      this.file = file;
      this.inputs.forgetApplied();
      this.preview(false);
    });
  }

  async show(text, edit) {
    const isByHand = !edit || edit.do === "type";
    const editedAt = this.inputs.sql === null ? performance.now() : this.inputs.sqlAt;
    const earlierForms = () => (isByHand ? this.inputs.unappliedForms.filter((form) => form.kind !== NAME && form.setAt < editedAt && hasForm(this, form)) : []);
    for (const form of earlierForms()) form.noteReplaced(this.step(form.step));
    if (edit?.do === "fill" && this.step(edit.step)?.kind === "sql") this.sqlSteps.add(edit.step);
    const drawn = await call("edit", { name: this.name, text, edit, sql_steps: [...this.sqlSteps] });
    if (edit?.do === "rename" && this.sqlSteps.has(edit.step)) this.sqlSteps.add(drawn.chosen);
    this.sqlSteps = this.sqlSteps.intersection(new Set(drawn.steps.map(({ name }) => name)));
    Object.assign(this, { text: drawn.text, steps: drawn.steps, parameters: drawn.parameters });
    for (const form of earlierForms()) form.forgetSuperseded(this.step(form.step));
    return drawn.chosen;
  }

  /** Resolves to the step to show. */
  edit(edit) {
    return this.inTurn(() => this.apply(edit));
  }

  /** Edits in a row with the same `group` are undone together. */
  async apply(edit, group) {
    const before = this.text;
    const chosen = await this.show(before, edit);
    if (edit.do === "rename" && chosen !== edit.step && Object.hasOwn(this.samples, edit.step)) this.samples[chosen] = this.samples[edit.step];
    this.inputs.follow(edit, chosen);
    if (this.text !== before) {
      if (!group || group !== this.group) this.past.push(before);
      Object.assign(this, { group, future: [] });
      this.preview();
    }
    return chosen;
  }

  async applySql() {
    const { inputs } = this;
    const text = inputs.sql;
    if (text === null) return;
    await this.apply({ do: "type", text }, "typing");
    if (inputs.sql === text) inputs.sql = null;
    inputs.forgetApplied();
  }

  /** Resolves when all that was typed into the SQL view is in the text. */
  catchUp() {
    return this.inTurn(() => {});
  }

  /** Writes the input of a form into the text. Resolves to whether it could; otherwise the input has the error. */
  async fill(form, field) {
    try {
      await this.inTurn(async () => {
        const values = { ...form.values };
        await this.apply({ do: "fill", step: form.step, values }, field && `${form.step} ${field}`);
        form.applied(values);
        // The text may have given SQL another layout, or another form.
        if (!hasForm(this, form) || "query" in values || "definition" in values) form.forgetApplied();
      });
    } catch (error) {
      form.error = error;
      this.draw();
    }
    return !form.error;
  }

  async openModule(module) {
    try {
      const file = await call("open", { name: module.name, is_module: true });
      Object.assign(module, { file, text: file.text, error: null });
    } catch (error) {
      module.error = error;
    }
    this.draw();
  }

  /** A module is saved without its flow, because a preview imports it from its file. If that fails, it has the error. */
  async saveModule(module, overwrite = false) {
    try {
      await this.inTurn(async () => {
        module.file = await call("save", { name: module.name, text: module.text, version: module.file.version, overwrite, is_module: true });
        module.error = null;
        this.preview();
      });
    } catch (error) {
      module.error = error;
      this.draw();
    }
  }

  /** Tries again to apply or save all that was typed. */
  async applyInputs() {
    await this.catchUp();
    for (const form of this.inputs.unappliedForms) if (form.kind !== NAME && hasForm(this, form)) await this.fill(form);
    for (const module of this.inputs.unsavedModules) await this.saveModule(module);
  }

  /** Undo, or with the lists swapped, redo. */
  travel(from, to) {
    return this.inTurn(async () => {
      if (!this[from].length) return;
      const before = this.text;
      await this.show(this[from].at(-1));
      this[from].pop();
      this[to].push(before);
      this.group = null;
      this.inputs.restore(this.steps);
      this.inputs.forgetApplied();
      this.preview();
    });
  }

  async save(overwrite = false) {
    await this.applyInputs();
    await this.inTurn(async () => { this.file = await call("save", { name: this.name, text: this.text, version: this.file.version, overwrite }); });
  }

  /** At most one preview is under way. Resolves when the newest text has had its own. */
  preview(keep = true) {
    this.wanted = { keep: keep && (this.wanted?.keep ?? true) };
    this.previewing ??= this.previewAll().finally(() => { this.previewing = null; this.draw(); });
    this.draw();
    return this.previewing;
  }

  async previewAll() {
    while (this.wanted) {
      const body = { text: this.text, samples: this.samples, parameters: this.values, sql_steps: [...this.sqlSteps], rows_max: this.rowsMax, as_text: true, keep_samples: this.wanted.keep };
      this.wanted = null;
      try {
        const { steps, errors } = await call("preview", body);
        Object.assign(this, { previews: new Map(Object.entries(steps)), errors });
        for (const [name, { paths }] of this.previews) if (paths.length) this.columns.set(name, paths);
      } catch (error) {
        Object.assign(this, { previews: new Map(), errors: [error] });
      }
      this.draw();
    }
  }
}
