// Small charts of the last minutes, each with its newest value as text.

import { h } from "./dom.js";
import { clock } from "./format.js";

const WIDTH = 300;
const HEIGHT = 84;
const GROWTH = 1.04; // of the buckets of a histogram, as in rainband/metrics/histogram.py
const UNMEASURED = -529; // the bucket of 0
const ROWS = 18;
const LABEL = 0.25; // of the width, which the label of a deploy may need
const SAME_DEPLOY_S = 1.5; // the history and the live stream both know it, but by different clocks

/**
 * `lines` are [{name, of: point => value, kind}], on a linear scale from zero, or with `log` on a logarithmic one.
 * With `heat`, the histograms of the points are drawn behind them. Darker cells stand for more rows.
 */
export function chart({ title, points, lines, unit, log = false, heat = false, seconds = 300 }) {
  const end = points.at(-1)?.at ?? 0;
  const seen = points.filter((point) => end - point.at <= seconds);
  const span = Math.max(20, end - (seen[0]?.at ?? end));
  const values = seen.flatMap((point) => lines.map((line) => line.of(point) ?? 0)).filter((value) => value > 0);
  const ticks = log ? powerTicks(values) : evenTicks(values);
  const [least, most] = [ticks[0], ticks.at(-1)];
  const deploys = deploysOf(seen, end, span);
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
      deploys.map(({ at, count }) => h("div", { class: "deploy", style: { left: percent(scale.across(at)) }, title: `Deployed at ${clock(at)}` },
        count > 0 && h("small", null, count > 1 ? `${count} deploys` : "deploy")))),
    h("div", { class: "axis" }, now && [1, 0.5, 0].map((part) => h("small", null, clock(end - part * span).slice(0, span > 900 ? 5 : 8)))));
}

const percent = (part) => `${(100 * part).toFixed(1)}%`;

/** The deploys in the last `span` seconds. Those that are close share the label of the newest, which has their `count`. */
function deploysOf(points, end, span) {
  const times = points.map((point) => point.deployed_at).filter((at) => at && at >= end - span).sort((a, b) => b - a);
  const deploys = times.filter((at, index) => !index || times[index - 1] - at > SAME_DEPLOY_S).map((at) => ({ at, count: 0 }));
  let labelled = deploys[0];
  for (const deploy of deploys) {
    if (labelled.at - deploy.at > LABEL * span) labelled = deploy;
    labelled.count += 1;
  }
  return deploys;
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
