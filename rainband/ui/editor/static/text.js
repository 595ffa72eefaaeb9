// The flow as SQL: a text area, over a copy of its text in colours.

import { button } from "./controls.js";
import { h } from "./dom.js";
import { mistakeView } from "./mistakes.js";

const PARTS = /(--.*|\/\*[^]*?\*\/)|('(?:[^']|'')*')|"[^"]*"|\b(\d[\d.]*)\b|\b(create|table|view|function|language|insert|into|with|as|select|from|where|group|order|by|all|having|qualify|limit|union|left|join|on|using|and|or|not|is|null|in|between|over|partition|desc|distinct|interval|watermark|for|primary|key|case|when|then|else|end|set|values|true|false|exclude)\b/gi;
const KINDS = ["comment", "string", "number", "keyword"];

export class Text {
  constructor(page) {
    Object.assign(this, { page, coloured: {} });
  }

  /** What the server has not taken over yet, or null. */
  get typed() {
    return this.page.draft.inputs.sql;
  }

  type(text) {
    const { page } = this;
    Object.assign(page.draft.inputs, { sql: text, sqlAt: performance.now() });
    page.later(() => page.attempt(async () => {
      await page.draft.catchUp();
      this.follow();
    }));
    page.draw();
  }

  /** Chooses the step in which the cursor is. */
  follow() {
    const { page, area } = this;
    if (document.activeElement !== area || this.typed !== null) return;
    const line = area.value.slice(0, area.selectionStart).split("\n").length;
    const step = page.draft.steps.findLast((one) => one.line <= line) ?? page.draft.steps[0];
    if (step && step.name !== page.chosen) page.choose(step.name);
  }

  /** An error, with a button that leads to its place. */
  mistake(error) {
    const go = () => {
      if (this.page.shown === "Canvas") this.page.shown = "Both";
      this.page.focus(".sql textarea");
      requestAnimationFrame(() => {
        const at = this.area.value.split("\n").slice(0, error.line - 1).reduce((sum, line) => sum + line.length + 1, error.column - 1);
        this.area.setSelectionRange(at, at + /^\w*/.exec(this.area.value.slice(at))[0].length);
      });
    };
    return mistakeView(this.page, error, error.line && button(`Line ${error.line}, column ${error.column}`, go));
  }

  view() {
    const { draft, step } = this.page;
    const text = this.typed ?? draft.text.replace(/\r\n?/g, "\n");
    if (this.coloured.text !== text) this.coloured = { text, parts: coloured(text) };
    const errors = this.typed === null ? [...draft.errors, ...[...draft.previews.values()].map((preview) => preview.error)] : [];
    const reveal = (mark) => document.activeElement === this.area || mark.closest(".sql").scrollTo({ top: mark.offsetTop - 60 });
    // Long lines wrap, so an invisible copy of each line gives its number and its marks the right place and height.
    const backdrop = text.split("\n").map((line, index) => {
      const error = errors.find((one) => one?.line === index + 1);
      const at = (error?.column ?? 1) - 1;
      return h("div", { class: error && "wrong" }, error ? [line.slice(0, at), h("u", null, line.slice(at, at + 2)), line.slice(at + 2)] : line,
        step?.line === index + 1 && h("i", { key: `at ${step.name}`, class: "here", ref: (mark) => reveal(mark.parentNode) }));
    });
    return h("section", { key: "sql", class: "sql" },
      h("div", { class: "lines" }, h("pre", { class: "backdrop", "aria-hidden": "true" }, backdrop), h("pre", { "aria-hidden": "true" }, this.coloured.parts, "\n"),
        h("textarea", { key: "area", "aria-label": "The flow as SQL", value: text, spellcheck: "false", autocapitalize: "off", ref: (area) => { this.area = area; },
          oninput: (event) => this.type(event.target.value), onclick: () => this.follow(), onkeyup: () => this.follow() })));
  }
}

function coloured(text) {
  const parts = [];
  let done = 0;
  for (const found of text.matchAll(PARTS)) {
    parts.push(text.slice(done, found.index), h("span", { class: KINDS[found.slice(1).findIndex(Boolean)] }, found[0]));
    done = found.index + found[0].length;
  }
  return [...parts, text.slice(done)];
}
