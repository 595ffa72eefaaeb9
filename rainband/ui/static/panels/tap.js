// The live tuples of one component, on request.

import { h } from "../dom.js";
import { follow } from "../live.js";
import { Results } from "./results.js";
import { problem } from "../words.js";

export class Tap {
  constructor(path, draw) {
    this.path = path;
    this.draw = draw;
    this.results = new Results(draw);
  }

  close() {
    this.source?.abort();
    this.source = null;
  }

  /** `wanted` has the component, and the options of the route. Resolves when the server has answered. */
  start(wanted) {
    this.close();
    Object.assign(this, { component: wanted.component, failed: null });
    this.results.clear();
    const source = this.source = new AbortController();
    this.draw();
    return new Promise((opened) => {
      follow(`${this.path}/tap`, { ...wanted, count_missed: true }, source.signal, (told) => this.results.take(told), opened).then(
        () => source === this.source && this.stop(), (error) => source === this.source && this.fail(error)).finally(opened);
    });
  }

  stop() {
    this.close();
    this.draw();
  }

  fail(error) {
    this.failed = error;
    this.stop();
  }

  submit(event, component) {
    event.preventDefault();
    const given = new FormData(event.target);
    this.start({ component, where: given.get("where"), emitted: given.has("emitted") });
  }

  view(component) {
    const here = this.component === component;
    if (!here && this.source) this.close();
    const open = here && this.source;
    return h("section", { class: "tap" }, h("h3", null, "Live tuples"),
      h("form", { class: "seek", onsubmit: (event) => this.submit(event, component) },
        h("label", null, "Where ", h("input", { name: "where", placeholder: 'word == "rain"', spellcheck: "false", autocomplete: "off" })),
        h("label", null, h("input", { name: "emitted", type: "checkbox" }), " Emitted tuples"),
        h("button", null, open ? "Apply" : "Show live tuples"), open && h("button", { type: "button", onclick: () => this.stop() }, "Stop")),
      here && this.failed && problem(this.failed), open && !this.results.tuples.length && h("p", { class: "none" }, "Waiting for a matching tuple …"),
      here && this.results.view());
  }
}
