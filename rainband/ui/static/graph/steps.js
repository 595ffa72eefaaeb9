// A topology of SQL as its author wrote it: tables and views, with the numbers of the components that run them.

import { rate, totals } from "../format.js";
import { isFinished } from "../words.js";

export const SHARED = "* These steps are fused into one operator, so the counts are for the whole group.";
const WITHOUT_RATE = {
  static: { text: "read once", title: "Loaded once by each task that joins it" },
  lookup: { text: "looked up", title: "Queried for the keys of each batch" },
};

/** The rate of a step as `text`, its rows so far as `totals`, and what they count as `title`. Null while the statistics are of another version. */
export function flowOf(now, step, steps) {
  const { kind, counted_at: counter, shared_with: others } = step;
  if (!counter) return { ...WITHOUT_RATE[kind], totals: "", perSecond: 0 };
  if (!Object.hasOwn(now.components, counter)) return null;
  const one = now.components[counter];
  const isRead = one.kind === "spout";
  const perSecond = isRead ? one.emitted_per_s : one.executed_per_s;
  const mark = others.length ? "\u00a0*" : "";
  return {
    text: isFinished(now) ? "finished" : `${rate(perSecond)} ${isRead ? "read" : "in"}${mark}`,
    totals: (isRead ? totals(null, one.emitted) : totals(one.executed, rowsOut(now, step, steps))) + mark,
    title: `Rows per second, and rows so far${others.length ? `, counted together with ${others.join(", ")}` : ""}`,
    perSecond,
  };
}

/** The edges between components that carry the rows of `step` to its `reader`. There are none between fused steps. */
const edgesBetween = (edges, step, reader) =>
  edges.filter(({ source, target }) => target === reader.counted_at && target !== step.counted_at && step.components.includes(source));

/** The rows that a step has passed on, or null if nothing counts them. */
function rowsOut(now, step, steps) {
  const readers = steps.filter((reader) => reader.inputs.includes(step.name));
  const edges = readers.map((reader) => edgesBetween(now.edges, step, reader)).find((found) => found.length);
  if (!edges) return null;
  // An edge counts tuples, which may each carry a table of rows.
  return [...new Set(edges.map((edge) => edge.source))].reduce((sum, name) => sum + (now.components[name]?.emitted ?? 0), 0);
}

const UNREPORTED = { tuples: 0, tuples_per_s: 0, blocked: 0, queued: {} };

/** The statistics with all edges of the plan, and the `grouping` of each. Only running workers report their edges. */
export function withPlannedEdges(now, plan) {
  const keyOf = (edge) => JSON.stringify([edge.source, edge.stream, edge.target]);
  const edges = new Map(now.edges.map((edge) => [keyOf(edge), edge]));
  // The plan may still be that of the previous version.
  const planned = plan?.edges.filter(({ source, target }) => Object.hasOwn(now.components, source) && Object.hasOwn(now.components, target)) ?? [];
  for (const edge of planned) edges.set(keyOf(edge), { ...UNREPORTED, ...edges.get(keyOf(edge)), ...edge });
  return { ...now, edges: [...edges.values()] };
}

function groupingBetween(now, step, reader) {
  if (step.counted_at && step.counted_at === reader.counted_at) return "fused";
  return edgesBetween(now.edges, step, reader)[0]?.grouping;
}

/** The worst finding about one of the components of a step. */
export const findingOf = (now, step) => now.health.findings.find((finding) => finding.verdict !== "healthy" && step.components.includes(finding.component));

/** The statistics with an edge from each joined table. Tasks read it themselves, so nothing subscribes to its spout. */
export function withTables(now, steps) {
  const readers = (name) => steps.filter((step) => step.inputs.includes(name)).flatMap((step) => (step.kind === "static" ? readers(step.name) : step.components.slice(0, 1)));
  const isEnd = (name) => !now.edges.some((edge) => edge.source === name);
  const edges = steps.filter((step) => step.kind === "static").flatMap((step) =>
    step.components.filter(isEnd).flatMap((source) => readers(step.name).map((target) => ({ source, target, tuples_per_s: 0, blocked: 0, isPlain: true }))));
  return { ...now, edges: [...now.edges, ...edges] };
}

/** The statistics without these components. Their sources are connected directly to their targets. */
export function without(now, names) {
  let { edges } = now;
  for (const name of names) {
    const [inputs, outputs] = ["target", "source"].map((end) => edges.filter((edge) => edge[end] === name));
    const bridges = inputs.flatMap((input) => outputs.map((output) => ({
      ...output, source: input.source, stream: input.stream, blocked: Math.max(input.blocked, output.blocked),
      tuples: Math.min(input.tuples, output.tuples), tuples_per_s: Math.min(input.tuples_per_s, output.tuples_per_s),
    })));
    edges = [...edges.filter((edge) => edge.source !== name && edge.target !== name), ...bridges];
  }
  return { ...now, edges, components: Object.fromEntries(Object.entries(now.components).filter(([name]) => !names.includes(name))) };
}

/** Statistics in which the steps stand for the components, so that `graph` can draw them. */
export function asSteps(now, steps) {
  const own = (step) => step.components.map((name) => now.components[name]).filter(Boolean);
  const sum = (step, field) => own(step).reduce((total, one) => total + (one[field] ?? 0), 0);
  const components = Object.fromEntries(steps.map((step) => [step.name, {
    kind: step.inputs.length ? "bolt" : "spout", what: step.kind, flow: flowOf(now, step, steps), queued: sum(step, "queued"), errors: sum(step, "errors"),
    blocked: Math.max(0, ...own(step).map((one) => one.blocked)), lag: now.components[step.counted_at]?.lag,
  }]));
  const flows = (name) => components[name].flow?.perSecond > 0;
  const edges = steps.flatMap((reader) => steps.filter((step) => reader.inputs.includes(step.name)).map((step) => ({
    source: step.name, target: reader.name, grouping: groupingBetween(now, step, reader), tuples_per_s: Number(flows(step.name) && flows(reader.name)), blocked: 0, isPlain: true,
  })));
  const findings = steps.flatMap((step) => (findingOf(now, step) ? [{ ...findingOf(now, step), component: step.name }] : []));
  const tasks = steps.flatMap((step) => now.tasks.filter((task) => step.components.includes(task.component)).map((task) => ({ ...task, component: step.name })));
  const blamed = steps.findLast((step) => step.components.includes(now.diagnosis.component));
  return { components, edges, tasks, acked_when: now.acked_when, checkpoints: now.checkpoints, labels: {}, health: { findings }, diagnosis: { ...now.diagnosis, component: blamed?.name } };
}
