// How large the graph of a topology is drawn, and the buttons that change it.

import { h } from "../dom.js";
import { OVERVIEW } from "./shape.js";

const LEVELS = [OVERVIEW, 0.8, 1, 1.25, 1.5];
const HEIGHT = { others: 250, least: 320 }; // the rest of the window has the menu, the diagnosis and the legend

export class Zoom {
  /** `level` is one of LEVELS, or null to fit the graph into the window. */
  constructor(draw) {
    Object.assign(this, { draw, level: null, center: null });
  }

  /** The height that the graph may have. */
  get height() {
    return Math.max(HEIGHT.least, innerHeight - HEIGHT.others);
  }

  /** The level that is drawn, which depends on the graph if it is fitted. */
  get shown() {
    const graph = this.element.firstElementChild;
    return !graph || graph.classList.contains("overview") ? OVERVIEW : Number(graph.style.zoom);
  }

  set(level) {
    const { scrollLeft, scrollTop, clientWidth, clientHeight, scrollWidth, scrollHeight } = this.element;
    this.center = [(scrollLeft + clientWidth / 2) / scrollWidth, (scrollTop + clientHeight / 2) / scrollHeight];
    this.level = level;
    this.draw();
  }

  controls() {
    const button = (text, label, onclick, disabled) => h("button", { type: "button", "aria-label": label, title: label, onclick, disabled }, text);
    return h("div", { key: "zoom", class: "spans zoom", role: "group", "aria-label": "Zoom" },
      button("−", "Zoom out", () => this.set(LEVELS.findLast((level) => level < this.shown) ?? OVERVIEW), this.level === OVERVIEW),
      h("button", { type: "button", "aria-pressed": String(this.level === null), onclick: () => this.set(null) }, "Fit"),
      button("+", "Zoom in", () => this.set(LEVELS.find((level) => level > this.shown)), this.level === LEVELS.at(-1)));
  }

  /** The area in which an enlarged `graph` scrolls. What was in its center stays there when the level changes. */
  frame(graph) {
    const paint = (element) => {
      this.element = element;
      if (!this.center) return;
      const [x, y] = this.center;
      element.scrollTo(x * element.scrollWidth - element.clientWidth / 2, y * element.scrollHeight - element.clientHeight / 2);
      this.center = null;
    };
    return h("div", { key: "room", class: "room", style: { "--height": `${this.height}px` }, paint }, graph);
  }
}
