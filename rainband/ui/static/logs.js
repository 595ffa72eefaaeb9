// The logs of a topology's workers on all machines, newest last.

import { Actions } from "./panels/actions.js";
import { h } from "./dom.js";
import { byName, dateAndClock, dayAndClock } from "./format.js";
import { ask, poll } from "./live.js";
import { labelOf, problem, staleIf, tabs } from "./words.js";

const LINES = 300;
const PAUSE_MS = 300; // search after the user has stopped typing for this time

export class LogsPage {
  /** The address has the filters, so that a reload or a link shows the same entries. */
  constructor({ name, part, rest: [run, level, grep] }, draw) {
    this.name = name;
    this.title = `${name}: logs`;
    this.draw = draw;
    this.path = `/api/topologies/${encodeURIComponent(name)}`;
    this.wanted = { component: part ?? "", run: run ?? "", level: level ?? "", grep: grep ?? "" };
    this.address = location.hash;
    this.runs = new Set(run ? [run] : []);
    this.found = null;
    this.failed = null;
    this.components = part ? [part] : [];
    ask(this.path).then((now) => { this.components = Object.keys(now.components).sort(); this.labels = now.labels; draw(); }, () => {});
    this.actions = new Actions(name, draw);
    this.look();
  }

  close() {
    this.stop();
    clearTimeout(this.typed);
  }

  look() {
    this.stop?.();
    const query = new URLSearchParams({ lines: LINES, ...Object.fromEntries(Object.entries(this.wanted).filter(([, value]) => value)) });
    const fail = (error) => { this.failed = Object.assign(error, { updatedAt: this.updatedAt }); this.draw(); }; // the entries may be from an earlier search
    this.stop = poll(`${this.path}/logs?${query}`, 2, (found) => this.take(found), fail);
  }

  take(found) {
    for (const run of found.earlier_runs) this.runs.add(run);
    Object.assign(this, { found, failed: null, updatedAt: Date.now() / 1000 });
    this.draw();
  }

  want(field, value) {
    this.wanted[field] = value;
    history.replaceState(null, "", `#/logs/${[this.name, ...Object.values(this.wanted)].map(encodeURIComponent).join("/")}`.replace(/\/+$/, "/"));
    this.address = location.hash;
    clearTimeout(this.typed);
    this.typed = setTimeout(() => this.look(), PAUSE_MS);
  }

  view() {
    return h("article", { class: staleIf(this.failed) }, h("header", { class: "title" }, h("h1", { tabindex: -1 }, this.name), tabs(this.name, "logs")),
      h("div", { class: "seek" },
        h("label", null, "Search ", h("input", { type: "search", value: this.wanted.grep, oninput: (event) => this.want("grep", event.target.value) })),
        this.choice("Component", "component", [["", "all"], ...this.components.map((name) => [name, labelOf(this.labels, name)])]),
        this.choice("Level", "level", [["", "all"], ["INFO", "info and above"], ["WARNING", "warnings and errors"], ["ERROR", "errors"]]),
        this.runs.size > 0 && this.choice("Run", "run", [["", "latest"], ...[...this.runs].sort(byName).toReversed().map((run) => [run, describeRun(run)])]),
        this.actions.logLevel()),
      this.failed && problem(this.failed), this.found && this.lines());
  }

  choice(text, field, options) {
    const option = ([value, name]) => h("option", { key: value, value, selected: this.wanted[field] === value }, name);
    return h("label", { key: field }, `${text} `, h("select", { onchange: (event) => this.want(field, event.target.value) }, options.map(option)));
  }

  lines() {
    const { lines, truncated, silent = [] } = this.found;
    const scope = this.runs.size > 0 && `This covers only ${this.wanted.run ? "one" : "the latest"} run. Choose another one under Run.`;
    if (!lines.length) return h("p", { class: "none" }, "No matching log entries. ", scope);
    return h("div", null, scope && h("p", { class: "facts" }, scope), silent.length > 0 && h("p", { class: "facts" }, `No response yet from ${silent.join(", ")}.`),
      truncated && h("p", { class: "facts" }, `Showing the latest ${lines.length} entries.`),
      h("div", { key: "log", class: "log", role: "log", tabindex: 0, paint: toEnd }, numbered(lines).map((entry) => line(entry, this.labels))));
  }
}

/** The id of a run, with the time of its submit, which is the last part of the id. */
const describeRun = (run) => `${run} (${dayAndClock(Number(run.split("-").at(-1)))})`;

/** The entries, with keys that do not change when others are added after them. */
function numbered(lines) {
  const seen = new Map();
  return lines.map((entry) => {
    const same = `${entry.at} ${entry.host}:${entry.port}`;
    seen.set(same, (seen.get(same) ?? 0) + 1);
    return { ...entry, key: `${same} ${seen.get(same)}` };
  });
}

/** Scrolls to the newest line, unless the user has scrolled back. */
function toEnd(element) {
  const { scrollTop, clientHeight, scrollHeight } = element;
  if (element.end === undefined || scrollTop + clientHeight >= element.end - 4) element.scrollTop = scrollHeight;
  element.end = scrollHeight;
}

function line({ key, at, host, port, component, task, level, text }, labels) {
  const who = component ? `${labelOf(labels, component)}${task ? ` task ${task}` : ""}` : "";
  const [first, ...rest] = text.split("\n");
  return h("div", { key, class: (level || "print").toLowerCase() }, h("time", null, dateAndClock(at)), h("span", { title: `${host}:${port}` }, who || `${host}:${port}`), h("pre", null, h("b", null, level && `${level} `, first), rest.length > 0 && `\n${rest.join("\n")}`));
}
