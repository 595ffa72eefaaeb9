// The lines of code in which a component spends its time, as a flame graph. The callback is at the top, and calls are below their callers.

import { h } from "../dom.js";
import { share } from "../format.js";
import { Requested } from "../live.js";
import { problem } from "../words.js";

const LOOK_S = 5;
const LEAST = 0.005; // of the time. Narrower boxes are omitted
const READABLE = 0.05; // of the time. Narrower boxes have only a tooltip

export class Profile extends Requested {
  constructor(path, draw) {
    super(`${path}/profile?seconds=${LOOK_S}`, draw);
  }

  view(component) {
    const stacks = (this.found?.stacks ?? []).filter((stack) => stack.component === component);
    const total = sum(stacks);
    return h("section", { class: "profile" }, h("header", { class: "title" }, h("h3", null, "Profile"),
      h("button", { type: "button", disabled: this.busy, onclick: () => this.request() }, this.busy ? `Sampling for ${LOOK_S} s …` : this.found ? "Profile again" : "Start profiling"),
      this.found && total > 0 && h("span", { class: "facts" }, `Its code was running ${share(total / this.found.samples)} of the time, summed over all tasks`)),
      this.failed && problem(this.failed),
      this.found && !total && h("p", { class: "none" }, "None of its code ran during the sampling period."),
      total > 0 && h("div", { class: "flame" }, boxes(stacks, total, 0)));
  }
}

const sum = (stacks) => stacks.reduce((all, stack) => all + stack.count, 0);

/** The lines at one depth, each as wide as its share of the time, with the calls that it makes below. */
function boxes(stacks, total, depth) {
  const groups = Map.groupBy(stacks.filter((stack) => stack.frames.length > depth), (stack) => stack.frames[depth]);
  const sorted = [...groups].map(([frame, found]) => [frame, found, sum(found)]).filter(([, , count]) => count >= LEAST * total).sort((a, b) => b[2] - a[2]);
  return sorted.map(([frame, found, count]) => {
    const [place, ...source] = frame.split(": ");
    return h("div", { key: frame, style: { width: `${(100 * count) / sum(stacks)}%` } },
      h("p", { title: `${share(count / total)} of its time: ${frame}` }, count >= READABLE * total && [h("b", null, share(count / total)), " ",
        source.length > 0 ? h("code", null, source.join(": ")) : place, source.length > 0 && h("small", null, place)]), boxes(found, total, depth + 1));
  });
}
