// The rows that have been pending the longest, and what each waits for.

import { h } from "../dom.js";
import { Requested } from "../live.js";
import { duration } from "../format.js";
import { labelOf, problem, table } from "../words.js";

export class Trace extends Requested {
  constructor(path, draw) {
    super(`${path}/trace`, draw);
  }

  view(now, link) {
    const rows = this.found?.rows ?? [];
    return h("section", { class: "trace" }, h("header", { class: "title" }, h("h2", { class: "minor" }, "Slowest rows"),
      h("button", { type: "button", disabled: this.busy, onclick: () => this.request() }, this.busy ? "Tracing …" : this.found ? "Trace again" : "Trace")),
      this.failed && problem(this.failed), this.found && !rows.length && h("p", { class: "none" }, "No rows have been in flight for long."),
      this.found?.silent.map((worker) => h("p", { key: worker, class: "none" }, `${worker} is not responding, probably because of a long-running call. See the Stacks tab.`)),
      table("", ["Row", ">In flight for", "From", "Waiting at"], rows.map((row) => ({ key: `${row.component} ${row.task} ${row.message_id}`, cells: [
        h("code", null, row.message_id), duration(row.age_s), h("a", { href: link(row.component) }, labelOf(now.labels, row.component)), places(row, link, now.labels)] }))));
  }
}

function places({ waits_for: places }, link, labels) {
  if (!places.length) return "not queued: in transit, or in a call that has not returned";
  return h("ul", { class: "places" }, places.map((place) => h("li", null,
    place.component && [h("a", { href: link(place.component) }, labelOf(labels, place.component)), ` task ${place.task}: `], place.why)));
}
