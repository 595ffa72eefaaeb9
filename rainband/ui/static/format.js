// Formats numbers with their units, by the same rules as `rainband monitor`.

const SPACE = "\u00a0"; // keeps a number and its unit on one line
const WHOLE = new Intl.NumberFormat("en-US"); // toLocaleString() would make one for each number

/** At most six characters: 12,345 or 123 k or 1.23 M. */
export function number(value) {
  if (value < 99_999.5) return WHOLE.format(Math.round(value));
  const [unit, size] = [["k", 1e3], ["M", 1e6], ["G", 1e9], ["T", 1e12]].find(([, size]) => value < 999.5 * size) ?? ["T", 1e12];
  return digits(value / size) + SPACE + unit;
}

/** Three significant digits. */
function digits(value) {
  return value.toFixed(value >= 99.95 ? 0 : value >= 9.995 ? 1 : 2);
}

/** The text of a float without the noise in its last digits: 5807.14 for 5807.139999999998. Any other text stays. */
export function rounded(text) {
  const [, whole, fraction] = /^-?(\d+)\.(\d+)$/.exec(text) ?? [];
  if (!fraction || String(Number(whole + fraction)).length < 15 || String(Number(text)) !== text) return text;
  return String(Number(Number(text).toPrecision(Math.max(12, whole.length + 3))));
}

export const rate = (value) => (value > 0 && value < 9.95 ? value.toFixed(1) : number(value)) + "/s";

/** "900 in, 75 out". A side that is null is left out. */
export function totals(rowsIn, rowsOut) {
  return [[rowsIn, "in"], [rowsOut, "out"]].filter(([rows]) => rows !== null).map(([rows, side]) => `${number(rows)} ${side}`).join(", ");
}

export const share = (part) => Math.round(100 * part) + "%";

/** 29 µs, 4.3 ms, 168 ms, 2.5 s, or – for none. */
export function latency(seconds) {
  if (!(seconds > 0)) return "–";
  const [value, unit] = seconds < 0.0009995 ? [seconds * 1e6, "µs"] : seconds < 0.9995 ? [seconds * 1e3, "ms"] : [seconds, "s"];
  return value.toFixed(value < 9.95 ? 1 : 0) + SPACE + unit;
}

/** 17 s, 4 min, 3 h 20 min, 12 days. */
export function duration(seconds) {
  const minutes = Math.floor(seconds / 60);
  if (seconds < 60) return Math.floor(seconds) + SPACE + "s";
  if (minutes < 60) return minutes + SPACE + "min";
  if (minutes < 24 * 60) return Math.floor(minutes / 60) + SPACE + "h" + (minutes % 60 ? ` ${minutes % 60}${SPACE}min` : "");
  return count(Math.floor(minutes / 1440), "day");
}

export function bytes(value) {
  if (value >= 1e9) return digits(value / 1e9) + SPACE + "GB";
  return value >= 1e6 ? Math.round(value / 1e6) + SPACE + "MB" : Math.ceil(value / 1e3) + SPACE + "kB";
}

export const clock = (unix) => new Date(unix * 1000).toLocaleTimeString("en-GB");

const day = (unix) => new Date(unix * 1000).toLocaleDateString("en-GB", { day: "numeric", month: "short" });

export const dateAndClock = (unix) => `${day(unix)} ${clock(unix)}`;

/** The time, with the date unless it is today. */
export const dayAndClock = (unix) => (day(unix) === day(Date.now() / 1000) ? clock(unix) : dateAndClock(unix));

/** 1 task, 4 tasks. */
export const count = (value, noun) => number(value) + SPACE + noun + (value === 1 ? "" : "s");

/** Compares names, with step-2 before step-10. */
export const byName = new Intl.Collator("en", { numeric: true }).compare;
