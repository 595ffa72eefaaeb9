// Looks up the state of one key. The server reads its spelling, and hides the masked fields.

import { h } from "../dom.js";
import { clock } from "../format.js";
import { Requested } from "../live.js";
import { problem, table } from "../words.js";

const SHOWN_MAX = 10_000; // characters of one value

export class Lookup {
  constructor(path, draw) {
    this.path = `${path}/state`;
    this.draw = draw;
  }

  submit(event, component) {
    event.preventDefault();
    this.text = new FormData(event.target).get("key") ?? "";
    this.question = new Requested(this.path, this.draw, { component, texts: [this.text] });
    this.question.request();
  }

  /** `parts` are the names of the key's parts. */
  view(component, parts) {
    const question = this.question?.body.component === component && this.question;
    return h("section", { key: `lookup ${component}`, class: "lookup", "aria-label": "State of a key" }, h("h3", null, "State of a key"),
      h("form", { class: "seek", onsubmit: (event) => this.submit(event, component) },
        parts.length > 0 && h("label", null, `${parts.join(", ")} `, h("input", { name: "key", size: 44, spellcheck: "false", autocomplete: "off" })),
        h("button", { disabled: question && question.busy }, "Look up")),
      parts.length > 1 && h("p", { key: "help", class: "facts" }, "Separate the parts with spaces, and put quotes around a part that has one. ",
        parts.at(-1) === "window_start" && "Give the window's start in seconds since 1970, or as a time such as 2026-03-02T10:00Z."),
      question && question.failed && problem(question.failed), question && question.found && this.result(question));
  }

  result({ found, at }) {
    const [state] = found.states;
    const rows = Object.entries(state).map(([name, value]) => ({ key: name, cells: [name, h("code", null, shorten(JSON.stringify(value)))] }));
    const key = this.text || "all keys";
    if (found.hint) return problem({ message: found.hint });
    return table(`${key}, at ${clock(at)}`, ["Attribute", "Value"], rows, `No attribute differs from its default for ${key}.`);
  }
}

const shorten = (text) => (text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)} …` : text);
