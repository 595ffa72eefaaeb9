// The graph of a topology, with its components in the order of the flow.

import { h } from "../dom.js";
import { byName, count, latency, number, rate, share, totals } from "../format.js";
import { verdictOf } from "../panels/health.js";
import { shapeOf } from "./shape.js";
import { ackTerms, isFinished, labelOf } from "../words.js";

const NAME = { letters: 14, line: 16, padding: 26, size: 13 }; // a name of this length may need a second line
const OVERVIEW_NAME = { letters: 11, line: 14, padding: 12, size: 11 };
const STREAMS = { lines: 3, letters: 24 };
const FEEDBACK_GAP = 44; // keeps an edge that leads back, and its label, apart from the others
const ARROW = 9;
const LABEL = { letter: 6.4, line: 13 };
const THINNEST = 1.5;
const PLAIN = 3; // between steps, whose rows are not counted
const CELLS = 32;

/**
 * `now` are Statistics, `width` is the available width, and `chosen` has the components whose details are shown.
 * `erring` have recent errors. The last argument is a Zoom.
 */
export function graph(now, width, chosen, link, erring, { height = Infinity, level = null } = {}) {
  const edges = joined(now);
  const names = Object.keys(now.components).filter((name) => now.components[name].what || !name.startsWith("__")).sort(byName);
  const pairs = edges.map((edge) => [edge.source, edge.target]);
  const shape = shapeOf(names, pairs, { width, height, level }, spaceForText(names.map((name) => labelOf(now.labels, name)), edges));
  const busiest = Math.max(1e-9, ...edges.map((edge) => edge.tuples_per_s));
  const thickest = Math.max(THINNEST, 0.8 * shape.lane);
  const thickness = (edge) => (edge.isPlain ? PLAIN : THINNEST + (thickest - THINNEST) * Math.sqrt(edge.tuples_per_s / busiest));
  const ends = portsOf(shape, edges, thickness);
  const routes = edges.map((_, index) => routeOf(shape, index, ends[index]));
  const paths = routes.map((route) => pathOf(shape, route.points));
  const flowing = paths.filter((_, index) => edges[index].tuples_per_s > 0).join("");
  const tasks = Map.groupBy(now.tasks, (task) => task.component);
  const style = { height: `${shape.height}px`, width: `${shape.width}px`, zoom: shape.zoom };
  return h("div", { class: ["graph", shape.down && "down", shape.isOverview && "overview"].filter(Boolean).join(" "), style },
    h("svg", { width: shape.width, height: shape.height, "aria-hidden": "true" },
      edges.map((edge, index) => line(edge, paths[index], arrowOf(shape, routes[index], thickness(edge)), thickness(edge), now.labels, leadsBack(shape, index))),
      h("path", { key: "flow", class: "flow", d: flowing })),
    !shape.isOverview && groupingLabels(shape, edges, routes, thickness),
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

/** The additional space that long names and the names of streams need. */
function spaceForText(labels, edges) {
  const streams = edges.map(streamsOf);
  const longest = Math.max(0, ...labels.map((label) => label.length));
  return {
    name: longest >= NAME.letters ? NAME.line : 0,
    overviewName: longest >= OVERVIEW_NAME.letters ? OVERVIEW_NAME.line : 0,
    along: Math.max(0, ...streams.flat().map((name) => Math.min(STREAMS.letters, name.length) * LABEL.letter + 2 * ARROW)),
    down: 2 * LABEL.line * Math.max(0, ...streams.map((names) => Math.min(STREAMS.lines, names.length))),
  };
}

/** The middle of a place, as [x, y]. */
function middle(shape, { layer, at }) {
  const along = layer * shape.step;
  return shape.down ? [at, along + shape.tall / 2] : [along + shape.node / 2, at];
}

const leadsBack = (shape, index) => shape.ways[index].at(-1).layer < shape.ways[index][0].layer;

/** The offset of each edge from the middle of its components' sides, so that thick edges do not overlap. */
function portsOf(shape, edges, thickness) {
  const ends = edges.map(() => [0, 0]);
  for (const side of [0, 1]) {
    const endOf = (index) => (leadsBack(shape, index) ? 1 - side : side); // feedback leaves where other edges arrive
    const groups = Map.groupBy(edges.keys(), (index) => edges[index][endOf(index) ? "target" : "source"]);
    for (const group of groups.values()) {
      const next = (index) => shape.ways[index].at(endOf(index) ? -2 : 1).at;
      const sorted = group.sort((a, b) => next(a) - next(b) || leadsBack(shape, a) - leadsBack(shape, b));
      const spare = ((shape.down ? shape.node : shape.tall) - 14) / group.length - shape.lane;
      const gap = 0.2 * shape.lane + (group.some((index) => leadsBack(shape, index)) ? Math.max(0, Math.min(FEEDBACK_GAP, spare)) : 0);
      const total = sorted.reduce((sum, index) => sum + thickness(edges[index]) + gap, -gap);
      let at = -total / 2;
      for (const index of sorted) {
        ends[index][endOf(index)] = at + thickness(edges[index]) / 2;
        at += thickness(edges[index]) + gap;
      }
    }
  }
  return ends;
}

/** The `points` of an edge, up to the base of its arrow, and the `tip` of the arrow. */
function routeOf(shape, index, [leaves, arrives]) {
  const way = shape.ways[index];
  const half = (shape.down ? shape.tall : shape.node) / 2;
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
  const half = thickness / 2 + 5;
  const corners = shape.down ? [[x - half, y], [x + half, y]] : [[x, y - half], [x, y + half]];
  return [tip, ...corners].map((corner) => corner.map(round)).join(" ");
}

/** The names of an edge's streams, unless it only has the default one. */
function streamsOf({ streams }) {
  const names = [...new Set(streams.map(({ stream }) => stream ?? "default"))];
  return names.every((name) => name === "default") ? [] : names;
}

/** Of several streams, only those that have carried tuples are named. The spaces let a label wrap. */
function groupingsOf({ streams }) {
  const used = streams.filter((stream) => stream.tuples > 0);
  const groupings = new Set((used.length ? used : streams.slice(0, 1)).map((stream) => stream.grouping ?? ""));
  return [...groupings].map((grouping) => grouping.replace(/^\w+/, (kind) => kind.replaceAll("_", " ")).replace("(", " (")).join(", ");
}

/** The streams and the grouping of each edge. A label moves aside if another one is in its place. */
function groupingLabels(shape, edges, routes, thickness) {
  const room = shape.down ? shape.node : shape.step - shape.node - ARROW;
  const placed = [];
  const overlaps = (a, b) => Math.abs(a.x - b.x) < (a.width + b.width) / 2 && Math.abs(a.y - b.y) < (a.height + b.height) / 2;
  edges.forEach((edge, index) => {
    const isFeedback = leadsBack(shape, index);
    const grouping = (isFeedback ? `${shape.down ? "↑" : "←"}\u00a0` : "") + groupingsOf(edge);
    const names = streamsOf(edge);
    const streams = names.length > STREAMS.lines ? [...names.slice(0, STREAMS.lines - 1), `${names.length - STREAMS.lines + 1} more`] : names;
    const text = [names.join(", "), grouping].filter(Boolean).join(": ");
    if (!text) return;
    const { points } = routes[index];
    // Edges converge before a target, so a long one names its streams where it starts.
    const [[x1, y1], [x2, y2]] = names.length && !isFeedback ? points : points.slice(-2);
    const length = Math.max(...[grouping, ...streams].map((line) => line.length)) * LABEL.letter;
    const height = LABEL.line * (streams.length + (grouping.length * LABEL.letter > room ? 2 : 1));
    const lift = shape.down || (names.length && Math.abs(y2 - y1) > height) ? 0 : ((height + thickness(edge)) / 2 + 2) * (isFeedback ? -1 : 1);
    const wanted = { text, streams, grouping, isFeedback, x: (x1 + x2) / 2, y: (y1 + y2) / 2 - lift, width: Math.min(room, length), height, key: JSON.stringify([edge.source, edge.target]) };
    if (placed.some((other) => other.text === text && overlaps(wanted, other))) return;
    const places = [0, -1, 1, -2, 2, -3, 3].map((lines) => ({ ...wanted, y: wanted.y + lines * (LABEL.line + 1) }));
    placed.push(places.find((place) => !placed.some((other) => overlaps(place, other))) ?? wanted);
  });
  return placed.map(({ key, text, streams, grouping, isFeedback, x, y }) =>
    h("small", { key, class: isFeedback ? "edge-label feedback" : "edge-label", title: text, style: { left: `${round(x)}px`, top: `${round(y)}px`, "max-width": `${round(room)}px` } },
      streams.map((name) => h("b", null, name)), h("span", { class: "grouping" }, grouping)));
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

function line(edge, path, arrow, thickness, labels, isFeedback) {
  const [source, target] = [labelOf(labels, edge.source), labelOf(labels, edge.target)];
  const waits = edge.blocked >= 0.005 ? `, backpressure ${share(edge.blocked)} of the time` : "";
  const title = `${source} → ${target}${edge.isPlain ? "" : `: ${rate(edge.tuples_per_s)}${waits}; ${latency(edge.queued.p50_s)} in the queue`}`;
  const style = { "--waits-part": `${Math.round(100 * edge.blocked ** 0.6)}%`, "stroke-width": `${round(thickness)}px` };
  return h("g", { key: `${edge.source} ${edge.target}`, class: `edge${edge.tuples_per_s > 0 ? "" : " quiet"}${isFeedback ? " feedback" : ""}`, style },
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
  const soFar = one.what ? one.flow?.totals ?? "" : totals(spout ? null : one.executed, one.delivery ? null : one.emitted);
  const isStill = ["static", "lookup"].includes(one.what);
  const pending = tasks.reduce((sum, task) => sum + task.pending, 0);
  const waiting = spout ? `${number(pending)} ${ackTerms(now).pending}` : `${number(one.queued)} queued`;
  const lag = one.lag === null || one.lag === undefined ? "" : `lag ${number(one.lag)}`;
  const label = `${labelOf(now.labels, name)}, ${one.what ?? one.kind}${verdict ? `, ${verdict}` : ""}: ${flow}, ${soFar && `${soFar}, `}${share(busy)} busy, ${share(one.blocked)} blocked, ${waiting}${one.flow ? `. ${one.flow.title}` : ""}`;
  const loops = now.edges.filter((edge) => edge.source === name && edge.target === name).map((edge) => edge.stream).join(", ");
  const marks = [blamed && "blamed", verdict, chosen && "chosen", spout && "spout"].filter(Boolean).join(" ");
  const style = { left: `${round(x - shape.node / 2)}px`, top: `${round(y - shape.tall / 2)}px`, width: `${round(shape.node)}px`, height: `${shape.tall}px` };
  const details = !shape.isOverview && [
    h("div", { class: "vitals" }, !isStill && ring(busy, one.blocked),
      h("span", null, flow, h("small", null, !isStill && waiting),
        loops ? h("small", { class: "loop", title: `Subscribes to its own stream: ${loops}` }, `↻ ${loops}`) : h("small", { class: "lag" }, lag))),
    h("small", { class: "totals" }, soFar),
    tasks.length > 1 && !spout && !one.what && strip(tasks)];
  return h("a", { key: name, class: `node ${marks}`, href, style, "aria-current": chosen, title: label },
    h("strong", null, named(labelOf(now.labels, name), shape)), details || h("small", null, flow),
    one.errors > 0 && h("b", { class: errs ? "alarm" : "alarm old", title: "Errors so far" }, count(one.errors, "error")));
}

const ruler = document.createElement("canvas").getContext("2d");

/** A long name can wrap, at a separator if possible. One that is too long for two lines keeps its end, where names often differ. */
function named(name, { node: width, isOverview }) {
  const { letters, padding, size } = isOverview ? OVERVIEW_NAME : NAME;
  if (name.length < letters) return name;
  ruler.font = `620 ${size}px ${getComputedStyle(document.body).fontFamily}`;
  const fits = (text) => ruler.measureText(text).width <= width - padding;
  const breaks = [...name.matchAll(/[-_. ]|[a-z](?=[A-Z])/g)].map(({ index }) => index + 1);
  const at = breaks.findLast((index) => fits(name.slice(0, index)) && fits(name.slice(index))) ?? Math.max(name.length - letters, Math.ceil(name.length / 2));
  return [h("span", null, name.slice(0, at)), h("span", null, name.slice(at))];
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
