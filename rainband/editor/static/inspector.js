// The form of the chosen step.

import { applies, control } from "./controls.js";
import { h } from "./dom.js";
import { call } from "./flows.js";
import { problem, words } from "./words.js";

const UNFIT = { help: "This table fits no form, so it is shown as SQL.", fields: [{ name: "definition", label: "Definition", kind: "query", when: {} }] };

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
    const entered = Object.assign(this.entered, { [field.name]: value });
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
      if (kind === "source" && field === "option.path") await this.nameAfterFile(name, entered[field]);
      if (kind === "source" && connector !== "file" && field !== "columns") await this.listColumns(name);
    } catch (error) {
      if (entered === this.entered) this.failed = error;
      else this.page.failed = error;
    }
    this.page.draw();
  }

  /** A file source that has no name of its own yet gets that of its file. */
  async nameAfterFile(step, path) {
    const { page } = this;
    const name = /([a-z]\w*)\.[\w.]+$/i.exec(path.split("/").at(-1).replaceAll("-", "_"))?.[1].toLowerCase();
    const isTaken = page.draft.steps.some((other) => other.name.toLowerCase() === name);
    if (!/^source(_\d+)?$/.test(step) || !name || isTaken || page.deploy.stream || page.chosen !== step) return;
    const field = document.activeElement?.name;
    await page.edit({ do: "rename", step, name }, field && `.inspector [name="${CSS.escape(field)}"]`);
  }

  /** Writes guessed columns into the text. Only those of a file can be guessed again when the flow starts. */
  async listColumns(name) {
    const { draft } = this.page;
    await draft.previewing;
    const preview = draft.previews.get(name);
    if (!preview?.is_guessed || preview.error) return;
    const own = draft.step(name).values.columns;
    const guessed = preview.columns.map((column, index) => ({ name: column, type: preview.types[index] })).filter((one) => !own.some((other) => other.name === one.name));
    delete this.entered.columns;
    await draft.edit({ do: "fill", step: name, values: { columns: [...guessed, ...own] } });
  }

  view() {
    const { page } = this;
    const { step, draft } = page;
    if (!step) return h("aside", { key: "none", class: "inspector" }, h("p", { class: "none" }, "The form of the chosen step appears here."));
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
    const shown = (field) => h("div", { key: field.name, class: `field is-${field.kind}` },
      h("span", { class: "label", "aria-hidden": "true" }, field.label, field.is_required && field.kind !== "rows" && h("small", null, " required")),
      field.name === "columns" && step.kind === "source" && this.guessed(step),
      control(field, values[field.name], (value, isTyping) => this.set(step, field, value, isTyping), around), field.help && h("small", null, words(field.help)),
      field.name === "option.path" && !values[field.name] && around.suggestions(field).length > 0 && h("div", { class: "chips" }, around.suggestions(field).slice(0, 8).map((path) =>
        h("button", { type: "button", onclick: () => this.set(step, field, path) }, path))));
    const rare = fields.filter((field) => !isUsual(field));
    return h("aside", { key: `${step.name} ${step.kind}`, class: "inspector", "aria-label": `Form of ${step.name}`, onkeydown: leave },
      h("header", { class: "title" }, h("h2", null, form.title ?? "Table", step.connector && ` ${step.kind}`),
        h("div", { class: "actions" }, h("button", { type: "button", class: "danger", onclick: () => page.edit({ do: "delete", step: step.name }, ".step[aria-current]") }, "Delete"))),
      h("p", { class: "facts" }, words(form.help)),
      h("label", { class: "field" }, h("span", { class: "label" }, "Name of this step"), h("input", { name: "step", value: step.name, autocomplete: "off", spellcheck: "false", onchange: rename, onfocus: ({ target }) => target.select() })),
      this.failed && problem(this.failed),
      h("div", { key: "fields", class: "fields" }, fields.filter(isUsual).map(shown), step.module && this.code(step.module),
        rare.length > 0 && h("details", { key: "rare" }, h("summary", null, `${rare.length} more options`), rare.map(shown))));
  }

  guessed({ name }) {
    const preview = this.page.draft.previews.get(name);
    return preview?.is_guessed && h("p", { class: "guessed" }, "They are guessed from the rows. ",
      h("button", { type: "button", onclick: () => this.page.attempt(() => this.listColumns(name)) }, "List them to change types"));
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
      this.module?.version === "" ? h("small", null, "This module is not in the folder of the flows.") : this.module?.version && [
        h("textarea", { name: "module", "aria-label": "Python module", class: "code", rows: 10, wrap: "off", spellcheck: "false", value: this.module.text.replaceAll("\r\n", "\n"), onchange: (event) => save(event.target) }),
        h("div", { class: "actions" }, h("button", { type: "button", onclick: () => this.page.draft.preview() }, "Save and run"), this.failed?.code === "file_changed" &&
          [h("button", { type: "button", onclick: open }, "Open again"), h("button", { type: "button", class: "danger", onclick: (event) => save(area(event), true) }, "Overwrite")])]);
  }
}
