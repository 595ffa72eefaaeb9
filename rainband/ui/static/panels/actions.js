// The dialogs that change a topology. Each first explains the change, and shows the equivalent command.

import { h } from "../dom.js";
import { count, number, share } from "../format.js";
import { ask, tell } from "../live.js";
import { session } from "../token.js";
import { labelOf, problem, sentence, words } from "../words.js";

/** The buttons of a topology and the open dialog, for one page. `readPlan` fetches the plan that `view` gets. */
export class Actions {
  constructor(name, draw, readPlan) {
    this.name = name;
    this.draw = draw;
    this.readPlan = readPlan;
    this.asked = null;
    this.failed = null;
    this.remark = "";
  }

  get allowed() {
    return session.canOperate;
  }

  view(now, plan) {
    if (!this.allowed) return null;
    const resting = now.status === "INACTIVE";
    const ending = now.status === "KILLED" || now.status === "REPLACING";
    const button = (text, action, kind) => h("button", { key: action, type: "button", class: kind, disabled: ending, onclick: () => this.ask(action) }, text);
    return h("div", { key: "actions", class: "actions" }, suspectTables(now).length > 0 && button("Accept tables", "accept"),
      now.is_at_gap ? button("Accept the gap", "gap", "danger") : resting ? button("Activate", "activate") : button("Deactivate", "deactivate"),
      button("Rebalance", "rebalance"), button("Kill", "kill", "danger"), this.asked && this.dialog(now, plan));
  }

  /** The button that changes the log level. */
  logLevel() {
    const now = { name: this.name };
    return this.allowed && [h("button", { type: "button", onclick: () => this.ask("loglevel") }, "Log level"), this.asked && this.dialog(now)];
  }

  /** What the server has said about the last change, besides accepting it. */
  note() {
    return this.remark && h("p", { key: "remark", class: "advice", role: "status" }, this.remark);
  }

  async ask(action) {
    if (action === "rebalance") [this.freeSlots] = await Promise.all([countFreeSlots(), this.readPlan()]);
    if (action) this.remark = "";
    Object.assign(this, { asked: action, wanted: FIRST_ORDERS[action] ?? {}, edited: new Set(), failed: null, division: null, invalid: null });
    this.draw();
  }

  dialog(now, plan) {
    const { title, text, fields, danger, command = this.asked, options = optionsOf } = QUESTIONS[this.asked](now, plan, this.wanted, this.division, this.freeSlots);
    return h("dialog", { key: "dialog", ref: (element) => this.open(element), onclose: () => this.ask(null), "aria-label": title },
      h("form", { onsubmit: (event) => this.send(event, command), oninput: (event) => this.fill(event) }, h("h2", null, title), h("p", null, text), fields,
        h("p", { class: "facts" }, "In a terminal: ", h("code", null, `rainband ${command} ${now.name}${options(this.wanted)}`)),
        (this.invalid ?? this.failed) && problem(this.invalid ?? this.failed),
        h("footer", null, h("button", { type: "button", onclick: () => this.element.close() }, "Cancel"),
          h("button", { class: danger ? "sure danger" : "sure", disabled: this.busy || !!this.invalid }, title))));
  }

  open(element) {
    this.element = element;
    element.showModal();
  }

  fill({ currentTarget: form, target: field }) {
    const given = new FormData(form);
    this.edited.add(field.name);
    Object.assign(this, { failed: null, division: null, invalid: findInvalid(form) });
    if (this.invalid) this.wanted = FIRST_ORDERS[this.asked] ?? {};
    else this.wanted = this.asked === "loglevel" ? { level: given.get("level"), for_s: 60 * given.get("minutes") } : changes(given, this.edited);
    if (isDividing(this.wanted)) this.preview(this.wanted.parallelism);
    this.draw();
  }

  /** Asks which tasks one number would give. The answer counts only if the form still has that number. */
  async preview(parallelism) {
    const division = await ask(`/api/topologies/${encodeURIComponent(this.name)}/division?parallelism=${parallelism}`).catch((failed) => ({ failed }));
    if (this.wanted.parallelism !== parallelism) return;
    this.division = division;
    this.draw();
  }

  async send(event, command) {
    event.preventDefault();
    if (this.busy) return; // a button is disabled only with the next frame, which a double click can beat
    Object.assign(this, { busy: true, failed: null });
    this.draw();
    try {
      const { note, memory_warning: warning } = await tell(`/api/topologies/${encodeURIComponent(this.name)}/${command}`, this.wanted);
      this.remark = [note, warning].filter(Boolean).map(sentence).join(" ");
      this.element.close();
    } catch (error) {
      this.failed = error;
    }
    this.busy = false;
    this.draw();
  }
}

const FIRST_ORDERS = { loglevel: { level: "DEBUG", for_s: 600 }, accept: { accept_tables: true }, gap: { accept_gaps: true } };

/** What is wrong with the first number in the `form` that its field does not allow, or null. */
function findInvalid(form) {
  const field = form.querySelector("input:invalid");
  if (!field) return null;
  const label = field.labels[0].firstChild.firstChild.data;
  return { message: `${field.value || "this"} is not valid for ${label}`, fix: `Enter a whole number from ${field.min} to ${number(Number(field.max))}.` };
}

const suspectTables = (now) => now.health.findings.filter((finding) => finding.kind === "suspect_table");

const isDividing = ({ parallelism }) => typeof parallelism === "number";

function optionsOf(wanted) {
  const { workers, parallelism = {} } = wanted;
  if (isDividing(wanted)) return ` -p ${parallelism}`;
  return (workers ? ` -n ${workers}` : "") + Object.entries(parallelism).map(([name, executors]) => ` -e ${name}=${executors}`).join("");
}

export const keepsState = (plan) => Object.values(plan?.components ?? {}).some((one) => one.stateful);

const confirmsRows = (plan) => Object.values(plan?.components ?? {}).some((one) => one.confirms_rows);

const isChangedByCalls = (plan) => Object.values(plan?.components ?? {}).some((one) => one.is_changed_by_calls);

const LEVELS = ["DEBUG", "INFO", "WARNING", "ERROR"];

const QUESTIONS = {
  loglevel: () => ({
    title: "Change the log level", text: "Workers log at this level and above for the given time. Then each logger reverts to its previous level.",
    options: ({ level, for_s: seconds }) => ` ${level} --for ${seconds / 60}m`,
    fields: [h("label", null, h("span", null, "Level"), h("select", { name: "level" }, LEVELS.map((level) => h("option", { key: level }, level)))),
      h("label", null, h("span", null, "Minutes"), h("input", { name: "minutes", type: "number", min: 0, max: 1440, value: 10 }))],
  }),
  activate: ({ name }) => ({ title: `Activate ${name}`, text: "Spouts resume where they left off." }),
  gap: ({ failure }) => ({
    title: "Continue without the missing rows", command: "activate", options: () => " --accept-gaps", danger: true,
    text: "A source has deleted rows that were not read. The topology resumes after them, so its state and results will lack them for good.",
    fields: h("p", { class: "finding failing" }, words(sentence(failure.split("\n")[0].split(" To continue without")[0]))),
  }),
  accept: (now) => ({
    title: "Accept the tables", command: "activate", options: () => " --accept-tables",
    text: "Do this once you have checked or repaired them. Health then stops reporting them. Nothing else changes.",
    fields: suspectTables(now).map(({ text }) => h("p", null, words(sentence(text), null, null, now.labels))),
  }),
  deactivate: ({ name, pending }, plan) => ({
    title: `Deactivate ${name}`,
    text: `Spouts pause, and in-flight rows${keepsState(plan) ? "" : ` (${number(pending)})`} complete. The workers keep running.`,
    fields: isChangedByCalls(plan) && h("p", null, "Calls that change state wait until you activate it, or until they time out. Other calls are still answered."),
  }),
  kill: ({ name, pending }, plan) => ({
    title: `Kill ${name}`, danger: true,
    text: `Spouts stop, and in-flight rows${keepsState(plan) ? "" : ` (${number(pending)})`} complete. Then the topology is removed. Nimbus keeps its last checkpoint for 7 days, so you can undo this under Versions. If its sources could not rebuild that state, it stays until you drop it.`,
    fields: confirmsRows(plan) && h("p", null, "It waits while rows move, which can take minutes on a backlog."),
  }),
  rebalance: (now, plan, wanted, division, freeSlots) => ({
    title: `Rebalance ${now.name}`,
    text: isDividing(wanted) ? `Uses ${count(wanted.parallelism, "worker")}. If the number of tasks changes, all workers restart.` : forecast(now, wanted.workers ?? now.workers_wanted),
    fields: [
      h("label", null, h("span", null, "Parallelism", h("small", null, "Workers, and tasks wherever the results stay the same")),
        h("input", { name: "parallelism", type: "number", min: 1, max: 1000 })),
      h("div", { "aria-live": "polite" }, slotShortage(isDividing(wanted) ? wanted.parallelism : wanted.workers, now.workers.length + freeSlots), isDividing(wanted) && divisionTable(division)),
      h("fieldset", { hidden: isDividing(wanted) }, h("legend", null, "Or set the workers, and each component's executors"),
        h("label", null, h("span", null, "Workers"), h("input", { name: "workers", type: "number", min: 1, max: 1000, value: now.workers_wanted })),
        Object.values(now.components).map((one) =>
          h("label", null, h("span", null, labelOf(now.labels, one.component)), h("input", { name: `of ${one.component}`, type: "number", min: 1, max: 10000, value: plan?.components[one.component]?.executors ?? "", title: `More than ${one.tasks} adds tasks, which restarts all workers` }))))],
  }),
};

/** The slots that no topology uses, or Infinity if that is unknown. */
const countFreeSlots = () => ask("/api/cluster").then(
  ({ supervisors }) => supervisors.filter((one) => one.alive && !one.draining).reduce((sum, one) => sum + one.ports.length - one.used.length, 0), () => Infinity);

const slotShortage = (workers, slots) => workers > slots && h("p", { key: "slots", class: "finding failing", role: "alert" },
  `${count(workers, "worker")} need as many slots, but the cluster has only ${number(slots)} for this topology. Enter a lower number, or add a supervisor.`);

/** The tasks that one number gives the components, and why some keep theirs. `division` is null while it loads. */
function divisionTable(division) {
  if (!division) return h("p", { class: "none" }, "Loading the preview …");
  if (division.failed) return problem({ ...division.failed, message: `the preview failed: ${division.failed.message}` });
  const row = ({ tasks, components, reason }) =>
    h("tr", null, h("th", { scope: "row" }, count(tasks, "task")), h("td", null, components.join("; "), reason && h("small", null, reason)));
  return h("table", { class: "division" }, h("tbody", null, division.groups.map(row)));
}

/** Estimates the load of the busiest of `workers` from the load of the tasks. A single task cannot be divided. */
function forecast(now, workers) {
  const loops = now.worker_loads.map((load) => load.loop);
  if (!loops.length) return "Redistributes the tasks evenly across the workers.";
  const even = loops.reduce((a, b) => a + b, 0) / workers;
  const most = now.tasks.filter((task) => !task.concurrency).reduce((a, b) => (b.busy > a.busy ? b : a), { busy: 0 });
  const why = most.busy > even ? `, because task ${most.task} of ${labelOf(now.labels, most.component)} needs that much on its own` : "";
  return `The busiest worker is ${share(Math.max(...loops))} busy now. With the load spread evenly across ${count(workers, "worker")}, it would be about ${share(Math.max(even, most.busy))}${why}.`;
}

/** The values of the fields that the user has `edited`. Nimbus compares them, because the page may lag behind a rebalance. */
function changes(form, edited) {
  if (form.get("parallelism")) return { parallelism: Number(form.get("parallelism")) };
  const parallelism = {};
  for (const [field, value] of form) {
    const name = field.startsWith("of ") && field.slice(3);
    if (name && value && edited.has(field)) parallelism[name] = Number(value);
  }
  const workers = Number(form.get("workers"));
  return { parallelism, ...(workers && edited.has("workers") ? { workers } : {}) };
}
