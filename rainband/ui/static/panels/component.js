// The details of one component, below the graph.

import { chart } from "./charts.js";
import { h } from "../dom.js";
import { errorList } from "./errors.js";
import { bytes, count, latency, number, rate, share } from "../format.js";
import { servedFunctions } from "./functions.js";
import { Held, WRITER } from "./held.js";
import { factsOfState } from "./state.js";
import { ackTerms, bar, delayStart, labelOf, latencyTitle, table } from "../words.js";

const SHOWN = 50;

export function component(page, now) {
  const name = page.part;
  const one = now.components[name];
  const spout = one.kind === "spout";
  const period = { ...page.period(), points: page.points().filter((point) => point.components[name]) };
  const earlierErrors = page.earlierErrors.filter((event) => event.error.component === name);
  const of = (field) => (point) => point.components[name][field];
  return h("section", { class: "component", "aria-label": `Component ${name}` },
    h("header", { key: name, class: "title", ref: (header) => header.scrollIntoView({ block: "nearest" }) }, h("h2", null, labelOf(now.labels, name)), h("span", { class: "facts" }, Object.hasOwn(now.labels, name) && `component ${name}, `, factsOf(one, page.plan?.components[name], delayStart(page.plan, name, now.labels))),
      page.spans(), h("a", { class: "button", href: `#/logs/${encodeURIComponent(page.name)}/${encodeURIComponent(name)}` }, "Logs"), h("a", { class: "button", href: page.link("") }, "Close")),
    page.actions.allowed && page.plan?.components[name]?.is_sink && held(page, name, now), siblings(page, now), factsOfState(one, now, page.link),
    page.actions.allowed && page.plan?.components[name]?.key_parts && page.lookup.view(name, page.plan.components[name].key_parts),
    h("div", { class: "charts" },
      chart({ title: spout ? "Rows emitted" : "Tuples executed", ...period, unit: rate, lines: [{ name: "", kind: "first", of: of(spout ? "emitted" : "executed") }] }),
      chart({ title: spout ? latencyTitle(now) : "Execute latency", ...period, unit: latency, log: true, lines: [
        { name: "p50", kind: "first", of: of("p50_s") }, { name: "p99", kind: "second", of: of("p99_s") }] }),
      chart({ title: "Task utilization", ...period, unit: share, lines: [{ name: "busy", kind: "first", of: of("busy") }, { name: "blocked", kind: "waits", of: of("blocked") }] })),
    servedFunctions(now, page.plan, [name], page.link), streams(now, page), tasksOf(now, name, spout), own(one),
    page.profile.view(name), errorList(page.errors.filter((error) => error.component === name), earlierErrors, now.labels, "h3"), page.actions.allowed && page.tap.view(name));
}

/** A step of SQL may run as several components, of which the graph leads to one. */
function siblings({ plan, part, link }, now) {
  const others = [...new Set(plan?.steps.filter((step) => step.components.includes(part)).flatMap((step) => step.components))].filter((name) => name !== part);
  return others.length > 0 && h("p", { key: "siblings", class: "facts kept" }, "Related components: ", others.map((name, index) => [index > 0 && "; ", h("a", { href: link(name) }, labelOf(now.labels, name))]));
}

function held(page, component, now) {
  const sources = component === WRITER ? page.plan.edges.filter((edge) => edge.target === WRITER && edge.stream === "default").map((edge) => edge.source) : [""];
  if (page.held?.[0]?.wanted.component !== component) page.held = sources.map((source) => new Held(page.stream.path, { component, source }, page.draw));
  return page.held.map((one, index) => h("section", { key: `held ${index}`, class: "tap" },
    h("h3", null, "Results", one.wanted.source && ` in ${one.wanted.source.replace(/-(rows|merge)$/, "")}`), one.view(now, page.plan.steps)));
}

function factsOf(one, planned, start) {
  if (!planned) return `${one.kind}, ${count(one.tasks, "task")}`;
  const { executors, type_name: type, stateful, guarantee, resources } = planned;
  const asked = Object.entries(resources).map(([name, amount]) => `${name}=${amount}`).join(" ");
  return [one.kind, `${count(one.tasks, "task")} on ${count(executors, "executor")}`, asked && `each reserves ${asked}`, stateful && "stateful", guarantee, ...deliveryOf(one, start), type].filter(Boolean).join(", ");
}

function deliveryOf({ delivery, delay }, start) {
  if (!delivery) return [];
  return [`writes ${delivery.replaceAll("-", " ")}`, delay.count > 0 && `delay p50 ${latency(delay.p50_s)} and p99 ${latency(delay.p99_s)} from ${start}`];
}

function streams(now, { part: name, link }) {
  const rows = now.edges.filter((edge) => edge.target === name || edge.source === name).map((edge) => {
    const comes = edge.target === name;
    const other = comes ? edge.source : edge.target;
    const stream = edge.stream === "default" ? "" : ` (${edge.stream})`;
    const key = `${edge.source} ${edge.stream} ${edge.target}`;
    return { key, cells: [h("span", null, comes ? "from " : "to ", h("a", { href: link(other) }, labelOf(now.labels, other)), stream), edge.grouping ?? "",
      rate(edge.tuples_per_s), number(edge.tuples), latency(edge.queued.p50_s), latency(edge.queued.p99_s), bar(edge.blocked, "blocked")] };
  });
  return table("Inputs and outputs", ["Stream", "Grouping", ">Rate", ">Total", ">Queue p50", ">Queue p99", "Backpressure"], rows);
}

function tasksOf(now, name, spout) {
  const tasks = now.tasks.filter((task) => task.component === name);
  const flow = (task) => (spout ? task.emitted_per_s : task.executed_per_s);
  const keeps = tasks.some((task) => task.state);
  const total = tasks.reduce((sum, task) => sum + flow(task), 0);
  // Sort by load only if not all tasks can be shown, because rows that change places are hard to read.
  const shown = tasks.length <= SHOWN ? tasks : tasks.toSorted((a, b) => b.busy - a.busy).slice(0, SHOWN);
  const rows = shown.map((task) => {
    const [key, part] = Object.entries(task.hot_keys)[0] ?? [];
    return { key: task.task, kind: now.diagnosis.component === name && now.diagnosis.task === task.task ? "blamed" : "", cells: [
      `task ${task.task}`, task.port ? `${task.host}:${task.port}` : "unassigned", rate(flow(task)), spout ? "–" : number(task.executed), number(task.emitted), bar(total ? flow(task) / total : 0, "part"), bar(task.busy, "busy"),
      bar(task.blocked, "blocked"), number(spout ? task.pending : task.queued), latency(task.latency.p99_s),
      ...(keeps ? [number(task.state?.keys ?? 0), bytes(task.state?.bytes ?? 0)] : []), key === undefined ? "" : h("span", null, h("code", null, key), ` ${share(part)}`)] };
  });
  const caption = tasks.length > SHOWN ? `The ${SHOWN} busiest of ${number(tasks.length)} tasks` : "Tasks";
  return table(caption, ["Task", "Worker", ">Rate", ">Executed", ">Emitted", "Share", "Busy", "Blocked", spout ? `>${ackTerms(now).pending.replace(/^./, (letter) => letter.toUpperCase())}` : ">Queued", ">p99", ...(keeps ? [">Keys", ">State"] : []), "Hottest key"], rows);
}

/** The component's own metrics. */
function own(one) {
  const gauges = Object.entries(one.gauges).map(([name, by]) => [name, "gauge", Object.values(by).map((value) => number(value)).slice(0, 8).join(", ")]);
  const counters = Object.entries(one.counters).map(([name, value]) => [name, "counter", /^\d+$/.test(value) ? BigInt(String(value)).toLocaleString("en-US") : number(value)]);
  const histograms = Object.entries(one.histograms).map(([name, found]) => [name, "histogram", `${number(found.count)} values, p50 ${found.p50.toPrecision(3)}, p99 ${found.p99.toPrecision(3)}`]);
  const rows = [...counters, ...gauges, ...histograms].map((cells) => ({ key: cells.join(" ").slice(0, 60), cells }));
  return table("Custom metrics", ["Name", "Kind", "Value"], rows);
}
