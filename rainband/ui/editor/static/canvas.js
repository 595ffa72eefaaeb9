// The steps of a flow as boxes, in the layout of the page's own graph.

import { button } from "./controls.js";
import { h } from "./dom.js";
import { count, number } from "./format.js";
import { icon } from "./icons.js";
import { layOut } from "./graph/layout.js";
import { refusedInputs } from "./mistakes.js";
import { findingOf, flowOf, SHARED } from "./graph/steps.js";
import { isFinished } from "./words.js";

const BOX = { width: 164, height: 64, line: 14, padding: 10, letters: 22 }; // it grows by a line for so many letters of a summary
const GAP = { along: 38, across: 18, around: 22 };
const FAR = 0.65; // below this zoom, a box shows only its name, in larger letters
const ZOOMS = [0.25, 0.35, 0.5, 0.65, 0.8, 1, 1.25];
const CHOSEN = ".step[aria-current]";

export class Canvas {
  constructor(page) {
    Object.assign(this, { page, zoom: 1, shape: {}, drag: null, grown: {} });
  }

  /** The layout, which changes only with the steps and their connections. */
  laidOut() {
    const { steps } = this.page.draft;
    const names = steps.map((step) => step.name);
    const pairs = steps.flatMap((step) => step.inputs.filter((input) => input !== step.name).map((input) => [input, step.name]));
    const lines = Math.min(5, Math.max(1, ...steps.map((step) => Math.ceil(step.summary.length / BOX.letters))));
    const planned = BOX.height + BOX.line * (lines + (this.page.running.version ? 2 : 0)); // two more for the rate and the totals
    if (this.grown.from !== planned) this.grown = { from: planned, to: planned };
    const tall = this.grown.to;
    const key = JSON.stringify([names, pairs, tall]);
    if (this.shape.key === key) return this.shape;
    const { layers, breadth, places, ways } = layOut(names, pairs, { size: tall, gap: GAP.across, widest: 16, lane: 12 });
    const point = ({ layer, at }) => ({ layer, x: GAP.around + layer * (BOX.width + GAP.along), y: GAP.around + at });
    return this.shape = {
      key, pairs, tall, ways: ways.map((way) => way.map(point)), places: new Map(names.map((name) => [name, point(places[name])])),
      width: layers * (BOX.width + GAP.along) - GAP.along + 2 * GAP.around, height: breadth + 2 * GAP.around,
    };
  }

  view() {
    const { page } = this;
    if (!page.draft.steps.length) {
      return h("section", { key: "empty", class: "canvas blank" }, h("p", null, "Every flow starts with a source: a file, a topic or a table."),
        h("div", { class: "actions" }, button("Try generated rows", () => page.add({ kind: "source", connector: "generated" }), { class: "sure" }), button("Add a source", () => page.offer())));
    }
    const shape = this.laidOut();
    const near = ([source, target]) => source === page.chosen || target === page.chosen;
    const paths = shape.ways.map(pathOf);
    return h("section", { key: "canvas", class: shape.height > 260 ? "canvas tall" : "canvas", "aria-label": "Canvas" }, this.tools(),
      h("div", { class: "board", ref: (board) => this.opened(board), paint: (board) => this.follow(board), onwheel: sideways, onkeydown: (event) => this.press(event) },
        h("div", { class: this.zoom < FAR ? "sheet far" : "sheet", style: { "--zoom": this.zoom, width: `${shape.width}px`, height: `${shape.height}px`, zoom: this.zoom } },
          h("svg", { width: shape.width, height: shape.height, "aria-hidden": "true" },
            paths.map((d, index) => h("path", { class: near(shape.pairs[index]) ? "wire near" : "wire", d })),
            shape.ways.map((way, index) => h("path", { class: near(shape.pairs[index]) ? "arrow near" : "arrow", d: arrowAt(way.at(-1)) })),
            this.drag?.to && h("path", { class: "wire near drawn", d: pathOf([shape.places.get(this.drag.from), this.drag.to]) })),
          page.draft.steps.map((step) => this.box(step, shape.places.get(step.name))))),
      page.deploy.now && page.running.found.steps.some((step) => step.shared_with.length) && h("p", { key: "shared", class: "hints" }, SHARED),
      h("p", { class: "hints" }, h("span", null, "Click + to add the next step, or drag it to connect."),
        [["←→", "select"], ["Enter", "edit"], ["A", "add"], ["C", "connect"], ["F2", "rename"], ["Del", "delete"]].map(([key, does]) => h("span", null, h("kbd", null, key), ` ${does}`))));
  }

  tools() {
    const { page } = this;
    const zoom = (to) => { Object.assign(this, { zoom: to ?? this.zoom, followed: "", isZoomedByUser: true }); page.draw(); };
    return h("div", { class: "tools" }, button("+ Source", () => page.offer()),
      button("+ Step or sink", () => page.offer(page.chosen), { disabled: !page.step || page.step.kind === "sink" }),
      h("span", { class: "apart" }),
      page.draft.steps.length > 8 && h("select", { key: "find", "aria-label": "Go to a step", value: page.chosen, onchange: (event) => page.choose(event.target.value) },
        page.draft.steps.map(({ name }) => h("option", { key: name, value: name }, name, (page.draft.previews.get(name)?.error || refusedInputs(page.draft).some(({ step }) => step === name)) && " (error)"))),
      button("−", () => zoom(ZOOMS.findLast((one) => one < this.zoom)), { "aria-label": "Zoom out" }),
      button("Fit", () => zoom(this.fitting(ZOOMS[0]))), button("+", () => zoom(ZOOMS.find((one) => one > this.zoom)), { "aria-label": "Zoom in" }));
  }

  fitting(least) {
    return Math.max(least, Math.min(1, (this.board.clientWidth - 2) / this.shape.width, (this.board.clientHeight - 2) / this.shape.height));
  }

  opened(board) {
    this.board = board;
    this.followed = "";
    this.resized ??= new ResizeObserver(() => this.follow(this.board));
    this.resized.disconnect();
    this.resized.observe(board);
    this.page.draw();
  }

  /** Keeps the chosen step in sight, and shrinks the flow to fit, unless the user has chosen a zoom. */
  follow(board) {
    if (!board.isConnected || !board.clientWidth) return;
    const needed = this.zoom < FAR ? 0 : Math.max(...[...board.querySelectorAll(".step")].map(contentHeight));
    if (needed > this.grown.to) { // the browser makes text larger than we ask for
      this.grown.to = needed;
      return this.page.draw();
    }
    const room = `${this.shape.key} ${this.page.shown} ${board.offsetWidth} ${board.offsetHeight}`;
    if (this.fitted !== room && !this.isZoomedByUser) {
      this.fitted = room;
      // Beside its SQL, the canvas is an overview, so it may shrink until only the names are left.
      const least = this.page.shown === "Both" ? ZOOMS[1] : FAR;
      const zoom = this.fitting(0) >= least ? this.fitting(0) : 1;
      if (zoom !== this.zoom) {
        Object.assign(this, { zoom, followed: "" });
        board.firstChild.style.zoom = zoom; // right away, or the boxes would jump a frame later
        return this.page.draw();
      }
    }
    const key = `${this.page.chosen} ${this.shape.key}`;
    if (key === this.followed) return;
    this.followed = key;
    board.querySelector(CHOSEN)?.scrollIntoView({ block: "nearest", inline: "nearest" });
  }

  box(step, { x, y }) {
    const { page } = this;
    const { name, kind } = step;
    const preview = page.draft.previews.get(name);
    const now = page.deploy.now;
    const running = now && page.running.step(name);
    const live = running && flowOf(now, running, page.running.found?.steps ?? []);
    const differs = page.running.difference(step);
    const title = page.formOf(step)?.title ?? "Table";
    const what = ["source", "sink"].includes(kind) ? `${title} ${kind}` : title;
    const aside = preview ? preview.bad.length + preview.late.length : 0;
    const isRefused = refusedInputs(page.draft).some((mistake) => mistake.step === name);
    const rows = isRefused ? "error" : !preview ? "…" : preview.error ? (preview.is_unfinished ? "incomplete" : preview.needs_rows ? "needs rows" : "error") : preview.waits_for ? "error upstream" : `sample: ${count(preview.count, "row")}`;
    const marks = ["node step", ["source", "sink"].includes(kind) && kind, name === page.chosen && "chosen", isRefused ? "failing" : isOpen(preview) ? "open" : preview?.error && "failing", preview?.waits_for && "waiting", running && findingOf(now, running)?.verdict, this.drag?.over === name && "aimed"];
    return h("div", { key: name, class: "place", style: { left: `${x}px`, top: `${y - this.shape.tall / 2}px`, width: `${BOX.width}px`, height: `${this.shape.tall}px` } },
      h("button", { type: "button", class: marks.filter(Boolean).join(" "), "data-step": name, "aria-current": name === page.chosen && "true", tabindex: name === page.chosen ? 0 : -1,
        title: `${name}: ${step.summary}`, "aria-description": `${what}${step.inputs.length ? `, reads ${step.inputs.join(" and ")}` : ""}`, onclick: () => page.choose(name) },
        h("small", { class: "kind" }, icon(page.formOf(step)), title), h("strong", null, name.split(/(?<=_)/).map((part) => [part, h("wbr")])), h("small", { class: "summary" }, step.summary || "\u00a0"),
        h("span", { class: "count" }, rows), live && h("span", { class: "count live", title: live.title }, isFinished(now) ? live.text : `live: ${live.text}`),
        live?.totals && h("span", { class: "count totals", title: live.title }, live.totals),
        differs && h("b", { class: "alarm differs", title: "Differs from the running version" }, differs),
        aside > 0 && h("b", { class: "alarm aside" }, [[preview.bad, "bad"], [preview.late, "late"]].filter(([all]) => all.length).map(([all, word]) => `${number(all.length)} ${word}`).join(", "))),
      kind !== "sink" && h("button", { type: "button", class: "port", tabindex: -1, "aria-label": `Add a step after ${name}`, title: "Click to add a step, or drag onto a step",
        onpointerdown: (event) => this.grab(event, name), onpointermove: (event) => this.move(event), onpointerup: () => this.drop(), onpointercancel: () => { this.drag = null; page.draw(); },
        onclick: () => this.wasDragged || page.offer(name) }, "+"));
  }

  grab(event, from) {
    event.target.setPointerCapture(event.pointerId);
    this.wasDragged = false;
    this.drag = { from, x: event.clientX, y: event.clientY };
  }

  move({ clientX: x, clientY: y }) {
    if (!this.drag || (!this.drag.to && Math.hypot(x - this.drag.x, y - this.drag.y) < 6)) return;
    const [sheet, board] = [this.board.firstChild, this.board].map((element) => element.getBoundingClientRect());
    this.board.scrollBy(Math.max(0, x - board.right + 30) + Math.min(0, x - board.left - 30), Math.max(0, y - board.bottom + 20) + Math.min(0, y - board.top - 20));
    this.drag.to = { x: (x - sheet.left) / this.zoom, y: (y - sheet.top) / this.zoom };
    this.drag.over = document.elementFromPoint(x, y)?.closest(".step")?.dataset.step;
    this.page.draw();
  }

  drop() {
    const { from, over, to } = this.drag ?? {};
    Object.assign(this, { drag: null, wasDragged: !!to });
    setTimeout(() => { this.wasDragged = false; }); // after the click that ends a drag
    if (over && over !== from) this.page.edit({ do: "connect", source: from, target: over }, CHOSEN);
    this.page.draw();
  }

  press(event) {
    const { page } = this;
    if (event.ctrlKey || event.metaKey || event.altKey || !page.step) return;
    const go = (along, across) => () => { page.choose(this.neighbour(along, across) ?? page.chosen); page.focus(CHOSEN); };
    const remove = () => page.edit({ do: "delete", step: page.chosen }, `${CHOSEN}, .blank button`);
    const action = {
      ArrowLeft: go(-1, 0), ArrowRight: go(1, 0), ArrowUp: go(0, -1), ArrowDown: go(0, 1), Delete: remove, Backspace: remove,
      Enter: () => page.focus(".fields :is(input, select, textarea, button)"), F2: () => page.focus(".inspector [name=step]"),
      a: () => page.offer(page.step.kind === "sink" ? "" : page.chosen), c: () => page.focus(".inspector :is([name=other], [name=inputs] input), .inspector:not(:has([name=other])) [name=input]"),
    }[event.key.length === 1 ? event.key.toLowerCase() : event.key];
    if (!action) return;
    event.preventDefault();
    action();
  }

  /** The nearest step in a direction. Along the flow, one that is connected comes first. */
  neighbour(along, across) {
    const { places, pairs } = this.shape;
    const { chosen } = this.page;
    const here = places.get(chosen);
    const ahead = [...places].filter(([, { layer, y }]) => (along ? (layer - here.layer) * along > 0 : layer === here.layer && (y - here.y) * across > 0));
    const far = ([name, { x, y }]) => 10 * Math.abs(x - here.x) + Math.abs(y - here.y) + (along && !pairs.some((pair) => pair.includes(name) && pair.includes(chosen)) ? 1e6 : 0);
    return ahead.sort((a, b) => far(a) - far(b))[0]?.[0];
  }
}

/** Whether a step only waits for the user to go on. */
export const isOpen = (preview) => preview?.is_unfinished || preview?.needs_rows;

/** From the right side of the first place to the left side of the last, and straight through those between. */
function pathOf(way) {
  return `M${way[0].x + BOX.width},${way[0].y}` + way.slice(1).map(({ x, y }, index) => {
    const middle = (way[index].x + BOX.width + x) / 2;
    return `C${middle},${way[index].y} ${middle},${y} ${x},${y}` + (index < way.length - 2 ? `h${BOX.width}` : "");
  }).join("");
}

/** The height that a box needs for its lines. */
const contentHeight = (box) => [...box.querySelectorAll(":scope > :not(.alarm)")].reduce((sum, line) => sum + line.offsetHeight, BOX.padding);

const arrowAt = ({ x, y }) => `M${x - 2},${y}l-8,-5v10z`;

/** A wheel scrolls along a flow that is only wide. */
function sideways(event) {
  const board = event.currentTarget;
  if (board.scrollHeight <= board.clientHeight && !event.ctrlKey) board.scrollBy(event.deltaY, 0);
}
