// Tapped tuples as a table, or as a line or bar chart of chosen fields.

import { evenTicks } from "./charts.js";
import { h } from "./dom.js";
import { byName, clock, count, number } from "./format.js";
import { table } from "./words.js";

const KEPT = 5000;
const SHOWN = 30;
const SERIES = 6;
const BARS = 20;
const ARRIVAL = "time of arrival";
const TIME = /^\d{4}-\d\d-\d\d([T ]\d\d:\d\d[\d:.]*(Z|[+-]\d\d:\d\d)?)?$/;

const text = (value) => (typeof value === "string" ? value : JSON.stringify(value) ?? "");
const numberOf = (value) => (typeof value === "number" || (typeof value === "string" && value.trim()) ? Number(value) : NaN); // decimals come as text
const timeOf = (value) => (TIME.test(value) ? Date.parse(/:[\d.]+$/.test(value) && !/[+-]\d\d:\d\d$/.test(value) ? `${value}Z` : value) / 1000 : NaN);
const amount = (value) => (value < 0 ? `−${amount(-value)}` : Number.isInteger(value) || value >= 1000 ? number(value) : String(Number(value.toPrecision(4))));

export class Results {
  /** With `isPlain`, the table leaves out where the tuples come from. */
  constructor(draw, isPlain = false) {
    Object.assign(this, { draw, isPlain, chosen: {} });
    this.clear();
  }

  clear() {
    Object.assign(this, { tuples: [], number: 0, missed: 0 });
  }

  /** A tuple, or the number of those that the tap has missed. */
  take(told) {
    if (typeof told === "number") this.missed = told;
    else if (this.tuples.push({ ...told, key: (this.number += 1) }) > KEPT) this.tuples.shift();
    this.draw();
  }

  view() {
    if (!this.tuples.length) return null;
    const fields = [...new Set(this.tuples.slice(-SHOWN).flatMap((one) => Object.keys(one.values)))];
    const fit = (of) => fields.filter((field) => Number.isFinite(of(this.tuples.findLast((one) => (one.values[field] ?? null) !== null)?.values[field])));
    const [numbers, times] = [fit(numberOf), fit(timeOf)];
    const labels = fields.filter((field) => !numbers.includes(field) && !times.includes(field) && field !== "op");
    const shape = this.chosen.shape ?? (!this.isPlain || !numbers.length ? "Table" : times.length ? "Lines" : labels.length ? "Bars" : "Table");
    const offered = {
      Table: {},
      Lines: { Value: numbers.toReversed(), Along: [...times, ARRIVAL, ...numbers], "One line for each": [...labels, "", ...numbers] },
      Bars: { Value: numbers.toReversed(), "One bar for each": [...labels, ...times, ...numbers], Show: times.length ? ["the sum", "the latest"] : ["the latest", "the sum"] },
    }[shape];
    const picked = Object.entries(offered).map(([name, choices]) => (choices.includes(this.chosen[name]) ? this.chosen[name] : choices[0]));
    const choose = (name, value) => { this.chosen[name] = value; this.draw(); };
    return h("div", { class: "results" },
      h("div", { class: "seek" },
        h("div", { class: "spans", role: "group", "aria-label": "Shown as" }, ["Table", "Lines", "Bars"].map((name) =>
          h("button", { type: "button", "aria-pressed": String(name === shape), onclick: () => choose("shape", name) }, name))),
        Object.entries(offered).map(([name, choices], index) => h("label", { key: name }, `${name} `,
          h("select", { value: picked[index], onchange: (event) => choose(name, event.target.value) }, choices.map((one) => h("option", { key: one, value: one }, one || "–"))))),
        this.extent()),
      shape === "Table" ? this.rows(fields) : !numbers.length ? h("p", { class: "none" }, "A chart needs a field with numbers.") :
        (shape === "Lines" ? lines : bars)(this.tuples, ...picked, times));
  }

  extent() {
    if (this.missed) return h("span", { class: "sampled", role: "status" }, `Only a sample: ${number(this.number)} of ${count(this.number + this.missed, "row")}`);
    return h("span", null, this.number > KEPT ? `The newest ${number(KEPT)} of ${count(this.number, "row")}` : `${count(this.number, "row")} so far`);
  }

  rows(fields) {
    const newest = this.tuples.slice(-SHOWN).reverse();
    const origin = ({ task, source, stream }) => (this.isPlain ? [] : [`task ${task}`, stream === "default" ? source : `${source} (${stream})`]);
    return table(`The newest ${newest.length}`, ["At", ...(this.isPlain ? [] : ["Task", "From"]), ...fields], newest.map((one) => (
      { key: one.key, cells: [clock(one.at), ...origin(one), ...fields.map((field) => h("code", null, text(one.values[field])))] })));
  }
}

/** A number for each key. A newer tuple replaces an older one, or `adds` to it. The log of a result that changes takes tuples back. */
function folded(tuples, field, keyOf, adds) {
  const found = new Map();
  for (const tuple of tuples) {
    const [key, value, deletes] = [keyOf(tuple), numberOf(tuple.values[field]), tuple.values.op === "delete"];
    if (!Number.isFinite(value)) continue;
    if (adds) found.set(key, (found.get(key) ?? 0) + (deletes ? -value : value));
    else if (deletes) found.delete(key);
    else found.set(key, value);
  }
  return [...found];
}

function bars(tuples, field, by, show) {
  const all = folded(tuples, field, (tuple) => text(tuple.values[by]), show === "the sum").sort((a, b) => b[1] - a[1]);
  const most = Math.max(1e-300, ...all.map(([, value]) => Math.abs(value)));
  return h("figure", { "aria-label": `${field} for each ${by}` },
    h("dl", { class: "bars" }, all.slice(0, BARS).map(([name, value]) => [h("dt", { title: name }, name),
      h("dd", null, h("i", { class: value < 0 && "negative", style: { "--part-number": (Math.abs(value) / most).toFixed(3) } }), amount(value))])),
    all.length > BARS && h("p", { class: "none" }, `The ${BARS} largest of ${number(all.length)}`));
}

function lines(tuples, field, along, by, times) {
  const placeOf = (tuple) => (along === ARRIVAL ? tuple.at : (times.includes(along) ? timeOf : numberOf)(tuple.values[along]));
  const groups = Map.groupBy(tuples.filter((tuple) => Number.isFinite(placeOf(tuple))), (tuple) => (by ? text(tuple.values[by]) : field));
  const all = [...groups].map(([name, own]) => ({ name, points: folded(own, field, placeOf).sort((a, b) => a[0] - b[0]) }));
  const weight = ({ points }) => points.reduce((sum, [, value]) => sum + Math.abs(value), 0);
  const series = all.sort((a, b) => weight(b) - weight(a)).slice(0, SERIES).sort((a, b) => byName(a.name, b.name));
  const [places, values] = [0, 1].map((part) => series.flatMap(({ points }) => points.map((point) => point[part])));
  if (!values.length) return h("p", { class: "none" }, `No row has both ${field} and ${along}.`);
  const [first, last] = [Math.min(...places), Math.max(...places)];
  const least = Math.min(...values) < 0 ? -evenTicks(values.map((value) => -value)).at(-1) : 0;
  const most = evenTicks(values).at(-1);
  const up = (value) => (100 * (value - least)) / (most - least);
  const spot = ([place, value]) => `${(last > first ? (100 * (place - first)) / (last - first) : 50).toFixed(2)},${(100 - up(value)).toFixed(2)}`;
  const moment = (place) => new Date(place * 1000).toISOString().replace("T", " ").slice(...(last - first > 86_400 ? [0, 16] : [11, 19])) + " UTC";
  const label = along === ARRIVAL ? clock : times.includes(along) ? moment : amount;
  const hue = (index) => ({ "--hue": `var(--series-${index})` });
  return h("figure", { "aria-label": `${field} along ${along}` },
    h("ul", { class: "legend" }, series.map(({ name, points }, index) => h("li", { style: hue(index) }, h("i", { class: "line" }), name, points.length > 0 && h("b", null, amount(points.at(-1)[1])))),
      all.length > SERIES && h("li", null, `the ${SERIES} largest of ${number(all.length)}`)),
    h("div", { class: "plot" },
      [least, least ? 0 : most / 2, most].map((tick) => h("div", { class: "tick", style: { bottom: `${up(tick)}%` } }, h("small", null, amount(tick)))),
      h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", overflow: "visible", "aria-hidden": "true" }, series.map(({ points }, index) => h("g", { style: hue(index) },
        h("path", { d: points.map((point, at) => `${at ? "L" : "M"}${spot(point)}`).join("") }),
        points.length <= 40 && h("path", { class: "dots", d: points.map((point) => `M${spot(point)}h0`).join("") }))))),
    h("div", { class: "axis" }, [first, (first + last) / 2, last].map((place) => h("small", null, label(place)))));
}
