// The form of the chosen step.

import { isOpen } from "./canvas.js";
import { applies, button, control, isSelect } from "./controls.js";
import { h } from "./dom.js";
import { icon } from "./icons.js";
import { NAME } from "./inputs.js";
import { mistakeView, refusedInputs, refusedView } from "./mistakes.js";
import { words } from "./words.js";

const UNFIT = { help: "This table can only be edited as SQL.", fields: [{ name: "definition", label: "Definition", kind: "query", when: {} }] };
const PLACES = ["option.url", "option.secret", "option.schema", "option.table", "option.query", "option.topic", "option.collection"];
const NAMING = ["option.path", "option.table", "option.topic", "option.collection", "option.example"];

const formulasOf = ({ values }) => values.columns.filter(({ type }) => /^as\b/i.test(type));

export class Inspector {
  constructor(page) {
    this.page = page;
  }

  inputOf({ name, kind }) {
    return this.page.draft.inputs.form(name, kind);
  }

  set(step, field, value, isTyping) {
    if (field.name === "option.example" && !value) return this.page.attempt(() => this.listColumns(step.name));
    const input = this.inputOf(step);
    input.set(field.name, value);
    // Another table has other columns. Those that the user has chosen stay.
    const isOther = !isTyping && PLACES.includes(field.name) && step.kind === "source" && this.listed === JSON.stringify(step.values.columns);
    if (isOther || field.name === "option.example") {
      input.set("columns", formulasOf(step));
      input.set("key", []);
    }
    this.page.draw();
    // Half a query may fit another form, and half an address may be another server's, or end in a password.
    if (isTyping && (field.kind === "query" || field.name.startsWith("option."))) return;
    this.page.later(() => this.page.attempt(() => this.send(step, input, field.name, value)));
    if (!isTyping) this.page.flush();
  }

  async send({ kind, connector }, input, field, value) {
    const isApplied = await this.page.draft.fill(input, field);
    if (!isApplied || kind !== "source") return;
    if (NAMING.includes(field)) await this.nameAfter(input.step, value);
    if (!["file", "generated"].includes(connector) && field !== "columns") await this.listColumns(input.step);
  }

  /** A name that is refused stays in its field. */
  async rename(step, field) {
    const { page } = this;
    const { inputs } = page.draft;
    const input = inputs.form(step.name, NAME);
    const hasFocus = document.activeElement === field;
    input.set("step", field.value);
    page.flush();
    try {
      const name = await page.draft.edit({ do: "rename", step: step.name, name: field.value, is_running: !!page.deploy.stream });
      inputs.discard(input);
      inputs.forgetApplied();
      if (page.chosen === step.name) page.chosen = name;
      page.focus(hasFocus && ".step[aria-current]");
    } catch (error) {
      input.error = error;
      page.draw();
    }
  }

  /** A source that has no name of its own yet gets that of its file, table or topic. */
  async nameAfter(step, place) {
    const { page } = this;
    const connector = page.step?.connector;
    const name = (connector === "file" ? /([a-z]\w*)\.[\w.]+$/i : /([a-z]\w*)$/i).exec(place.split("/").at(-1).replaceAll("-", "_"))?.[1].toLowerCase();
    const isTaken = page.draft.steps.some((other) => other.name.toLowerCase() === name);
    const isGiven = step === this.named || (connector === "generated" ? /^orders(_\d+)?$/ : /^source(_\d+)?$/).test(step);
    if (!isGiven || !name || isTaken || page.deploy.stream || page.chosen !== step) return;
    this.named = name;
    const field = document.activeElement?.name;
    await page.edit({ do: "rename", step, name }, field && `.inspector [name="${CSS.escape(field)}"]`);
  }

  /** Writes what the preview has found into the text. Only a file and an example tell their columns again when the flow starts. */
  async listColumns(name) {
    const { draft } = this.page;
    await draft.previewing;
    const preview = draft.previews.get(name);
    if (!preview?.is_guessed || (preview.error && !preview.needs_rows) || !draft.step(name)) return;
    const { connector, values: { columns: own, key } } = draft.step(name);
    const guessed = preview.columns.map((column, index) => ({ name: column, type: preview.types[index] })).filter((one) => !own.some((other) => other.name === one.name));
    const values = { columns: [...guessed, ...own], key: key.length ? key : preview.key, ...(connector === "generated" && { "option.example": "" }) };
    this.inputOf(draft.step(name)).forget(Object.keys(values));
    await draft.edit({ do: "fill", step: name, values });
    this.listed = JSON.stringify(draft.step(name).values.columns);
  }

  async listAgain(step) {
    this.inputOf(step).forget(["columns", "key"]);
    await this.page.draft.edit({ do: "fill", step: step.name, values: { columns: formulasOf(step), key: [] } });
    await this.listColumns(step.name);
  }

  view() {
    const { page } = this;
    const { step, draft } = page;
    if (!step) return h("aside", { key: "none", class: "inspector" }, h("p", { class: "none" }, "Select a step to edit it."));
    const form = "definition" in step.values ? UNFIT : page.formOf(step);
    const values = { ...step.values, ...this.inputOf(step).values };
    const refused = refusedInputs(draft).filter((mistake) => mistake.step === step.name && !mistake.typed);
    const preview = draft.previews.get(step.name);
    const wrongFields = refused.length > 0 ? refused.map(({ field }) => field) : [!isOpen(preview) && preview?.error?.field];
    const fields = form.fields.filter((field) => applies(field, values));
    const isUsual = (field) => !field.is_rare || step.values[field.name]?.length > 0 || wrongFields.includes(field.name);
    const name = draft.inputs.form(step.name, NAME).values.step ?? step.name;
    const marked = (field) => (wrongFields.includes(field) ? "field wrong" : "field");
    const leave = (event) => { if (event.key === "Escape") page.focus(".step[aria-current]"); };
    const around = {
      inputs: draft.steps.filter((other) => other !== step && other.kind !== "sink").map((other) => other.name),
      columns: (field) => (field.of ? draft.columns.get(values[field.of]) ?? [] : (draft.columns.get(step.name) ?? draft.columns.get(values.input) ?? []).filter(({ path }) => !path.includes(".") || path.startsWith('"'))),
      suggestions: (field) => (field.name === "option.path" && step.kind === "source" && step.connector === "file" ? page.listed.data : []),
    };
    const isExample = (field) => field.name === "columns" && values["option.example"] && !values.columns.length;
    const shown = (field) => h("div", { key: field.name, class: `${marked(field.name)} is-${isSelect(field) ? "choice" : field.kind}` },
      h("span", { class: "label", "aria-hidden": "true" }, field.label, field.is_required && field.kind !== "rows" && h("small", null, " required"),
        field.name.startsWith("option.") && field.name !== `option.${field.label.toLowerCase()}` && h("code", { title: "Option name in SQL" }, field.name.slice("option.".length))),
      field.name === "columns" && step.kind === "source" && this.guessed(step),
      !isExample(field) && [control(field, values[field.name], (value, isTyping) => this.set(step, field, value, isTyping), around), field.help && h("small", null, words(field.help))],
      field.name === "key" && this.proposed(step, field),
      field.name === "option.path" && !values[field.name] && around.suggestions(field).length > 0 && h("div", { class: "chips" }, around.suggestions(field).slice(0, 8).map((path) =>
        h("button", { type: "button", onclick: () => this.set(step, field, path) }, path))));
    const rare = fields.filter((field) => !isUsual(field));
    return h("aside", { key: `${step.name} ${step.kind}`, class: "inspector", "aria-label": `Settings for ${step.name}`, onkeydown: leave },
      h("header", { class: "title" }, h("h2", null, icon(form), form.title ?? "Table", step.connector && !form.title?.includes(" ") && ` ${step.kind}`),
        h("div", { class: "actions" }, h("button", { type: "button", class: "danger", onclick: () => page.edit({ do: "delete", step: step.name }, ".step[aria-current]") }, "Delete"))),
      h("p", { class: "facts" }, words(form.help)),
      h("label", { class: marked("step") }, h("span", { class: "label" }, "Step name"), h("input", { name: "step", value: name, autocomplete: "off", spellcheck: "false", onchange: ({ target }) => this.rename(step, target), onfocus: ({ target }) => target.select() })),
      h("div", { key: "refused", class: "refused" }, refused.map((mistake) => refusedView(page, mistake))),
      h("div", { key: "fields", class: "fields" }, fields.filter(isUsual).map(shown), step.module && this.code(step.module, marked("module")),
        rare.length > 0 && h("details", { key: "rare" }, h("summary", null, `${rare.length} more options`), rare.map(shown))));
  }

  guessed(step) {
    const { page } = this;
    const isExample = step.connector === "generated";
    if (page.draft.previews.get(step.name)?.is_guessed) {
      return h("p", { class: "guessed" }, isExample ? "Defined by the example. " : "Inferred from the data. ",
        button(isExample ? "Edit columns" : "Edit types", () => page.attempt(() => this.listColumns(step.name))));
    }
    return !isExample && step.values.columns.length > 0 && h("p", { class: "guessed" }, button("Reload from the source", () => page.attempt(() => this.listAgain(step))));
  }

  /** The key that the steps above a sink give its rows, if the sink has another. */
  proposed(step, field) {
    const { _input_key: wanted = [], key } = step.values;
    return wanted.length > 0 && String(wanted.toSorted()) !== String(key.toSorted()) && h("p", { class: "guessed" }, `The input has one row per ${wanted.join(", ")}. `,
      button("Use that as the key", () => this.set(step, field, wanted)));
  }

  /** The module of a Python step. It is saved when its field is left. */
  code(name, marks) {
    const { page } = this;
    const { draft } = page;
    const module = draft.inputs.module(name);
    const type = ({ target }) => {
      module.text = module.file.text.includes("\r\n") ? target.value.replaceAll("\n", "\r\n") : target.value;
      draft.inputs.modules.set(name, module); // which may have been forgotten since it was drawn
      page.draw();
    };
    module.opening ??= draft.openModule(module);
    return h("div", { key: "code", class: `${marks} is-query` }, h("span", { class: "label" }, `${name.replaceAll(".", "/")}.py`),
      !module.file && module.error && mistakeView(page, module.error),
      module.file?.version === "" ? h("small", null, "This module is not in the flows folder.") : module.file && [
        h("textarea", { name: "module", "aria-label": "Python module", class: "code", rows: 10, wrap: "off", spellcheck: "false", value: module.text.replaceAll("\r\n", "\n"), oninput: type, onchange: () => draft.saveModule(module) }),
        h("div", { class: "actions" }, button("Save and run", () => (module.isChanged ? draft.saveModule(module) : draft.preview())),
          module.error?.code === "file_changed" && button("Overwrite", () => draft.saveModule(module, true), { class: "danger" }))]);
  }
}
