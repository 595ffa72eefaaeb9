// What the chosen step makes of the samples, and what a sink holds on the cluster.

import { isOpen } from "./canvas.js";
import { unquoted } from "./controls.js";
import { h } from "./dom.js";
import { SHOWN_ROWS } from "./draft.js";
import { count, number, rounded } from "./format.js";
import { Held, WRITER } from "./panels/held.js";
import { previewMistake } from "./mistakes.js";
import { allDigits, Results } from "./panels/results.js";
import { problem } from "./words.js";

const LIVE = "Live results";
const EARLIER_ROWS = "This table already had rows when the flow started. They stay unless a new row has the same key. To remove them, deploy from the beginning and empty the table first.";
const REPEATED_ROWS = "The flow was restarted from the beginning. If this sink wrote to the same destination before, the earlier rows are still there and are counted twice.";
const CHARTED_ROWS = 5000;
const AGGREGATE_CALL = /\b(?:count|sum|avg|min|max|median)\s*\((?:[^()]|\([^()]*\))*\)\s+AS\s+(\w+|"[^"]+")/gi;
const SECONDS = { second: 1, minute: 60, hour: 3600, day: 86_400 };

export class Rows {
  constructor(page) {
    Object.assign(this, { page, tab: null, pasting: "", held: new Map(), charts: new Map() });
  }

  showLive() {
    this.tab = LIVE;
  }

  view() {
    const { page } = this;
    const { step, draft } = page;
    if (!step) return h("section", { key: "rows", class: "rows" }, h("p", { class: "none" }, "Select a step to preview its rows."));
    const preview = draft.previews.get(step.name);
    const sink = sinkOf(step, page.deploy.now);
    const tabs = {
      rows: preview && !preview.error && !preview.waits_for ? `Preview: ${count(preview.count, "row")}` : "Preview",
      bad: preview?.bad.length && `${number(preview.bad.length)} bad`, late: preview?.late.length && `${number(preview.late.length)} late`,
      [LIVE]: sink && LIVE,
    };
    const tab = [this.tab ?? (!draft.isChanged && !preview?.error && LIVE), "rows"].find((name) => tabs[name]);
    const isPasted = Object.hasOwn(draft.samples, step.name);
    const button = (text, onclick, more) => h("button", { type: "button", onclick: () => { onclick(); page.draw(); }, ...more }, text);
    return h("section", { key: "rows", class: "rows", "aria-label": `Rows of ${step.name}` },
      h("header", { class: "title" }, h("h3", null, step.name),
        h("div", { class: "spans" }, Object.entries(tabs).filter(([, text]) => text).map(([name, text]) => button(text, () => { this.tab = name; }, { key: name, class: name, "aria-pressed": String(name === tab) }))),
        tab !== LIVE && [h("small", { role: "status" }, draft.previewing ? "running …" : isPasted ? "from pasted rows" : "from the first 1,000 rows of each source"),
          h("div", { class: "actions" }, step.kind === "source" && button("Paste rows", () => { this.pasting = this.pasting === step.name ? "" : step.name; page.focus(".paste textarea"); }),
            button("Resample", () => draft.preview(false), { title: "Read new samples from the sources" }))]),
      h("div", { key: `${step.name} ${tab}`, class: "body", tabindex: 0 }, tab === LIVE ? this.live(sink) : !preview ? null : tab === "rows" ? this.previewed(step, preview) : setAside(preview[tab])));
  }

  live(sink) {
    const { deploy, draw, draft, running, step } = this.page;
    const key = JSON.stringify(sink);
    if (!this.held.has(key)) this.held.set(key, new Held(deploy.path, sink, draw));
    const hadRows = deploy.errors.some(({ component, code }) => component === sink.component && code === "table_had_rows");
    const held = this.held.get(key);
    const mayRepeat = running.found?.has_started_over && held.found?.is_read_back && !running.step(step.name)?.key.length && step.values["option.owns_table"] !== "true";
    return [(hadRows || mayRepeat) && h("p", { key: "earlier", class: "finding degraded" }, hadRows ? EARLIER_ROWS : REPEATED_ROWS), held.view(deploy.now, running.found?.steps, running.found?.differences.length ? 0 : windowOf(step, draft), rolesOf(step, draft))];
  }

  /** The table of a preview, or a chart, which needs more of its rows. */
  shown(step, preview) {
    const { draft, draw } = this.page;
    if (!this.charts.has(step.name)) this.charts.set(step.name, new Results(draw, true));
    const results = this.charts.get(step.name);
    if (results.preview !== preview) results.show(preview.rows.map((row) => Object.fromEntries(row.map((cell, index) => [preview.columns[index], cell]))).reverse(), { windowS: windowOf(step, draft), roles: rolesOf(step, draft) });
    results.preview = preview;
    const isChart = (results.chosen.shape ?? "Table") !== "Table";
    const isCut = preview.count > (isChart ? preview.rows.length : SHOWN_ROWS);
    draft.rowsMax = isChart ? CHARTED_ROWS : SHOWN_ROWS;
    if (isCut && isChart && preview.rows.length <= SHOWN_ROWS && !draft.previewing) draft.preview();
    const { view, isRounded } = table(preview, draft.previews.get(step.inputs[0])?.columns ?? preview.columns, !!this.isExact);
    const extent = [isRounded && !isChart && allDigits(this, draw),
      isCut && h("span", { class: isChart && "sampled" }, `First ${number(isChart ? preview.rows.length : SHOWN_ROWS)} of ${count(preview.count, "row")}`)];
    return h("div", { key: "previewed", class: "previewed" }, results.view(extent, view) ?? view);
  }

  previewed(step, preview) {
    const { page } = this;
    const isPasting = this.pasting === step.name || preview.error?.reason === "needs_pasted_rows";
    if (preview.waits_for) return h("p", { class: "none" }, "This step has no rows until the error in ", h("button", { type: "button", onclick: () => page.choose(preview.waits_for) }, preview.waits_for), " is fixed.");
    return [preview.error && h("div", { class: isOpen(preview) && "open" }, page.text.mistake(previewMistake(page.draft, step.name)), this.asLog(step)), preview.note && h("p", { class: "finding degraded" }, preview.note), isPasting && this.paste(step),
      preview.columns.length > 0 && this.shown(step, preview), !preview.error && !preview.count && h("p", { class: "none" }, "No sample rows reach this step.")];
  }

  /** The way out for a sink that cannot hold a result that changes. */
  asLog(step) {
    const edit = logEdit(step, this.page.draft);
    return edit && h("p", null, h("button", { type: "button", onclick: () => this.page.edit(edit) }, "Write a changelog"));
  }

  paste({ name, connector }) {
    const { draft, inspector } = this.page;
    const use = (event) => {
      event.preventDefault();
      try {
        const rows = rowsIn(new FormData(event.target).get("rows"));
        draft.samples = Object.fromEntries([...Object.entries(draft.samples).filter(([other]) => other !== name), ...(rows.length ? [[name, rows]] : [])]);
        Object.assign(this, { pasting: "", failed: null });
        draft.preview();
        if (connector !== "file") this.page.attempt(() => inspector.listColumns(name));
      } catch (error) {
        this.failed = { message: `These rows are not JSON: ${error.message}`, fix: "Enter one object per line." };
      }
      this.page.draw();
    };
    const used = Object.hasOwn(draft.samples, name) ? draft.samples[name].map((row) => JSON.stringify(row)).join("\n") : "";
    const keep = (event) => draft.inputs.pasted.set(name, event.target.value);
    return h("form", { key: "paste", class: "paste", onsubmit: use }, this.failed && problem(this.failed),
      h("textarea", { name: "rows", class: "code", rows: 4, value: draft.inputs.pasted.get(name) ?? used, oninput: keep, spellcheck: "false", "aria-label": "Rows as JSON", placeholder: 'One JSON object per line, such as\n{"item": "tea", "cents": 450, "placed": "2025-06-02T09:00:00Z"}' }),
      h("button", { class: "sure" }, "Use these rows"), h("small", null, " They are only used for the preview and are not saved."));
  }
}

/** The edit that lets a sink write a log, if its preview says that it needs one. */
export function logEdit({ name, kind, values }, draft) {
  const { error, columns } = draft.previews.get(name) ?? {};
  return kind === "sink" && !("definition" in values) && error?.reason === "append_only_sink" &&
    { do: "fill", step: name, values: { "option.op_field": columns.includes("op") ? "change" : "op" } };
}

/** The seconds between the windows of a step, or 0. Its rows do not show that if no two of their windows are neighbours. */
function windowOf(step, draft) {
  for (let left = draft.steps.length; left && step && step.kind !== "sql"; left -= 1, step = draft.step(step.inputs[0])) {
    if (step.kind !== "window") continue;
    const [amount, unit = ""] = ({ tumbling: step.values.size, hopping: step.values.step }[step.values.window] ?? "").split(" ");
    return amount * SECONDS[unit.replace(/s$/, "")] || 0;
  }
  return 0;
}

/** Which columns of a step are keys and which are aggregates, as pairs. The nearest step upstream that mentions a column decides. */
function rolesOf(step, draft) {
  const roles = new Map();
  const note = (role, columns) => columns.filter(Boolean).map(unquoted).forEach((column) => roles.has(column) || roles.set(column, role));
  const upstream = new Set([step]);
  for (const { values, inputs } of upstream) {
    const joinedOn = (values.keys ?? []).flatMap(({ left, right }) => [left, right]);
    note("key", [values.key, values.by, values.per, joinedOn].flat());
    note("aggregate", (values.results ?? []).map(({ name }) => name));
    note("aggregate", [...(values.query ?? "").matchAll(AGGREGATE_CALL)].map(([, name]) => name));
    for (const input of inputs) if (draft.step(input)) upstream.add(draft.step(input));
  }
  return [...roles];
}

/** What to ask for the rows of a step, if it is a sink of the running flow. */
function sinkOf({ kind, component }, now) {
  const runs = (name) => !!now && kind !== "source" && Object.hasOwn(now.components, name);
  if (runs(component)) return { component };
  const source = [`${component}-merge`, `${component}-rows`].find(runs);
  return source && runs(WRITER) && { component: WRITER, source };
}

/** An integer that a JavaScript number would round keeps its digits. */
function exactly(key, value, context) {
  if (!Number.isInteger(value) || Number.isSafeInteger(value)) return value;
  if (!JSON.rawJSON) throw new Error(`this browser would round ${key}. Write it in quotes`);
  return JSON.rawJSON(context.source);
}

function rowsIn(text) {
  try {
    return [JSON.parse(text, exactly)].flat();
  } catch {
    return text.split("\n").filter((line) => line.trim()).map((line) => JSON.parse(line, exactly));
  }
}

const tables = new WeakMap(); // so that a page that is drawn twice a second does not make these anew

/** The columns that a step adds to those from `before` stand out. They come last, so the table begins scrolled to them. */
function table(preview, before, isExact) {
  const isNew = (name) => !before.includes(name);
  const reveal = (element) => isNew(preview.columns.at(-1)) && !isNew(preview.columns[0]) && element.closest(".body").scrollTo({ left: element.offsetWidth });
  const side = preview.types.map((type) => /^(U?\w*INT(EGER)?|DOUBLE|FLOAT|DECIMAL\(.*\))$/.test(type) && "number");
  if (tables.get(preview)?.isExact !== isExact) {
    const rows = preview.rows.slice(0, SHOWN_ROWS);
    const short = (cell, index) => (cell && /^(DOUBLE|FLOAT)$/.test(preview.types[index]) ? rounded(cell) : cell);
    const isRounded = rows.some((row) => row.some((cell, index) => short(cell, index) !== cell));
    tables.set(preview, { isExact, isRounded, view: h("table", { key: `table of ${preview.columns.length}`, ref: reveal },
      h("thead", null, h("tr", null, preview.columns.map((name, index) => h("th", { scope: "col", class: `${side[index] || ""} ${isNew(name) ? "new" : ""}`, title: preview.types[index] }, name, h("small", null, preview.types[index].replace(/\(.*\)/, "").toLowerCase()))))),
      h("tbody", null, rows.map((row) => h("tr", null, row.map((cell, index) =>
        h("td", { class: cell === null ? `nothing ${side[index] || ""}` : side[index], "data-name": preview.columns[index], title: (cell?.length > 40 || short(cell, index) !== cell) && cell }, (isExact ? cell : short(cell, index)) ?? "NULL")))))) });
  }
  return tables.get(preview);
}

function setAside(rows) {
  return h("ul", { class: "letters" }, rows.slice(0, 100).map(({ row, reason }) => h("li", null, h("strong", null, reason), h("p", null, h("code", null, typeof row === "string" ? row : JSON.stringify(row))))));
}
