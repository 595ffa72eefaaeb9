// The stacks of a topology's workers at one moment.

import { h } from "./dom.js";
import { clock } from "./format.js";
import { Requested } from "./live.js";
import { problem, tabs } from "./words.js";

export class StacksPage extends Requested {
  constructor({ name }, draw) {
    super(`/api/topologies/${encodeURIComponent(name)}/stacks`, draw);
    this.name = name;
    this.title = `${name}: stacks`;
    this.request();
  }

  close() {}

  view() {
    const workers = Object.entries(this.found?.stacks ?? {}).sort();
    return h("article", null, h("header", { class: "title" }, h("h1", { tabindex: -1 }, this.name), tabs(this.name, "stacks")),
      h("p", { class: "facts" }, this.found && `What each thread was doing at ${clock(this.at)}. `, h("button", { type: "button", disabled: this.busy, onclick: () => this.request() }, this.busy ? "Loading …" : "Refresh")),
      this.failed && problem(this.failed),
      workers.map(([worker, text]) => h("section", { key: worker, class: "stack" }, h("h2", { class: "minor" }, worker), h("pre", null, text.trimEnd()))));
  }
}
