// The form of the chosen step.

import { applies, button, control } from "./controls.js";
import { h } from "./dom.js";
import { call } from "./flows.js";
import { icon } from "./icons.js";
import { problem, words } from "./words.js";

const UNFIT = { help: "This table can only be edited as SQL.", fields: [{ name: "definition", label: "Definition", kind: "query", when: {} }] };
const PLACES = ["option.url", "option.secret", "option.schema", "option.table", "option.query", "option.topic", "option.collection"];
const NAMING = ["option.path", "option.table", "option.topic", "option.collection", "option.example"];

const formulasOf = ({ values }) => values.columns.filter(({ type }) => /^as\b/i.test(type));

export class Inspector {
  constructor(page) {
    this.page = page;
    this.reset();
  }

  /** `entered` has what the user has put into this form. It may be incomplete, and then the text lacks it. */
  reset() {
    Object.assign(this, { entered: {}, failed: null, module: null });
  }

  set(step, field, value, isTyping) {
    if (field.name === "option.example" && !value) return this.page.attempt(() => this.listColumns(step.name));
    const entered = Object.assign(this.entered, { [field.name]: value });
    // Another table has other columns. Those that the user has chosen stay.
    const isOther = !isTyping && PLACES.includes(field.name) && step.kind === "source" && this.listed === JSON.stringify(step.values.columns);
    if (isOther || field.name === "option.example") Object.assign(entered, { columns: formulasOf(step), key: [] });
    this.page.draw();
    // Half a query may fit another form, and half an address may be another server's, or end in a password.
    if (isTyping && (field.kind === "query" || field.name.startsWith("option."))) return;
    this.page.later(() => this.send(step, entered, field.name));
    if (!isTyping) this.page.flush();
  }

  async send({ name, kind, connector }, entered, field) {
    const { draft } = this.page;
    try {
      await draft.edit({ do: "fill", step: name, values: { ...entered } }, `${name} ${field}`);
      this.failed = null;
      if (entered === this.entered && (draft.step(name).kind !== kind || "query" in entered || "definition" in entered)) this.reset();
      const renamed = kind === "source" && NAMING.includes(field) && await this.nameAfter(name, entered[field]);
      if (kind === "source" && !["file", "generated"].includes(connector) && field !== "columns") await this.listColumns(renamed || name);
    } catch (error) {
      if (entered === this.entered) this.failed = error;
      else this.page.failed = error;
    }
    this.page.draw();
  }

  /** A source that has no name of its own yet gets that of its file, table or topic. Resolves to the new name, if any. */
  async nameAfter(step, place) {
    const { page } = this;
    const connector = page.step?.connector;
    const name = (connector === "file" ? /([a-z]\w*)\.[\w.]+$/i : /([a-z]\w*)$/i).exec(place.split("/").at(-1).replaceAll("-", "_"))?.[1].toLowerCase();
    const isTaken = page.draft.steps.some((other) => other.name.toLowerCase() === name);
    const isGiven = step === this.named || (connector === "generated" ? /^orders(_\d+)?$/ : /^source(_\d+)?$/).test(step);
    if (!isGiven || !name || isTaken || page.deploy.stream || page.chosen !== step) return "";
    this.named = name;
    const field = document.activeElement?.name;
    await page.edit({ do: "rename", step, name }, field && `.inspector [name="${CSS.escape(field)}"]`);
    return page.draft.step(name)?.name;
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
    for (const field in values) delete this.entered[field];
    await draft.edit({ do: "fill", step: name, values });
    this.listed = JSON.stringify(draft.step(name).values.columns);
  }

  async listAgain(step) {
    for (const field of ["columns", "key"]) delete this.entered[field];
    await this.page.draft.edit({ do: "fill", step: step.name, values: { columns: formulasOf(step), key: [] } });
    await this.listColumns(step.name);
  }

  view() {
    const { page } = this;
    const { step, draft } = page;
    if (!step) return h("aside", { key: "none", class: "inspector" }, h("p", { class: "none" }, "Select a step to edit it."));
    const form = "definition" in step.values ? UNFIT : page.formOf(step);
    const values = { ...step.values, ...this.entered };
    const fields = form.fields.filter((field) => applies(field, values));
    const isUsual = (field) => !field.is_rare || step.values[field.name]?.length > 0;
    const rename = ({ target }) => target.value !== step.name && page.edit({ do: "rename", step: step.name, name: target.value, is_running: !!page.deploy.stream }, document.activeElement === target && ".step[aria-current]");
    const leave = (event) => { if (event.key === "Escape") page.focus(".step[aria-current]"); };
    const around = {
      inputs: draft.steps.filter((other) => other !== step && other.kind !== "sink").map((other) => other.name),
      columns: (field) => (field.of ? draft.columns.get(values[field.of]) ?? [] : (draft.columns.get(step.name) ?? draft.columns.get(values.input) ?? []).filter(({ path }) => !path.includes(".") || path.startsWith('"'))),
      suggestions: (field) => (field.name === "option.path" && step.kind === "source" && step.connector === "file" ? page.listed.data : []),
    };
    const isExample = (field) => field.name === "columns" && values["option.example"] && !values.columns.length;
    const shown = (field) => h("div", { key: field.name, class: `field is-${field.kind}` },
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
      h("label", { class: "field" }, h("span", { class: "label" }, "Step name"), h("input", { name: "step", value: step.name, autocomplete: "off", spellcheck: "false", onchange: rename, onfocus: ({ target }) => target.select() })),
      this.failed && problem(this.failed),
      h("div", { key: "fields", class: "fields" }, fields.filter(isUsual).map(shown), step.module && this.code(step.module),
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

  /** The module of a Python step. It is saved at once, because a preview imports it from its file. */
  code(name) {
    const attempt = async (request) => {
      try {
        Object.assign(this, { module: await request, failed: null });
      } catch (error) {
        this.failed = error;
      }
      this.page.draw();
    };
    const save = (element, overwrite = false) => {
      const text = this.module.text.includes("\r\n") ? element.value.replaceAll("\n", "\r\n") : element.value;
      attempt(call("save", { name, text, version: this.module.version, overwrite, is_module: true })).then(() => this.page.draft.preview());
    };
    const area = (event) => event.target.closest(".field").querySelector("textarea");
    const open = () => attempt(call("open", { name, is_module: true }));
    if (!this.module && !this.failed) { this.module = { name }; open(); }
    return h("div", { key: "code", class: "field is-query" }, h("span", { class: "label" }, `${name.replaceAll(".", "/")}.py`),
      this.module?.version === "" ? h("small", null, "This module is not in the flows folder.") : this.module?.version && [
        h("textarea", { name: "module", "aria-label": "Python module", class: "code", rows: 10, wrap: "off", spellcheck: "false", value: this.module.text.replaceAll("\r\n", "\n"), onchange: (event) => save(event.target) }),
        h("div", { class: "actions" }, h("button", { type: "button", onclick: () => this.page.draft.preview() }, "Save and run"), this.failed?.code === "file_changed" &&
          [h("button", { type: "button", onclick: open }, "Reload"), h("button", { type: "button", class: "danger", onclick: (event) => save(area(event), true) }, "Overwrite")])]);
  }
}
