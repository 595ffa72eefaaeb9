// Small charts of the last minutes, each with its newest value as text.

import { h } from "../dom.js";
import { clock } from "../format.js";

const WIDTH = 300;
const HEIGHT = 84;
const GROWTH = 1.04; // of the buckets of a histogram, as in rainband/core/metrics/histogram.py
const UNMEASURED = -529; // the bucket of 0
const ROWS = 18;
const LABEL = 0.22; // of the width, which the label of a mark may need

/**
 * `lines` are [{name, of: point => value, kind}], on a linear scale from zero, or with `log` on a logarithmic one.
 * With `heat`, the histograms of the points are drawn behind them. Darker cells stand for more rows.
 * `marks` are events, as [{at, until, label, title, isFault, isStart}].
 */
export function chart({ title, points, lines, unit, log = false, heat = false, seconds = 300, marks = [] }) {
  const end = points.at(-1)?.at ?? 0;
  const seen = points.filter((point) => end - point.at <= seconds);
  const span = Math.max(20, end - (seen[0]?.at ?? end));
  const values = seen.flatMap((point) => lines.map((line) => line.of(point) ?? 0)).filter((value) => value > 0);
  const ticks = log ? powerTicks(values) : evenTicks(values);
  const [least, most] = [ticks[0], ticks.at(-1)];
  const scale = {
    log,
    across: (at) => 1 - (end - at) / span,
    up: (value) => (log ? Math.log(Math.max(value, least) / least) / Math.log(most / least) : value / most),
  };
  const now = seen.at(-1);
  return h("figure", { class: "chart" },
    h("figcaption", null, h("span", null, title), lines.map((line) =>
      h("b", { class: line.kind }, now ? unit(line.of(now) ?? 0) : "–", line.name && h("small", null, line.name)))),
    h("div", { class: "plot" },
      ticks.map((tick, index) => h("div", { class: "tick", style: { bottom: percent(scale.up(tick)) } }, h("small", null, unit(tick) !== unit(ticks[index + 1] ?? NaN) && unit(tick)))),
      heat && h("canvas", { "aria-hidden": "true", paint: (canvas) => paintHeat(canvas, seen, scale) }),
      h("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
        lines.map((line) => h("path", { class: line.kind, d: pathOf(seen, line.of, scale) }))),
      grouped(marks, end, span).map((group) => group.map((mark, index) => markOf(mark, index === 0 && group, scale)))),
    h("div", { class: "axis" }, now && [1, 0.5, 0].map((part) => h("small", null, clock(end - part * span).slice(0, span > 900 ? 5 : 8)))));
}

const percent = (part) => `${(100 * part).toFixed(1)}%`;

/** The marks in the last `span` seconds. Those that are close form a group, led by a deploy, a fault or else the newest. */
function grouped(marks, end, span) {
  const groups = [];
  for (const mark of marks.filter(({ at, until }) => until >= end - span && at <= end).toSorted((a, b) => b.isStart - a.isStart || b.isFault - a.isFault || b.until - a.until)) {
    const group = groups.find(([leader]) => Math.abs(leader.until - mark.until) <= LABEL * span);
    if (group) group.push(mark);
    else groups.push([mark]);
  }
  return groups;
}

/** A line, or a band for a crash loop. The first mark of a `group` carries its label. */
function markOf({ at, until, title, isFault, isStart }, group, scale) {
  const style = { left: percent(Math.max(0, scale.across(at))), right: percent(1 - Math.min(1, scale.across(until))) };
  return h("div", { class: ["mark", isFault && "fault", isStart && "start"].filter(Boolean).join(" "), style, title }, group && labelOf(group));
}

function labelOf(group) {
  const [{ label, isFault }] = group;
  const title = group.toSorted((a, b) => a.at - b.at).map((mark) => mark.title).join("\n");
  return h("small", { class: isFault && "fault", title }, group.length > 1 ? `${label} +${group.length - 1}` : label);
}

/** Zero, a round number above all values, and half of it. */
export function evenTicks(values) {
  const most = values.length ? Math.max(...values, 0.1) : 1;
  const top = [1, 2, 4, 6, 8, 10].map((digit) => digit * 10 ** Math.floor(Math.log10(most))).find((round) => round >= most);
  return [0, top / 2, top];
}

/** At most four powers of ten around the values. */
function powerTicks(values) {
  if (!values.length) return [1, 10];
  const low = Math.floor(Math.log10(Math.min(...values)));
  const powers = Math.max(1, Math.ceil(Math.log10(Math.max(...values))) - low);
  const step = Math.ceil(powers / 3);
  return Array.from({ length: Math.ceil(powers / step) + 1 }, (_, index) => 10 ** (low + index * step));
}

/** A line with gaps where there are no points. On a logarithmic scale, zeros are gaps too. */
function pathOf(points, of, scale) {
  let before = { at: -Infinity, seconds: 0 };
  return points.filter((point) => of(point) > 0 || !scale.log).map((point) => {
    const move = point.at - before.at > 2.5 * Math.max(4, point.seconds, before.seconds) ? "M" : "L";
    before = point;
    return `${move}${(WIDTH * scale.across(point.at)).toFixed(1)},${(1 + (HEIGHT - 2) * (1 - scale.up(of(point) ?? 0))).toFixed(1)}`;
  }).join("");
}

function paintHeat(canvas, points, scale) {
  const [width, height] = [canvas.clientWidth * devicePixelRatio, canvas.clientHeight * devicePixelRatio];
  if (canvas.width !== width || canvas.height !== height) Object.assign(canvas, { width, height });
  const context = canvas.getContext("2d");
  context.clearRect(0, 0, width, height);
  context.fillStyle = getComputedStyle(canvas).color;
  for (const point of points.filter(({ p99_s }) => p99_s > 0)) { // a few stray samples may be far below the axis
    const parts = rowsOf(point.buckets ?? {}, scale);
    const right = width * scale.across(point.at);
    const left = width * scale.across(point.at - point.seconds);
    for (const [row, part] of parts.entries()) {
      if (!part) continue;
      context.globalAlpha = 0.12 + 0.6 * Math.sqrt(part);
      context.fillRect(Math.floor(left), height * (1 - (row + 1) / ROWS), Math.max(1, Math.ceil(right) - Math.floor(left)), height / ROWS);
    }
  }
}

/** The share of the histogram in each row of the picture. */
function rowsOf(buckets, scale) {
  const rows = Array(ROWS).fill(0);
  let total = 0;
  for (const [bucket, count] of Object.entries(buckets)) {
    if (Number(bucket) <= UNMEASURED) continue;
    const row = Math.floor(ROWS * scale.up(GROWTH ** Number(bucket)));
    rows[Math.max(0, Math.min(ROWS - 1, row))] += count;
    total += count;
  }
  return rows.map((count) => count / Math.max(1, total));
}

/** The seconds that a `part` of the values in a histogram do not exceed, or 0 if it is empty. */
export function quantileOf(buckets, part) {
  const counts = Object.entries(buckets).map(([bucket, count]) => [Number(bucket), count]).sort(([a], [b]) => a - b);
  let left = part * counts.reduce((sum, [, count]) => sum + count, 0);
  const [bucket = UNMEASURED] = counts.find(([, count]) => (left -= count) <= 0) ?? [];
  return bucket <= UNMEASURED ? 0 : GROWTH ** bucket * 2 * GROWTH / (1 + GROWTH);
}
