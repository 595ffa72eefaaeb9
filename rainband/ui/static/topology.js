// One topology: its health and its limit, its graph, the results of its rows, and its history.

import { Actions, keepsState } from "./panels/actions.js";
import { chart } from "./panels/charts.js";
import { component } from "./panels/component.js";
import { errorList, isRecent } from "./panels/errors.js";
import { h } from "./dom.js";
import { pollMarks } from "./events.js";
import { originOf } from "./extension.js";
import { byName, bytes, count, duration, latency, number, rate, share } from "./format.js";
import { servedFunctions } from "./panels/functions.js";
import { graph } from "./graph/graph.js";
import { lettersOf, sentences, verdictOf } from "./panels/health.js";
import { findKilled, isNotFound, killedNote, killedStatus } from "./killed.js";
import { ask, poll, queuedIn, Stream } from "./live.js";
import { Lookup } from "./panels/lookup.js";
import { Profile } from "./panels/profile.js";
import { checkpoints, timeAndState } from "./panels/state.js";
import { asSteps, SHARED, without, withPlannedEdges, withTables } from "./graph/steps.js";
import { Tap } from "./panels/tap.js";
import { Trace } from "./panels/trace.js";
import { ackTerms, bar, delayStart, labelOf, latencyTitle, linkOf, ofAllVersions, problem, staleIf, status, table, tabs, verdict } from "./words.js";
import { Zoom } from "./graph/zoom.js";

const LIVE_S = 600;
const SPANS = [["5 min", 300], ["1 hour", 3600], ["1 day", 86_400]];
const LEGEND = [["line", "Width: tuples per second"], ["line waits", "Backpressure"], ["arc", "Busy (busiest task)"], ["arc waits", "Blocked by backpressure"], ["tasks", "Load per task"]];

export class TopologyPage {
  constructor({ name, part }, draw) {
    this.name = name;
    this.part = part;
    this.draw = draw;
    this.width = 0;
    this.span = 300;
    this.past = [];
    this.stream = new Stream(name, () => this.hear());
    this.room = new ResizeObserver((entries) => {
      const width = Math.floor(entries.at(-1).contentRect.width);
      if (width > 0 && width !== this.width) { this.width = width; draw(); }
    });
    this.title = name;
    this.zoom = new Zoom(draw);
    this.actions = new Actions(name, draw, () => this.readPlan());
    this.tap = new Tap(this.stream.path, draw);
    this.lookup = new Lookup(this.stream.path, draw);
    this.profile = new Profile(this.stream.path, draw);
    this.trace = new Trace(this.stream.path, draw);
    this.errors = [];
    this.earlierErrors = [];
    this.marks = [];
    this.checkpoints = [];
    this.plan = null;
    this.shown = "Steps";
    originOf(name).then((origin) => { this.origin = origin; draw(); }, () => {});
    // While errors come, their counts must keep up with the badges in the graph.
    const pause = () => (this.errors.some((error) => isRecent(error, 10)) ? 0.5 : 3);
    this.stops = [poll(`${this.stream.path}/errors`, pause, (found) => { this.errors = found.errors; this.earlierErrors = found.earlier; draw(); }, () => {}),
      pollMarks(this.stream.path, (marks) => { this.marks = marks; draw(); })];
  }

  /** Draws a message of the stream. If the topology is gone, it first finds out whether that was a kill. */
  async hear() {
    if (isNotFound(this.stream.problem)) this.killed = await findKilled(this.name);
    else this.killed = undefined;
    this.draw();
  }

  /** Asks for the graph again after a deploy or a rebalance, which may change it while the page is open. */
  follow({ topology_id: id, status: phase }) {
    if (this.followed === `${id} ${phase}`) return;
    this.followed = `${id} ${phase}`;
    this.readPlan();
  }

  async readPlan() {
    const { followed } = this;
    const plan = await ask(`${this.stream.path}/graph`).catch(() => this.plan);
    if (followed !== this.followed) return;
    Object.assign(this, { plan, isPlanKnown: true });
    if (keepsState(plan) && !this.stopCheckpoints) this.stopCheckpoints = poll(`${this.stream.path}/checkpoints`, 2, (found) => { this.checkpoints = found.checkpoints; this.draw(); }, () => {});
    this.draw();
  }

  close() {
    this.followed = null;
    this.stream.close();
    for (const stop of this.stops) stop();
    this.stopCheckpoints?.();
    this.tap.close();
    clearInterval(this.recall);
    this.room.disconnect();
  }

  /** The link to the details of a component, which are shown below the graph. */
  link = (part) => linkOf(this.name, part);

  view() {
    const { now: reported, problem: failed } = this.stream;
    if (isNotFound(failed) && (reported || this.killed !== null)) return this.ended();
    if (!reported) return failed ? problem(failed) : h("p", { class: "none" }, `Loading ${this.name} …`);
    this.follow(reported);
    const now = withPlannedEdges(reported, this.plan);
    return h("article", { class: staleIf(failed) }, failed && problem(failed), this.head(now), this.actions.note(), sentences(now),
      errorList(this.errors, this.earlierErrors, now.labels, "h2"), this.picture(now), ledger(now),
      // Below the graph, because opening the details of a component scrolls to them.
      this.width > 0 && (this.part && now.components[this.part] ? component(this, now) : this.whole(now)));
  }

  /** The page of a topology that no longer runs. `killed` is null if Nimbus keeps nothing, and undefined until that is known. */
  ended() {
    const { name, killed } = this;
    return h("article", { key: "ended" }, h("header", { class: "title" }, h("h1", { tabindex: -1 }, name), killed !== undefined && killedStatus(), tabs(name, "topology")),
      killed && killedNote(killed), killed === null && h("p", { class: "advice", role: "status" }, "It has been removed, and Nimbus keeps nothing of it."));
  }

  /** A topology of SQL is drawn as its tables and views, and a stream without its helpers, unless the user asks for all components. */
  picture(now) {
    const steps = this.shown === "Steps" && this.plan?.steps.length > 0 && this.plan.steps;
    const helpers = Object.keys(now.components).filter((name) => this.plan?.components[name]?.is_helper);
    const needsAttention = (name) => now.components[name].errors > 0 || verdictOf(now, name) || [this.part, now.diagnosis.component].includes(name);
    const grouped = without(now, this.shown === "Steps" ? helpers.filter((name) => !needsAttention(name)) : []);
    const erring = this.errors.filter((error) => isRecent(error)).map((error) => error.component);
    const among = (components) => (steps ? steps.filter((step) => step.components.some((name) => components.includes(name))).map((step) => step.name) : components);
    const partOf = (step) => step.components.find((name) => erring.includes(name) || verdictOf(now, name)) ?? (step.counted_at || step.components[0]);
    const link = (name) => {
      const part = steps ? partOf(steps.find((step) => step.name === name)) : name;
      return this.link(part === this.part ? "" : part);
    };
    const choice = (name) => h("button", { type: "button", "aria-pressed": String(this.shown === name), onclick: () => { this.shown = name; this.draw(); } }, name);
    return h("section", { key: "picture", class: "picture", "aria-label": "Topology graph", ref: (element) => this.room.observe(element) },
      h("header", { key: "head", class: "title" }, this.origin && h("a", { class: "button", href: this.origin.href }, this.origin.text),
        (this.plan?.steps.length > 0 || helpers.length > 0) && h("div", { key: "shown", class: "spans", role: "group", "aria-label": "Shown as" }, ["Steps", "Components"].map(choice)),
        this.zoom.controls()),
      this.zoom.frame(
        this.width > 0 && this.isPlanKnown && graph(steps ? asSteps(grouped, steps) : withTables(grouped, this.plan?.steps ?? []), this.width, among([this.part]), link, new Set(among(erring)), this.zoom)),
      h("ul", { class: "legend" }, LEGEND.filter(([kind]) => !steps || kind.startsWith("arc")).map(([kind, text]) => h("li", null, h("i", { class: kind }), text)),
        steps && steps.some((step) => step.shared_with.length) && h("li", null, SHARED)));
  }

  /** The points in the charts. They are from the live stream, or for more than ten minutes from the history in Nimbus. */
  points() {
    return this.span > LIVE_S ? this.past : this.stream.points;
  }

  /** What all charts of the page have in common. */
  period() {
    return { points: this.points(), seconds: this.span, marks: this.marks };
  }

  spans() {
    const button = ([name, seconds]) => h("button", { type: "button", "aria-pressed": String(this.span === seconds), onclick: () => this.show(seconds) }, name);
    return h("div", { class: "spans", role: "group", "aria-label": "Time range" }, SPANS.map(button));
  }

  show(seconds) {
    this.span = seconds;
    this.draw();
    clearInterval(this.recall);
    const look = () => this.stream.past(seconds).then((points) => { this.past = points; this.draw(); }, () => {});
    if (seconds <= LIVE_S) return;
    look();
    this.recall = setInterval(look, 10_000);
  }

  head(now) {
    const workers = `${now.workers_running} of ${now.workers_wanted} workers`;
    return h("header", { class: "title" }, h("h1", { tabindex: -1 }, now.name), verdict(now.health), status(now),
      h("span", { class: "facts" }, `${workers}, up ${duration(now.uptime_s)}${now.restarts ? `, ${count(now.restarts, "restart")}` : ""}`), tabs(now.name, "topology"),
      this.actions.view(now, this.plan));
  }

  whole(now) {
    const period = this.period();
    return h("div", null,
      h("header", { class: "title" }, h("h2", { class: "minor" }, "Over time"), this.spans()),
      h("section", { class: "charts", "aria-label": "Recent history" },
        chart({ title: now.checkpoints ? "Rows read" : "Throughput", ...period, unit: rate, lines: [
          { name: ackTerms(now).acked, kind: "first", of: (point) => point.acked_per_s }, { name: "emitted", kind: "second", of: (point) => point.emitted_per_s }] }),
        chart({ title: latencyTitle(now), ...period, unit: latency, log: true, heat: true, lines: [
          { name: "p50", kind: "first", of: (point) => point.p50_s }, { name: "p99", kind: "second", of: (point) => point.p99_s }] }),
        chart({ title: "Backlog", ...period, unit: number, log: now.lag !== null, lines: [
          { name: ackTerms(now).pending, kind: "first", of: (point) => point.pending }, { name: "queued", kind: "waits", of: (point) => point.queued },
          ...(now.lag === null ? [] : [{ name: "source lag", kind: "second", of: (point) => point.lag }])] })),
      workerCharts(now, period),
      servedFunctions(now, this.plan, inOrder(now), this.link),
      this.sinks(now), this.components(now), timeAndState(now, inOrder(now), this.link), checkpoints(this.checkpoints, now.checkpoints?.copies), now.probe && probe(now.probe, now.labels), workers(now), this.trace.view(now, this.link));
  }

  sinks(now) {
    const rows = inOrder(now).filter((name) => now.components[name].delivery).map((name) => {
      const { delivery, delay, executed, executed_per_s } = now.components[name];
      return { key: name, cells: [h("a", { href: this.link(name), title: name }, labelOf(now.labels, name)), delivery.replaceAll("-", " "), rate(executed_per_s), number(executed), latency(delay.p50_s), latency(delay.p99_s), delayStart(this.plan, name, now.labels)] };
    });
    return table("Sinks: delay until a result is written", ["Sink", "Delivery", ">Rate in", ">Total in", ">Delay p50", ">Delay p99", "Delay starts"], rows);
  }

  components(now) {
    const rows = inOrder(now).map((name) => {
      const one = now.components[name];
      const spout = one.kind === "spout";
      return { key: name, kind: verdictOf(now, name) ?? (name === now.diagnosis.component ? "blamed" : ""), cells: [
        h("a", { href: this.link(name), title: name }, labelOf(now.labels, name)), number(one.tasks), spout ? "–" : rate(one.executed_per_s), rate(one.emitted_per_s),
        spout ? "–" : number(one.executed), number(one.emitted),
        latency(one.latency.p50_s), latency(one.latency.p99_s), spout ? "–" : number(one.queued), bar(busiest(now, name), "busy"), bar(one.blocked, "blocked"), number(one.errors), number(one.dead_letters), number(one.late)] };
    });
    return table("Components", ["Component", ">Tasks", ">Rate in", ">Rate out", ">Total in", ">Total out", ">p50", ">p99", ">Queued", "Busiest task", "Blocked", ">Errors", ofAllVersions(now, ">Dead letters"), ofAllVersions(now, ">Late")], rows);
  }
}

function workerCharts(now, period) {
  const points = period.points.filter((point) => point.workers);
  const lines = (total, highest, name) => (now.workers_wanted > 1
    ? [{ name: "total", kind: "first", of: (point) => point.workers[total] }, { name, kind: "second", of: (point) => point.workers[highest] }]
    : [{ name: "", kind: "first", of: (point) => point.workers[total] }]);
  return h("section", { class: "charts", "aria-label": "Resources of the workers" },
    chart({ title: "Worker memory", ...period, points, unit: bytes, lines: lines("rss_bytes", "rss_bytes_max", "largest") }),
    chart({ title: "Worker CPU (100% is one core)", ...period, points, unit: share, lines: lines("cpu", "cpu_max", "busiest") }));
}

const busiest = (now, name) => now.tasks.reduce((most, task) => (task.component === name ? Math.max(most, task.busy) : most), 0);

/**
 * The results of all rows. The numbers are exact, so that users can check the sum. Queued tuples stand beside it: with
 * state, a row is acked once a checkpoint has it, although its tuples may still wait for a bolt.
 */
function ledger(now) {
  const entry = (value, name, kind) => h("div", { class: kind }, h("dt", null, name), h("dd", null, value.toLocaleString("en-US")));
  const link = (name, late) => h("a", { href: lettersOf(now.name, late) }, name);
  const kept = (value, name, late) => (value ? entry(value, link(name, late), "bad") : entry(value, name));
  // It is NaN while a component has not reported what it stores.
  const stored = Object.values(now.components).reduce((sum, component) => sum + (component.stored_dead_letters ?? NaN), 0);
  const label = ofAllVersions(now, "dead letters");
  const deadLetters = stored < now.dead_letters
    ? [entry(now.dead_letters, link(label, false)), kept(stored, "still stored", false)]
    : kept(now.dead_letters, label, false);
  return h("div", { class: "ledger" },
    h("dl", { class: "sum" }, entry(now.emitted + now.untracked, "emitted"), entry(now.acked, ackTerms(now).acked), entry(now.pending, ackTerms(now).pending),
      entry(now.failed, "failed"), entry(now.lost, "lost", now.lost ? "bad" : ""), now.untracked > 0 && entry(now.untracked, "untracked")),
    h("dl", null, entry(queuedIn(now), "queued at bolts"), entry(now.replayed, "emitted again"), deadLetters, kept(now.late, ofAllVersions(now, "late"), true),
      now.evicted > 0 && entry(now.evicted, ofAllVersions(now, "moved to files"), "bad")));
}

function probe({ paths }, labels) {
  const rows = paths.map(({ components, latency_s, stuck }) => ({ key: components.join(" "), kind: stuck ? "failing" : "", cells: [
    components.map((name) => labelOf(labels, name)).join(" → "), stuck ? "–" : latency(latency_s), stuck ? `stuck at ${labelOf(labels, stuck.component)} task ${stuck.task}: ${stuck.why}` : "arrived"] }));
  return table("Last probe", ["Path", ">Latency", "Result"], rows);
}

function workers(now) {
  const loads = new Map(now.worker_loads.map((load) => [`${load.host}:${load.port}`, load]));
  const rows = now.workers.map((worker) => {
    const address = `${worker.host}:${worker.port}`;
    const load = loads.get(address) ?? { loop: 0, cpu: 0, starved: 0 };
    return { key: address, cells: [address, String(worker.pid || "–"), worker.state.toLowerCase(), bar(load.loop, "busy"), share(load.cpu), share(load.starved),
      bytes(worker.rss_bytes), number(worker.restarts), duration(worker.uptime_s)] };
  });
  return table("Workers", ["Worker", ">Process", "State", "Loop busy", ">CPU", ">CPU wait", ">Memory", ">Restarts", ">Uptime"], rows, "No workers are running.");
}

/** The components, each after its sources, except on cycles. */
export function inOrder(now) {
  const sources = new Map(Object.keys(now.components).map((name) => [name, new Set()]));
  for (const edge of now.edges) if (edge.source !== edge.target) sources.get(edge.target)?.add(edge.source);
  const found = new Set();
  while (found.size < sources.size) {
    const left = [...sources.keys()].filter((name) => !found.has(name)).sort(byName);
    const ready = left.filter((name) => [...sources.get(name)].every((source) => found.has(source) || !sources.has(source)));
    for (const name of ready.length ? ready : left.slice(0, 1)) found.add(name);
  }
  return [...found];
}
