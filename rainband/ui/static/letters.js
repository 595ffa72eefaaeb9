// The stored dead letters or late rows of a topology, and the dialogs that replay and discard dead letters.

import { h } from "./dom.js";
import { count, dayAndClock, number } from "./format.js";
import { cureOf, latenessAdvice, lettersOf } from "./panels/health.js";
import { Requested, Stream, tell } from "./live.js";
import { labelOf, linkOf, problem, staleIf, tabs, words } from "./words.js";

const SHOWN = 200;
const RETRY_MS = 2000;
const CHARACTERS = 2000; // of one value
const ORDERS = { error: "by error", newest: "newest first", oldest: "oldest first" };

export class LettersPage {
  constructor({ name, part }, draw) {
    Object.assign(this, { name, part, draw, title: `${name}: dead letters`, component: "", asked: null, discarding: null, done: "", order: "error", outOfOrder: false });
    this.stream = new Stream(name, draw);
  }

  get newest() {
    return this.order !== "oldest";
  }

  close() {
    this.stream.close();
  }

  /**
   * The letters that the page is set to. They are not polled, because a list that moves cannot be read. But new ones
   * show up in an empty list, and after a replay, whose rows may fail again.
   */
  letters(late) {
    const body = { late, limit: SHOWN, newest: this.newest, by_error: !late && this.order === "error", whole: false };
    if (this.component) body.component = this.component;
    const total = this.stream.now?.[late ? "late" : "dead_letters"];
    const isOutdated = total !== this.listedTotal && !this.list?.busy && (this.hasReplayed || !this.list?.found?.kept);
    const isOther = JSON.stringify(this.list?.body) !== JSON.stringify(body);
    if (isOther) this.list = new Requested(`${this.stream.path}/dead-letters`, this.draw, body);
    // Workers that are starting cannot answer yet.
    const isRetryDue = this.list.failed && ![401, 403].includes(this.list.failed.status) && performance.now() - this.listedAt > RETRY_MS;
    if (isOther || isOutdated || isRetryDue) {
      this.listedAt = performance.now();
      this.listedTotal = total;
      this.list.request();
    }
    return this.list;
  }

  view() {
    const late = this.part === "late";
    const { now } = this.stream;
    const { found, failed, busy } = this.letters(late);
    const kind = (text, isLate) => h("a", { href: lettersOf(this.name, isLate), "aria-current": isLate === late && "page" }, text);
    const choose = (event) => { this.component = event.target.value; this.draw(); };
    const sort = (event) => { this.order = event.target.value; this.draw(); };
    const sorted = (letters) => (this.newest ? [...letters].reverse() : letters);
    const orders = Object.entries(ORDERS).filter(([order]) => !late || order !== "error").map(([order, text]) =>
      h("option", { key: order, value: order, selected: order === this.order }, text));
    const row = (stored, error) => letter(this.name, stored, now?.components[stored.component], now?.labels, error, !late && (() => this.askToDiscard(stored)));
    const list = () => (found.groups.length ? groupList(found, row, now?.labels)
      : h("ol", { key: "letters", class: "letters" }, sorted(found.letters).map((one) => row(one, one.error))));
    return h("article", { class: staleIf(this.stream.problem) }, h("header", { class: "title" }, h("h1", { tabindex: -1 }, this.name), tabs(this.name, "letters")),
      h("div", { class: "seek" }, h("nav", { class: "tabs", "aria-label": "Kind of rows" }, kind("Dead letters", false), kind("Late rows", true)),
        h("label", null, "Component ", h("select", { onchange: choose }, h("option", { value: "" }, "all"), Object.keys(now?.components ?? {}).map((name) => h("option", { key: name, value: name }, labelOf(now.labels, name))))),
        h("label", null, "Order ", h("select", { name: "order", onchange: sort }, orders)),
        h("button", { type: "button", disabled: busy, onclick: () => { this.hasReplayed = false; this.list.request(); } }, "Refresh"),
        !late && h("button", { type: "button", class: "replay", disabled: !found?.kept, onclick: () => this.askToReplay() }, "Replay"),
        !late && h("button", { type: "button", class: "discard danger", disabled: !found?.kept, onclick: () => this.askToDiscard(null) }, "Discard all")),
      (this.stream.problem ?? failed) && problem(this.stream.problem ?? failed), this.done && !late && h("p", { key: "done", class: "advice", role: "status" }, this.done), late && now && latenessAdvice(now),
      found && [h("p", { class: "none" }, factsOf(found, now, late, this.newest)), list()],
      this.asked && this.dialog(), this.discarding && this.discardDialog());
  }

  askToReplay() {
    this.stored = new Requested(`${this.stream.path}/dead-letters`, this.draw, { limit: 0, ...(this.component && { component: this.component }) });
    this.countedFor = null;
    this.ask({});
  }

  /** Counts the letters for the dialog again whenever the statistics show that some have come or gone. */
  recount() {
    const totals = Object.values(this.stream.now?.components ?? {}).flatMap((one) => [one.dead_letters, one.stored_dead_letters]).join();
    if (totals === this.countedFor || this.stored.busy) return;
    this.countedFor = totals;
    this.stored.request();
  }

  ask(asked) {
    this.asked = asked;
    this.draw();
  }

  /** The number of letters that a replay would take now, or undefined until it is known. */
  get replayable() {
    const { found } = this.stored;
    return found ? found.kept - found.evicted : undefined;
  }

  dialog() {
    this.recount();
    const { warning, failed = this.stored.failed, busy, size = this.replayable } = this.asked;
    const others = otherBolts(this.stream.now, this.component);
    const names = (components) => components.map((name) => `\`${name}\``).join(", ");
    const chosen = Object.values(this.stream.now?.components ?? {}).filter((one) => !this.component || one.component === this.component);
    const lateFor = [...new Set(chosen.flatMap((one) => one.replays_late_for.filter((name) => name !== one.component)))];
    const repair = this.stream.now?.window_repair;
    const mayBeLate = chosen.some((one) => one.replays_late_for.includes(one.component));
    return h("dialog", { key: "replay", ref: (element) => element.showModal(), onclose: () => this.ask(null), "aria-label": "Replay dead letters" },
      h("h2", null, `Replay ${size === undefined ? "dead letters" : count(size, "dead letter")}`),
      h("p", null, others.length > 0 ? "The spout emits each row again." : "Each row is sent once to the component that dead-lettered it.", " Deploy your fix first: a row that fails again becomes a new dead letter."),
      others.length > 0 && h("p", { class: "advice" }, words(`This topology has no state, so a row may be processed a second time by ${names(others)}.`, null, null, this.stream.now.labels)),
      lateFor.length > 0 && h("p", { class: "advice" }, words(`Rows behind the watermark will be late for ${names(lateFor)}. They are then stored as late rows, which cannot be replayed.`, null, null, this.stream.now.labels)),
      (mayBeLate || lateFor.length > 0) && repair && cureOf(this.stream.now, { cure: repair.advice, rollback_to: repair.rollback_to, rollback_with_state: true }),
      mayBeLate && h("label", { class: "choice" }, h("input", { type: "checkbox", name: "out-of-order", checked: this.outOfOrder, disabled: !!busy, onchange: () => { this.outOfOrder = !this.outOfOrder; this.draw(); } }),
        h("span", null, h("strong", null, "Process late rows out of order"), h("small", null, "Only for bolts with in_order. Otherwise, a row that is late for its component stays a dead letter."))),
      h("p", { class: "facts" }, "In a terminal: ", h("code", null, `rainband dead-letters ${this.name}${this.component && ` --component ${this.component}`} --replay${this.outOfOrder ? " --out-of-order" : ""}`)),
      busy && h("p", { key: "busy", role: "status" }, this.progress()),
      failed ? problem(failed) : warning && problem({ message: warning, fix: "" }),
      h("footer", null, h("button", { type: "button", onclick: () => this.ask(null) }, busy ? "Close" : "Cancel"),
        h("button", { type: "button", class: warning ? "sure danger" : "sure", disabled: busy, onclick: () => this.replay(!!warning) }, warning ? "Replay anyway" : "Replay")));
  }

  progress() {
    const retrying = this.stream.now?.retrying;
    const stored = this.replayable === undefined ? "" : ` ${number(this.replayable)} still stored.`;
    return `Replaying …${stored}${retrying ? ` ${count(retrying, "row")} waiting for a retry.` : ""} This continues even if you close the page.`;
  }

  async replay(force) {
    if (this.asked.busy) return; // a button is disabled only with the next frame, which a double click can beat
    this.ask({ warning: this.asked.warning, size: this.replayable, busy: true });
    try {
      const { replayed, left, reasons } = await tell(`${this.stream.path}/dead-letters/replay`, { force, out_of_order: this.outOfOrder, ...(this.component && { component: this.component }) });
      this.done = `${count(replayed, "dead letter")} replayed${left ? `, ${number(left)} left: ${reasons.join("; ")}` : ""}. Rows that fail again return to this list after their retries.`;
      Object.assign(this, { hasReplayed: true, list: null });
      this.ask(null);
    } catch (error) {
      // The server asks first if old rows would replace newer ones in a keyed sink.
      this.ask(error.code === "needs_consent" ? { warning: error.message } : { failed: error });
    }
  }

  /** Opens the dialog for one letter, or for all. It counts those anew, and spares any that arrive later. */
  askToDiscard(chosen) {
    const scope = this.component ? { component: this.component } : {};
    const stored = chosen ? null : new Requested(`${this.stream.path}/dead-letters`, this.draw, { ...scope, limit: 1, newest: true, whole: false });
    this.showDiscard({ chosen, scope, stored });
    stored?.request();
  }

  showDiscard(discarding) {
    this.discarding = discarding;
    this.draw();
  }

  discardDialog() {
    const { chosen, scope, stored, busy, failed = stored?.failed } = this.discarding;
    const found = stored?.found;
    const size = chosen ? 1 : (found ? found.kept - found.of_others : undefined);
    const order = chosen ? { ids: [chosen.id] } : { ...scope, until: found?.letters[0]?.id };
    const selection = chosen ? ` --id ${chosen.id}` : this.component && ` --component ${this.component}`;
    return h("dialog", { key: "discard", ref: (element) => element.showModal(), onclose: () => this.showDiscard(null), "aria-label": "Discard dead letters" },
      h("h2", null, `Discard ${size === undefined ? "dead letters" : count(size, "dead letter")}`),
      h("p", null, "Discarded rows are deleted permanently, and cannot be replayed."),
      h("p", { class: "facts" }, "In a terminal: ", h("code", null, `rainband dead-letters ${this.name} --discard${selection}`)),
      failed && problem(failed),
      h("footer", null, h("button", { type: "button", onclick: () => this.showDiscard(null) }, "Cancel"),
        h("button", { type: "button", class: "sure danger", disabled: !!busy || !size, onclick: () => this.discard(order) }, "Discard")));
  }

  async discard(order) {
    const { chosen, scope, stored, busy } = this.discarding;
    if (busy) return;
    this.showDiscard({ chosen, scope, stored, busy: true });
    try {
      const { discarded } = await tell(`${this.stream.path}/dead-letters/discard`, order);
      this.done = `${count(discarded, "dead letter")} discarded.`;
      this.list = null;
      this.showDiscard(null);
    } catch (failed) {
      this.showDiscard({ chosen, scope, stored, failed });
    }
  }
}

/** The bolts besides `component` that a replay of its letters may reach in a stateless topology. */
function otherBolts(now, component) {
  const spouts = Object.values(now?.components ?? {}).filter((one) => ["", one.component, ...one.replays_reach].includes(component));
  return [...new Set(spouts.flatMap((one) => one.replays_reach))].filter((name) => name !== component).sort();
}

function factsOf({ letters, groups, kept, evicted, silent, unreached_hosts: unreached = [] }, now, late, newest) {
  const total = now && (late ? now.late : now.dead_letters);
  return [`${count(kept, late ? "late row" : "dead letter")} stored.`,
    !late && now?.retrying > 0 && `${count(now.retrying, "row")} waiting for a retry.`,
    total > kept && `There have been ${number(total)} in total. The others are newer than this list, or no longer stored.`,
    !groups.length && letters.length < kept
      && `The ${newest ? "newest" : "oldest"} ${number(letters.length)} are shown.`,
    evicted > 0 && `Overflow files have ${number(evicted)} of them, which cannot be replayed.`,
    unreached.length > 0 && `The overflow files on ${unreached.join(", ")} cannot be reached.`,
    silent.length > 0 && `No response from ${silent.join(", ")}.`].filter(Boolean).join(" ");
}

/** Each error with its count and its newest row, the most frequent first. */
function groupList({ groups, kept, evicted }, row, labels) {
  const others = groups.reduce((rest, group) => rest - group.count, kept - evicted);
  const item = ({ component, pattern, count: size, examples }) => {
    const rows = examples.map((example) => row(example, example.error !== pattern && example.error));
    return h("li", { key: `${component} ${pattern}` },
      h("h2", null, h("b", null, count(size, "row")), ` in ${labelOf(labels, component)}: ${pattern}`),
      h("ol", { class: "letters" }, rows.slice(0, 1)),
      rows.length > 1 && h("details", null,
        h("summary", null, count(rows.length - 1, "more example")), h("ol", { class: "letters" }, rows.slice(1))));
  };
  return h("ol", { key: "groups", class: "groups" }, groups.map(item),
    others > 0 && h("li", { key: "others" }, h("h2", null, h("b", null, count(others, "row")), " with other errors")));
}

/** After a replay, or without an event_time, how late a row was says nothing about the disorder of the source. */
function letter(topology, stored, component, labels, error, discard) {
  const from = stored.origin || (stored.source !== stored.component && labelOf(labels, stored.source));
  return h("li", { key: stored.id }, error && h("strong", null, error),
    h("p", { class: "facts" }, `${dayAndClock(stored.at)} at `, words(`\`${stored.component}\``, null, (name) => linkOf(topology, name), labels), from && `, from ${from}`,
      stored.lateness_needed_s > 0 && !component?.got_replays && !component?.needs_event_time && `; lateness_s = ${Math.ceil(stored.lateness_needed_s)} would have kept it`),
    fields(stored.values), stored.state !== null && stored.state !== undefined && h("details", null, h("summary", null, "State"), h("code", null, shown(stored.state))),
    discard && h("p", { class: "facts identity" }, h("code", null, stored.id),
      h("button", { type: "button", "aria-label": `Discard dead letter ${stored.id}`, onclick: discard }, "Discard")));
}

const fields = (values) => h("dl", null, Object.entries(values).map(([name, value]) => h("div", null, h("dt", null, name), h("dd", null, h("code", null, shown(value))))));

function shown(value) {
  const text = JSON.stringify(value);
  return text.length > CHARACTERS ? `${text.slice(0, CHARACTERS)} …` : text;
}
