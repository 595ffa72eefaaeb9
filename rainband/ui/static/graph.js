// The graph of a topology, with its components in the order of the flow.

import { h } from "./dom.js";
import { byName, count, latency, number, rate, share, totals } from "./format.js";
import { verdictOf } from "./health.js";
import { layOut } from "./layout.js";
import { totalOut } from "./steps.js";
import { isFinished, labelOf } from "./words.js";

const NODE = { width: 176, least: 156, narrow: 144, height: 102 };
const GAP = { along: 56, least: 72, across: 16, down: 56 }; // the gaps along the flow have room for the name of a grouping
const ARROW = 9;
const LABEL = { letter: 6.4, line: 13 };
const LANE = 14; // of the thickest edge, with the space beside it
const THINNEST = 1.5;
const PLAIN = 3; // between steps, whose rows are not counted
const SMALLEST = 0.8;
const CELLS = 32;

/** `now` are Statistics, `width` is the available width, and `chosen` has the components whose details are shown. `erring` have recent errors. */
export function graph(now, width, chosen, link, erring) {
  const edges = joined(now);
  const names = Object.keys(now.components).filter((name) => now.components[name].what || !name.startsWith("__")).sort(byName);
  const shape = shapeOf(names, edges, width);
  const busiest = Math.max(1e-9, ...edges.map((edge) => edge.tuples_per_s));
  const thickest = Math.max(THINNEST, 0.8 * shape.lane);
  const thickness = (edge) => (edge.isPlain ? PLAIN : THINNEST + (thickest - THINNEST) * Math.sqrt(edge.tuples_per_s / busiest));
  const ends = portsOf(shape, edges, thickness);
  const routes = edges.map((_, index) => routeOf(shape, index, ends[index]));
  const paths = routes.map((route) => pathOf(shape, route.points));
  const flowing = paths.filter((_, index) => edges[index].tuples_per_s > 0).join("");
  const tasks = Map.groupBy(now.tasks, (task) => task.component);
  const style = { height: `${shape.height}px`, width: `${shape.width}px`, zoom: shape.zoom };
  return h("div", { class: shape.down ? "graph down" : "graph", style },
    h("svg", { width: shape.width, height: shape.height, "aria-hidden": "true" },
      edges.map((edge, index) => line(edge, paths[index], arrowOf(shape, routes[index], thickness(edge)), thickness(edge), now.labels)),
      h("path", { key: "flow", class: "flow", d: flowing })),
    groupingLabels(shape, edges, routes, thickness),
    names.map((name) => node(now, name, tasks.get(name) ?? [], shape, chosen.includes(name), link(name), erring.has(name))));
}

/** One edge for each pair of components, even if they have several streams. */
function joined(now) {
  const found = new Map();
  for (const edge of now.edges) {
    if (edge.source === edge.target || !(edge.source in now.components) || !(edge.target in now.components)) continue;
    const key = JSON.stringify([edge.source, edge.target]);
    const before = found.get(key);
    if (!before) found.set(key, { ...edge, streams: [] });
    else {
      before.tuples_per_s += edge.tuples_per_s;
      before.blocked = Math.max(before.blocked, edge.blocked);
    }
    found.get(key).streams.push(edge);
  }
  return [...found.values()].sort((a, b) => (a.source + a.target < b.source + b.target ? -1 : 1));
}

let known = { key: "" };

/** The layout. It is cached, because it depends only on the components and the width. */
function shapeOf(names, edges, width) {
  const pairs = edges.map((edge) => [edge.source, edge.target]);
  const key = JSON.stringify([names, pairs, width]);
  if (known.key === key) return known;
  const most = Math.max(1, ...[0, 1].flatMap((end) => [...Map.groupBy(pairs, (pair) => pair[end]).values()].map((group) => group.length)));
  const laneOn = (side) => Math.min(LANE, (side - 14) / most); // all edges of a component must fit on its side
  const lane = laneOn(NODE.height);
  const flat = layOut(names, pairs, { size: NODE.height, gap: GAP.across, widest: 6, lane });
  const least = flat.layers * NODE.least + (flat.layers - 1) * GAP.least;
  // Shrink a little before changing the direction, but not so much that the text cannot be read.
  const zoom = Math.min(1, width / least);
  known = zoom >= SMALLEST ? { ...flat, ...sideways(flat, Math.max(width, least)), zoom, lane } : downwards(names, pairs, width, laneOn(NODE.narrow));
  known.key = key;
  return known;
}

function sideways(found, width) {
  const gaps = Math.max(1, found.layers - 1);
  const node = Math.min(NODE.width, (width - gaps * GAP.least) / found.layers);
  const gap = Math.min(2.4 * GAP.along, (width - found.layers * node) / gaps);
  const step = node + gap;
  return { down: false, node, step, width: found.layers * node + (found.layers - 1) * gap, height: found.breadth };
}

/** On a narrow screen the flow goes down, with few components per row. If that is too wide even when shrunk, it can be scrolled. */
function downwards(names, pairs, width, lane) {
  const widest = Math.max(2, Math.floor(width / 170));
  const most = Math.min(NODE.width, (width - 30) / widest - 10);
  const layOutAt = (node) => ({ ...layOut(names, pairs, { size: node, gap: 10, widest, lane, room: width }), node });
  const found = [most, NODE.narrow].map(layOutAt).find(({ breadth }) => breadth <= width) ?? layOutAt(NODE.narrow);
  const step = NODE.height + GAP.down;
  const zoom = Math.max(SMALLEST, Math.min(1, width / found.breadth));
  return { ...found, down: true, step, zoom, lane, width: found.breadth, height: found.layers * step - GAP.down };
}

/** The middle of a place, as [x, y]. */
function middle(shape, { layer, at }) {
  const along = layer * shape.step;
  return shape.down ? [at, along + NODE.height / 2] : [along + shape.node / 2, at];
}

/** The offset of each edge from the middle of its components' sides, so that thick edges do not overlap. */
function portsOf(shape, edges, thickness) {
  const ends = edges.map(() => [0, 0]);
  for (const [end, side] of [[0, "source"], [1, "target"]]) {
    const groups = Map.groupBy(edges.keys(), (index) => edges[index][side]);
    for (const group of groups.values()) {
      const next = (index) => shape.ways[index].at(end ? -2 : 1).at;
      const sorted = group.sort((a, b) => next(a) - next(b));
      const gap = 0.2 * shape.lane;
      const total = sorted.reduce((sum, index) => sum + thickness(edges[index]) + gap, -gap);
      let at = -total / 2;
      for (const index of sorted) {
        ends[index][end] = at + thickness(edges[index]) / 2;
        at += thickness(edges[index]) + gap;
      }
    }
  }
  return ends;
}

/** The `points` of an edge, up to the base of its arrow, and the `tip` of the arrow. */
function routeOf(shape, index, [leaves, arrives]) {
  const way = shape.ways[index];
  const half = (shape.down ? NODE.height : shape.node) / 2;
  const forward = way.at(-1).layer >= way[0].layer ? 1 : -1;
  const points = way.flatMap((place, position) => {
    const [x, y] = middle(shape, place);
    const shift = position === 0 ? leaves : position === way.length - 1 ? arrives : 0;
    const sides = [...(position > 0 ? [-1] : []), ...(position < way.length - 1 ? [1] : [])];
    return sides.map((side) => (shape.down ? [x + shift, y + side * forward * half] : [x + side * forward * half, y + shift]));
  });
  const tip = points.at(-1);
  const base = shape.down ? [tip[0], tip[1] - forward * ARROW] : [tip[0] - forward * ARROW, tip[1]];
  return { points: points.with(-1, base), tip };
}

function arrowOf(shape, { points, tip }, thickness) {
  const [x, y] = points.at(-1);
  const half = thickness / 2 + 3.5;
  const corners = shape.down ? [[x - half, y], [x + half, y]] : [[x, y - half], [x, y + half]];
  return [tip, ...corners].map((corner) => corner.map(round)).join(" ");
}

/** Of several streams, only those that have carried tuples are named. The spaces let a label wrap. */
function groupingsOf({ streams }) {
  const used = streams.filter((stream) => stream.tuples > 0);
  const groupings = new Set((used.length ? used : streams.slice(0, 1)).map((stream) => stream.grouping ?? ""));
  return [...groupings].map((grouping) => grouping.replace(/^\w+/, (kind) => kind.replaceAll("_", " ")).replace("(", " (")).join(", ");
}

/** The grouping of each edge, in the gap before its target. A label moves aside if another one is in its place. */
function groupingLabels(shape, edges, routes, thickness) {
  const room = shape.down ? shape.node : shape.step - shape.node - ARROW;
  const placed = [];
  const overlaps = (a, b) => Math.abs(a.x - b.x) < (a.width + b.width) / 2 && Math.abs(a.y - b.y) < (a.height + b.height) / 2;
  edges.forEach((edge, index) => {
    const text = groupingsOf(edge);
    if (!text) return;
    const [[x1, y1], [x2, y2]] = routes[index].points.slice(-2);
    const length = text.length * LABEL.letter;
    const height = LABEL.line * (length > room ? 2 : 1);
    const lift = shape.down ? 0 : (height + thickness(edge)) / 2 + 2;
    const wanted = { text, x: (x1 + x2) / 2, y: (y1 + y2) / 2 - lift, width: Math.min(room, length), height, key: JSON.stringify([edge.source, edge.target]) };
    if (placed.some((other) => other.text === text && overlaps(wanted, other))) return;
    const places = [0, -1, 1, -2, 2].map((lines) => ({ ...wanted, y: wanted.y + lines * (LABEL.line + 1) }));
    placed.push(places.find((place) => !placed.some((other) => overlaps(place, other))) ?? wanted);
  });
  return placed.map(({ key, text, x, y }) =>
    h("small", { key, class: "grouping", title: text, style: { left: `${round(x)}px`, top: `${round(y)}px`, "max-width": `${round(room)}px` } }, text));
}

function pathOf(shape, points) {
  let path = `M${points[0].map(round)}`;
  for (let at = 1; at < points.length; at += 1) {
    const [[x1, y1], [x2, y2]] = [points[at - 1], points[at]];
    const bend = shape.down ? [x1, (y1 + y2) / 2, x2, (y1 + y2) / 2] : [(x1 + x2) / 2, y1, (x1 + x2) / 2, y2];
    path += at % 2 ? `C${[...bend, x2, y2].map(round)}` : `L${[x2, y2].map(round)}`;
  }
  return path;
}

const round = (value) => Math.round(value * 10) / 10;

function line(edge, path, arrow, thickness, labels) {
  const [source, target] = [labelOf(labels, edge.source), labelOf(labels, edge.target)];
  const waits = edge.blocked >= 0.005 ? `, backpressure ${share(edge.blocked)} of the time` : "";
  const title = `${source} → ${target}${edge.isPlain ? "" : `: ${rate(edge.tuples_per_s)}${waits}; ${latency(edge.queued.p50_s)} in the queue`}`;
  const style = { "--waits-part": `${Math.round(100 * edge.blocked ** 0.6)}%`, "stroke-width": `${round(thickness)}px` };
  return h("g", { key: `${edge.source} ${edge.target}`, class: edge.tuples_per_s > 0 ? "edge" : "edge quiet", style },
    h("path", { d: path }), h("polygon", { points: arrow }), h("title", null, title));
}

function node(now, name, tasks, shape, chosen, href, errs) {
  const one = now.components[name];
  const [x, y] = middle(shape, shape.places[name]);
  const blamed = now.diagnosis.component === name && !["slow_source", "degraded"].includes(now.diagnosis.cause);
  const verdict = verdictOf(now, name);
  const busy = Math.max(0, ...tasks.map((task) => task.busy));
  const spout = one.kind === "spout";
  const pace = isFinished(now) ? "finished" : rate(spout ? one.emitted_per_s : one.executed_per_s);
  const flow = one.what ? one.flow?.text ?? "–" : pace;
  const soFar = one.what ? one.flow?.totals ?? "" : totals(spout ? null : one.executed, one.delivery ? null : totalOut(now, name));
  const isStill = ["static", "lookup"].includes(one.what);
  const pending = tasks.reduce((sum, task) => sum + task.pending, 0);
  const waiting = spout ? `${number(pending)} in flight` : `${number(one.queued)} queued`;
  const lag = one.lag === null || one.lag === undefined ? "" : `lag ${number(one.lag)}`;
  const label = `${labelOf(now.labels, name)}, ${one.what ?? one.kind}${verdict ? `, ${verdict}` : ""}: ${flow}, ${soFar && `${soFar}, `}${share(busy)} busy, ${share(one.blocked)} blocked, ${waiting}${one.flow ? `. ${one.flow.title}` : ""}`;
  const marks = [blamed && "blamed", verdict, chosen && "chosen", spout && "spout"].filter(Boolean).join(" ");
  const style = { left: `${round(x - shape.node / 2)}px`, top: `${round(y - NODE.height / 2)}px`, width: `${round(shape.node)}px`, height: `${NODE.height}px` };
  return h("a", { key: name, class: `node ${marks}`, href, style, "aria-label": label, "aria-current": chosen, title: label },
    h("strong", null, named(labelOf(now.labels, name))),
    h("div", { class: "vitals" }, !isStill && ring(busy, one.blocked),
      h("span", null, flow, h("small", null, !isStill && waiting), h("small", { class: "lag" }, lag))),
    h("small", { class: "totals" }, soFar),
    tasks.length > 1 && !spout && !one.what && strip(tasks),
    one.errors > 0 && h("b", { class: errs ? "alarm" : "alarm old", title: "Errors so far" }, count(one.errors, "error")));
}

/** A long name is shortened in the middle, because names often differ at the end. */
function named(name) {
  return name.length < 14 ? name : [h("span", null, name.slice(0, -7)), h("span", null, name.slice(-7))];
}

/** A ring with the busy and the waiting share of the time, and the larger of the two as a number. */
function ring(busy, blocked) {
  const worked = Math.min(100, 100 * busy);
  const waited = Math.min(100 - worked, 100 * blocked);
  const arc = (kind, from, part) =>
    h("circle", { class: kind, cx: 21, cy: 21, r: 18, pathLength: 100, "stroke-dasharray": `${round(part)} 100`, "stroke-dashoffset": round(-from) });
  const most = Math.round(Math.max(worked, waited));
  return h("svg", { class: most > 99 ? "ring full" : "ring", viewBox: "0 0 42 42", width: 42, height: 42, "aria-hidden": "true" },
    h("circle", { class: "rest", cx: 21, cy: 21, r: 18 }),
    worked >= 0.5 && arc("busy", 0, worked), waited >= 0.5 && arc("blocked", worked, waited),
    h("text", { x: 21, y: 24.6 }, `${most}%`));
}

/** The load of each task as a row of cells. If there are many tasks, each cell shows the busiest of several. */
function strip(tasks) {
  const cells = Math.min(CELLS, tasks.length);
  const most = Array(cells).fill(0);
  tasks.forEach((task, index) => {
    const cell = Math.floor((index * cells) / tasks.length);
    most[cell] = Math.max(most[cell], task.busy);
  });
  return h("div", { class: "strip" }, most.map((busy) => h("i", { style: { "--busy-part": `${Math.round(100 * Math.min(1, busy))}%` } })));
}
