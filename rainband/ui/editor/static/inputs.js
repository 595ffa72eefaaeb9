// The one owner of what the user has typed into a flow and its files do not have yet. Only `discard`, or a later edit of the same field, gives any of it up.

/** What was entered into the form of one step. The text lacks the fields in `unapplied`, and `error` says why. */
class FormInput {
  constructor(step, kind) {
    Object.assign(this, { step, kind, values: {}, unapplied: new Set(), error: null, isDeleted: false, setAt: 0 });
    this.replaced = new Map(); // what the text had for each unapplied field, as JSON
  }

  set(field, value) {
    this.values[field] = value;
    this.unapplied.add(field);
    this.replaced.delete(field);
    this.setAt = performance.now();
  }

  /** Notes what the unapplied fields would replace in the `step`, before the text is changed elsewhere. */
  noteReplaced(step) {
    for (const field of this.unapplied) if (!this.replaced.has(field)) this.replaced.set(field, JSON.stringify(step.values[field]));
  }

  /** Gives up the fields that a later edit of the text has changed, because applying them would undo that edit. */
  forgetSuperseded(step) {
    this.forget([...this.unapplied].filter((field) => this.replaced.has(field) && this.replaced.get(field) !== JSON.stringify(step.values[field])));
    if (!this.unapplied.size) this.error = null;
  }

  /** The text now has these `values`. A field that was typed into meanwhile stays unapplied. */
  applied(values) {
    for (const field in values) if (this.values[field] === values[field]) this.unapplied.delete(field);
    this.error = null;
  }

  /** From now on, the form shows these fields as the text has them. */
  forget(fields) {
    for (const field of fields) {
      delete this.values[field];
      this.unapplied.delete(field);
    }
  }

  forgetApplied() {
    this.forget(Object.keys(this.values).filter((field) => !this.unapplied.has(field)));
  }
}

/** A Python module: its `file` as it was opened or saved, and the `text` that the user sees. */
class ModuleInput {
  constructor(name) {
    Object.assign(this, { name, file: null, text: "", error: null, opening: null });
  }

  get isChanged() {
    return !!this.file && this.text !== this.file.text;
  }
}

export const NAME = "name"; // the kind of the form input that holds a new name for a step

export class Inputs {
  constructor() {
    this.forms = [];
    this.modules = new Map();
    this.sql = null; // the whole text, from the SQL view
    this.sqlAt = 0; // when that was typed
    this.pasted = new Map(); // the text of sample rows, by source, which is never saved
  }

  get hasUnsaved() {
    return this.sql !== null || this.unappliedForms.length > 0 || this.unsavedModules.length > 0;
  }

  get unappliedForms() {
    return this.forms.filter((form) => form.unapplied.size > 0 && !form.isDeleted);
  }

  get unsavedModules() {
    return [...this.modules.values()].filter((module) => module.isChanged);
  }

  /** The input of a step's form of that kind. */
  form(step, kind) {
    let form = this.forms.find((one) => one.step === step && one.kind === kind && !one.isDeleted);
    if (!form) {
      form = new FormInput(step, kind);
      this.forms.push(form);
    }
    return form;
  }

  module(name) {
    if (!this.modules.has(name)) this.modules.set(name, new ModuleInput(name));
    return this.modules.get(name);
  }

  discard(input) {
    this.forms = this.forms.filter((form) => form !== input);
    if (this.modules.get(input.name) === input) this.modules.delete(input.name);
  }

  /** After a change that came from elsewhere, forms show the text again, except for what it still lacks. */
  forgetApplied() {
    for (const form of this.forms) form.forgetApplied();
    this.forgetSavedModules();
  }

  /** They are opened again when they are next shown, because their files may have changed. */
  forgetSavedModules() {
    for (const [name, module] of this.modules) if (!module.isChanged) this.modules.delete(name);
  }

  /** Lets the inputs follow their steps through an `edit` that has `chosen` a step. A deleted step keeps them for Undo. */
  follow(edit, chosen) {
    if (edit.do === "rename" && chosen !== edit.step) this.forms = this.forms.filter((form) => form.step !== chosen || form.unapplied.size > 0);
    for (const form of this.forms.filter((one) => one.step === edit.step)) {
      if (edit.do === "rename") form.step = chosen;
      if (edit.do === "delete") form.isDeleted = true;
    }
    if (edit.do === "add") this.forms = this.forms.filter((form) => !(form.isDeleted && form.step === chosen));
  }

  /** Gives deleted steps that are among the `steps` again their inputs back. */
  restore(steps) {
    for (const form of this.forms) if (steps.some((step) => step.name === form.step)) form.isDeleted = false;
  }
}
