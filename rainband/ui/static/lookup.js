// Looks up the state of one key. The server hides the masked fields.

import { h } from "./dom.js";
import { clock } from "./format.js";
import { parse } from "./json.js";
import { Requested } from "./live.js";
import { problem, table } from "./words.js";

const SHOWN_MAX = 10_000; // characters of one value

export class Lookup {
  constructor(path, draw) {
    this.path = `${path}/state`;
    this.draw = draw;
  }

  submit(event, component) {
    event.preventDefault();
    this.texts = new FormData(event.target).getAll("part");
    this.question = new Requested(this.path, this.draw, { component, keys: candidates(this.texts) });
    this.question.request();
  }

  /** `parts` are the names of the key's parts. */
  view(component, parts) {
    const question = this.question?.body.component === component && this.question;
    return h("section", { key: `lookup ${component}`, class: "lookup", "aria-label": "State of a key" }, h("h3", null, "State of a key"),
      h("form", { class: "seek", onsubmit: (event) => this.submit(event, component) },
        parts.map((part) => h("label", null, `${part} `, h("input", { name: "part", required: true, spellcheck: "false", autocomplete: "off" }))),
        h("button", { disabled: question && question.busy }, "Look up")),
      question && question.failed && problem(question.failed), question && question.found && this.result(question));
  }

  result({ found, at }) {
    const state = found.states.find((one) => Object.keys(one).length > 0) ?? {};
    const rows = Object.entries(state).map(([name, value]) => ({ key: name, cells: [name, h("code", null, shorten(JSON.stringify(value)))] }));
    const key = this.texts.join(" ") || "all keys";
    return table(`${key}, at ${clock(at)}`, ["Attribute", "Value"], rows, `No attribute differs from its default for ${key}.`);
  }
}

/** All keys that the texts may stand for. As on the command line, each is a JSON value if it can be, or else text. */
function candidates(texts) {
  return texts.reduce((keys, text) => keys.flatMap((key) => readings(text).map((part) => [...key, part])), [[]]);
}

function readings(text) {
  try {
    const value = parse(text);
    return text.includes("{") ? [text] : [value, text];
  } catch {
    return [text];
  }
}

const shorten = (text) => (text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)} …` : text);
