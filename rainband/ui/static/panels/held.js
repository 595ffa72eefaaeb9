// What a sink holds. A worker reads it from the destination, so it does not depend on when the page was opened.

import { h } from "../dom.js";
import { count } from "../format.js";
import { lettersOf } from "./health.js";
import { tell } from "../live.js";
import { Results } from "./results.js";
import { problem } from "../words.js";

export const WRITER = "transactions-writer"; // the one sink of all tables, with consistency = 'transaction'
const CHANGED_MS = 1000;
const UNCHANGED_MS = 15_000; // others may change the destination, and files may be published later
const PAUSE = 5; // times as long as the last read took, so that an open page is no load for a database

/** The rows that no later one has replaced or deleted, the oldest first. `key` and `delete_if` are those of the sink's step. */
export function standing({ rows, is_read_back: isReadBack }, { key, delete_if: marks }) {
  const names = Object.keys(marks);
  if (key.length ? isReadBack : !names.length) return rows.toReversed();
  const deletes = (row) => names.length > 0 && names.every((name) => row[name] === marks[name]);
  const found = new Map();
  // A log may be read back in any order. In a part of one, a deletion may be of a row from before that part.
  for (const row of isReadBack ? rows.toSorted((a, b) => deletes(a) - deletes(b)) : rows.toReversed()) {
    const id = JSON.stringify((key.length ? key : Object.keys(row).filter((name) => !names.includes(name))).map((name) => row[name]));
    if (key.length || !found.has(id)) found.set(id, []);
    if (deletes(row)) found.get(id).pop();
    else found.get(id).push(row);
  }
  return [...found.values()].flat();
}

export class Held {
  /** `wanted` has the `component` of a sink of the topology at `path`. */
  constructor(path, wanted, draw) {
    Object.assign(this, { path, wanted, draw, results: new Results(draw, true, `chart of ${path} ${wanted.source || wanted.component}`), readAt: -Infinity, tookMs: 0 });
  }

  /** Reads again if the statistics `now` say that the sink has done something since. */
  async refresh(now) {
    const { executed, queued } = now.components[this.wanted.component];
    const stamp = `${now.topology_id} ${executed} ${queued} ${now.drained}`;
    const isCurrent = stamp === this.stamp && !this.failed && !this.found?.problem;
    const began = performance.now();
    // A read that has waited for workers says nothing about the load on the destination, and must not delay the results of a new version.
    const workers = `${now.topology_id} ${now.workers_running}`;
    if (workers !== this.workers) this.tookMs = 0;
    if (this.busy || began - this.readAt < Math.max(isCurrent ? UNCHANGED_MS : CHANGED_MS, Math.min(60_000, PAUSE * this.tookMs))) return;
    this.busy = true;
    try {
      const found = await tell(`${this.path}/rows`, this.wanted);
      if (JSON.stringify(found) !== JSON.stringify(this.found)) this.shownWith = null;
      Object.assign(this, { found, failed: null });
    } catch (error) {
      this.failed = error;
    }
    Object.assign(this, { busy: false, stamp, workers, readAt: performance.now(), tookMs: performance.now() - began });
    this.draw();
  }

  /** `steps` are those of a topology of SQL. `windowS` is the distance between its windows, if that is known. For `roles`, see `Results.show`. */
  view(now, steps = [], windowS = 0, roles = []) {
    this.refresh(now);
    const { found, failed } = this;
    if (!found) return failed ? problem(failed) : h("p", { class: "none" }, "Loading results …");
    const { rows, has_more: hasMore, is_read_back: isReadBack, read_on: host } = found;
    const step = steps.find((one) => one.delete_if && one.components.includes(this.wanted.source || this.wanted.component));
    const shownWith = JSON.stringify([step, windowS, roles]);
    const keys = (step?.key ?? []).map((column) => [column, "key"]);
    const changes = step && step.key.length + Object.keys(step.delete_if).length > 0;
    if (shownWith !== this.shownWith) this.results.show(rows, { isLog: !isReadBack && !changes, sorts: isReadBack, standing: step && standing(found, step), windowS, roles: [...roles, ...keys] });
    this.shownWith = shownWith;
    const extent = !isReadBack ? h("span", { class: "sampled", role: "status" }, `Last ${count(rows.length, "row")} written`) :
      hasMore ? h("span", { class: "sampled", role: "status" }, `Showing only ${count(rows.length, "row")}`) : h("span", { role: "status" }, `${count(rows.length, "row")} in total`);
    const note = (text) => h("p", { class: "facts" }, text);
    const last = "latest rows written since the last deploy, rollback or restart.";
    return h("div", { key: "held", class: "held" }, failed && problem(failed, "The rows below may be out of date."),
      found.problem ? h("p", { class: "finding degraded" }, `The destination cannot be read right now: ${found.problem}. These are only the ${last}`) :
        !isReadBack && note(`This kind of destination cannot be read back. These are the ${last}`),
      host && note(`Read on ${host}. If the sink writes to a local disk, rows on other hosts are not shown.`),
      now.dead_letters > 0 && note([`This job has dead-lettered ${count(now.dead_letters, "row")} so far, so results may be missing. `, h("a", { href: lettersOf(now.name) }, "See why")]),
      this.results.view(extent) ?? h("p", { class: "none" }, isReadBack ? `No rows have been written${now.drained ? "" : " yet"}.` : "No rows have been written since then."));
  }
}
