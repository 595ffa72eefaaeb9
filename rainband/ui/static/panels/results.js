// Rows as a table, or as a line or bar chart of chosen fields. They come one by one from a tap, or all at once.

import { evenTicks } from "./charts.js";
import { h } from "../dom.js";
import { byName, clock, count, number, rounded } from "../format.js";
import { LargeInteger } from "../json.js";
import { measuresAmong } from "./measures.js";
import { table } from "../words.js";

const KEPT = 5000;
const TAPPED = 30; // rows of a table
const PAGE = 100;
const SERIES = 6;
const BARS = 20;
const ARRIVAL = "arrival time";
const ROW_COUNT = "row count";
const [SUM, AVERAGE, LATEST] = ["sum", "average", "latest"];
const TIME = /^\d{4}-\d\d-\d\d([T ]\d\d:\d\d[\d:.]*(Z|[+-]\d\d:\d\d)?)?$/;

const text = (value) => (typeof value === "string" ? value : value === null ? "NULL" : JSON.stringify(value) ?? "");
const numberOf = (value) => (typeof value === "number" || value instanceof LargeInteger || (typeof value === "string" && value.trim()) ? Number(value) : NaN); // decimals come as text
const timeOf = (value) => (TIME.test(value) ? Date.parse(value.replace(" ", "T") + (/:[\d.]+$/.test(value) && !/[+-]\d\d:\d\d$/.test(value) ? "Z" : "")) / 1000 : NaN);
const amount = (value) => (value < 0 ? `−${amount(-value)}` : Number.isInteger(value) || value >= 1000 ? number(value) : String(Number(value.toPrecision(4))));
const tooltip = (value) => (Math.abs(value) > Number.MAX_SAFE_INTEGER ? value.toPrecision(15) : value); // further digits would be wrong
const short = (value) => (TIME.test(value) ? text(value).replace(/\.0+$/, "") : rounded(text(value)));

/** The switch between rounded and exact numbers, for the `view` that has `isExact`. */
export const allDigits = (view, draw) => h("label", { key: "digits", class: "facts" },
  h("input", { type: "checkbox", checked: !!view.isExact, onchange: () => { view.isExact = !view.isExact; draw(); } }), " Full precision");

export class Results {
  /** With `isPlain`, the rows come from `show`, and a chart is the first choice. With `keptAs`, the user's choices outlast a reload. */
  constructor(draw, isPlain = false, keptAs = "") {
    Object.assign(this, { isPlain, keptAs, chosen: {}, roles: new Map(), limit: PAGE });
    try { this.chosen = JSON.parse(sessionStorage.getItem(keptAs)) ?? {}; } catch { /* Without storage, they last as long as the page. */ }
    this.draw = () => { this.drawn = null; draw(); };
    this.clear();
  }

  clear() {
    Object.assign(this, { tuples: [], number: 0, missed: 0, isLog: true, drawn: null });
  }

  /** A tuple, or the number of those that the tap has missed. */
  take(told) {
    if (typeof told === "number") this.missed = told;
    else if (this.tuples.push({ ...told, takesBack: told.values.op === "delete", key: (this.number += 1) }) > KEPT) this.tuples.shift();
    this.draw();
  }

  /** All rows, the newest first. In a log, a newer row may replace an older one. With `sorts`, their order means nothing.
   * If it is known which of them are `standing`, a chart has only those. `windowS` is the distance between windows.
   * `roles` are pairs of a column and "key" or "aggregate". */
  show(rows, { isLog = false, sorts = false, standing = null, windowS = 0, roles = [] }) {
    const tuples = rows.map((values) => ({ values, takesBack: (isLog || sorts) && values.op === "delete" })).reverse();
    Object.assign(this, { tuples, charted: standing?.map((values) => ({ values })), isLog, sorts, windowS, roles: new Map(roles), drawn: null });
  }

  /** `extent` says which rows these are. `own` is a table to show instead of this one's. */
  view(extent = this.extent(), own = null) {
    if (!this.tuples.length) return null;
    this.drawn ??= this.parts(own); // the page is drawn twice a second, and there may be thousands of rows
    const { controls, shape, body } = this.drawn;
    return h("div", { class: "results" }, h("div", { class: "seek" }, controls, extent), shape === "Table" && own ? own : body);
  }

  parts(hasOwnTable) {
    const fields = [...new Set(this.tuples.slice(-TAPPED).flatMap((one) => Object.keys(one.values)))];
    const fit = (of) => fields.filter((field) => Number.isFinite(of(this.tuples.findLast((one) => (one.values[field] ?? null) !== null)?.values[field])));
    const [numbers, times] = [fit(numberOf), fit(timeOf)];
    const labels = fields.filter((field) => !numbers.includes(field) && !times.includes(field));
    const op = labels.includes("op") ? labels.splice(labels.indexOf("op"), 1) : []; // seldom what a chart is about
    const measures = measuresAmong(numbers, this.roles);
    const values = [...new Set([...measures, ROW_COUNT, ...numbers])];
    // An aggregate has one value per key, so a numeric key tells its series apart, as a label does.
    const groups = this.roles.get(measures[0]) === "aggregate" ? [...labels, ...numbers.filter((field) => this.roles.get(field) === "key")] : labels;
    const others = numbers.filter((field) => !groups.includes(field));
    const shape = this.chosen.shape ?? (!this.isPlain || hasOwnTable || !measures.length ? "Table" : times.length ? "Lines" : groups.length ? "Bars" : "Table");
    const isCount = (values.includes(this.chosen.Value) ? this.chosen.Value : values[0]) === ROW_COUNT;
    const ways = isCount ? [SUM] : !this.isLog ? [SUM, AVERAGE] : times.length && shape === "Bars" ? [SUM, LATEST, AVERAGE] : [LATEST, SUM, AVERAGE];
    const offered = {
      Table: {},
      Lines: { Value: values, "X axis": [...times, ...(this.isPlain ? [] : [ARRIVAL]), ...numbers], "One line per": [...groups, "", ...others, ...op], Show: ways },
      Bars: { Value: values, "One bar per": [...groups, ...times, ...others, ...op], Show: ways },
    }[shape];
    const picked = Object.entries(offered).map(([name, choices]) => (choices.includes(this.chosen[name]) ? this.chosen[name] : choices[0]));
    const { body, isFolded, isRounded } = shape === "Table" ? (hasOwnTable ? {} : this.rows(fields, numbers, times)) :
      !numbers.length ? { body: h("p", { class: "none" }, "A chart needs a numeric column.") } : (shape === "Lines" ? lines : bars)(this.charted ?? this.tuples, ...picked, times, this.windowS);
    const choose = (name, value) => {
      this.chosen[name] = value;
      try { if (this.keptAs) sessionStorage.setItem(this.keptAs, JSON.stringify(this.chosen)); } catch { /* as above */ }
      this.draw();
    };
    return { shape, body, controls: [
      h("div", { class: "spans", role: "group", "aria-label": "Shown as" }, ["Table", "Lines", "Bars"].map((name) =>
        h("button", { type: "button", "aria-pressed": String(name === shape), onclick: () => choose("shape", name) }, name))),
      Object.entries(offered).map(([name, choices], index) => numbers.length > 0 && (name !== "Show" || isFolded) && h("label", { key: name }, `${name} `,
        h("select", { value: picked[index], onchange: (event) => choose(name, event.target.value) }, choices.map((one) => h("option", { key: one, value: one }, one || "–"))))),
      isRounded && allDigits(this, this.draw)] };
  }

  extent() {
    if (this.missed) return h("span", { class: "sampled", role: "status" }, `Only a sample: ${number(this.number)} of ${count(this.number + this.missed, "row")}`);
    return h("span", null, this.number > KEPT ? `Latest ${number(KEPT)} of ${count(this.number, "row")}` : `${count(this.number, "row")} so far`);
  }

  rows(fields, numbers, times) {
    const all = this.sorts ? sorted(this.tuples, fields, numbers, times[0]) : this.tuples.toReversed();
    const shown = all.slice(0, this.isPlain ? this.limit : TAPPED);
    const isRounded = shown.some(({ values }) => numbers.some((field) => rounded(text(values[field])) !== text(values[field])));
    const cells = ({ values }) => fields.map((field) => (values[field] === null ? h("small", null, "NULL") :
      h(this.isPlain ? "span" : "code", { title: short(values[field]) !== text(values[field]) && text(values[field]) }, (this.isExact ? text : short)(values[field]))));
    const headings = fields.map((field) => ({ name: field, isNumber: numbers.includes(field) }));
    if (!this.isPlain) {
      const origin = ({ at, task, source, stream }) => [clock(at), `task ${task}`, stream === "default" ? source : `${source} (${stream})`];
      return { isRounded, body: table(`Latest ${count(shown.length, "row")}`, ["Time", "Task", "From", ...headings], shown.map((one) => ({ key: one.key, cells: [...origin(one), ...cells(one)] }))) };
    }
    const more = () => { this.limit *= 10; this.draw(); };
    return { isRounded, body: [table("", headings, shown.map((one) => ({ cells: cells(one) }))),
      all.length > shown.length && h("p", { class: "none" }, `First ${number(shown.length)} of ${number(all.length)} `, h("button", { type: "button", onclick: more }, "Show more"))] };
  }
}

/** Large integers that are the same as numbers are told apart by their digits. */
const byNumber = (a, b) => numberOf(a) - numberOf(b) || Math.sign(numberOf(a)) * byName(text(a), text(b));

/** The latest `time` first, and then by each field. */
function sorted(tuples, fields, numbers, time) {
  const by = (field, a, b) => (numbers.includes(field) ? byNumber(a.values[field], b.values[field]) : byName(text(a.values[field]), text(b.values[field])));
  return tuples.toSorted((a, b) => fields.reduce((order, field) => order || by(field, a, b) || 0, time ? by(time, b, a) : 0));
}

/** A number for each key: the sum or the average of its tuples, or the latest. The log of a result that changes takes tuples back. */
function folded(tuples, field, keyOf, show) {
  const found = new Map();
  let isFolded = false;
  for (const tuple of tuples) {
    const [key, value, weight] = [keyOf(tuple), field === ROW_COUNT ? 1 : numberOf(tuple.values[field]), tuple.takesBack ? -1 : 1];
    if (!Number.isFinite(value)) continue;
    isFolded ||= found.has(key);
    const [sum, rows] = (show !== LATEST && found.get(key)) || [0, 0];
    found.set(key, [sum + weight * value, rows + weight]);
  }
  return { isFolded, points: [...found].filter(([, [, rows]]) => rows > 0).map(([key, [sum, rows]]) => [key, show === AVERAGE ? sum / rows : sum]) };
}

function bars(tuples, field, by, show) {
  const { points, isFolded } = folded(tuples, field, (tuple) => short(tuple.values[by]), show);
  const all = points.sort((a, b) => b[1] - a[1] || byName(a[0], b[0]));
  const most = Math.max(1e-300, ...all.map(([, value]) => Math.abs(value)));
  return { isFolded, body: h("figure", { "aria-label": `${field} by ${by}` },
    h("dl", { class: "bars" }, all.slice(0, BARS).map(([name, value]) => [h("dt", { title: name }, name),
      h("dd", { title: tooltip(value) }, h("i", { class: value < 0 && "negative", style: { "--part-number": (Math.abs(value) / most).toFixed(3) } }), amount(value))])),
    all.length > BARS && h("p", { class: "none" }, `Top ${BARS} of ${number(all.length)}`)) };
}

const divisor = (a, b) => (b ? divisor(b, a % b) : a);

/** How far apart two of these places may be without a gap. Windows lie on a grid, and other places must show that they do. */
function reach(places, isWindow, size) {
  const ordered = [...new Set(places)].sort((a, b) => a - b);
  const steps = ordered.slice(1).map((place, index) => place - ordered[index]).sort((a, b) => a - b);
  if (isWindow) return (1.5 * [size || 0, ...steps].map((step) => Math.round(1000 * step)).reduce(divisor)) / 1000;
  const usual = steps[(steps.length - 1) >> 1];
  return usual * (2 * steps.filter((step) => Math.abs(step - usual) <= usual / 10).length >= steps.length ? 1.5 : 10);
}

function lines(tuples, field, along, by, show, times, windowS) {
  const placeOf = (tuple) => (along === ARRIVAL ? tuple.at : (times.includes(along) ? timeOf : numberOf)(tuple.values[along]));
  const groups = Map.groupBy(tuples.filter((tuple) => Number.isFinite(placeOf(tuple))), (tuple) => (by ? text(tuple.values[by]) : field));
  const all = [...groups].map(([name, own]) => ({ name, ...folded(own, field, placeOf, show) }));
  const weight = ({ points }) => points.reduce((sum, [, value]) => sum + Math.abs(value), 0);
  const series = all.sort((a, b) => weight(b) - weight(a)).slice(0, SERIES).sort((a, b) => byName(a.name, b.name));
  const [places, values] = [0, 1].map((part) => series.flatMap(({ points }) => points.map((point) => point[part])));
  if (!values.length) return { body: h("p", { class: "none" }, `No row has both ${field} and ${along}.`) };
  const [first, last] = [Math.min(...places), Math.max(...places)];
  const least = Math.min(...values) < 0 ? -evenTicks(values.map((value) => -value)).at(-1) : 0;
  const most = evenTicks(values).at(-1);
  const up = (value) => (100 * (value - least)) / (most - least);
  const spot = ([place, value]) => `${(last > first ? (100 * (place - first)) / (last - first) : 50).toFixed(2)},${(100 - up(value)).toFixed(2)}`;
  const moment = (place) => new Date(place * 1000).toISOString().replace("T", " ").slice(...(last - first > 86_400 ? [0, 16] : [11, 19])) + " UTC";
  const label = along === ARRIVAL ? clock : times.includes(along) ? moment : amount;
  const hue = (index) => ({ "--hue": `var(--series-${index})` });
  const isWindow = /^window_(start|end)$/.test(along);
  const size = windowS || timeOf(tuples[0].values.window_end) - timeOf(tuples[0].values.window_start);
  const isShared = isWindow || new Set(places).size < places.length; // then one line shows what another lacks
  const drawn = ({ points }, index) => {
    points.sort((a, b) => a[0] - b[0]);
    const longest = reach(isShared ? places : points.map(([place]) => place), isWindow, size);
    const isJoined = (at) => points[at]?.[0] - points[at - 1]?.[0] <= longest;
    const dots = points.filter((_, at) => points.length <= 40 || !(isJoined(at) || isJoined(at + 1)));
    return h("g", { style: hue(index) }, h("path", { d: points.map((point, at) => `${isJoined(at) ? "L" : "M"}${spot(point)}`).join("") }),
      h("path", { class: "dots", d: dots.map((point) => `M${spot(point)}h0`).join("") }));
  };
  const paths = series.map(drawn);
  return { isFolded: all.some((one) => one.isFolded), body: h("figure", { "aria-label": `${field} over ${along}` },
    h("ul", { class: "legend" }, series.map(({ name, points }, index) => h("li", { style: hue(index) }, h("i", { class: "line" }), name, points.length > 0 && h("b", { title: tooltip(points.at(-1)[1]) }, amount(points.at(-1)[1])))),
      all.length > SERIES && h("li", null, `Top ${SERIES} of ${number(all.length)}`)),
    h("div", { class: "plot" },
      [least, least ? 0 : most / 2, most].map((tick) => h("div", { class: "tick", style: { bottom: `${up(tick)}%` } }, h("small", null, amount(tick)))),
      h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", overflow: "visible", "aria-hidden": "true" }, paths)),
    h("div", { class: "axis" }, [first, (first + last) / 2, last].map((place) => h("small", null, label(place))))) };
}
