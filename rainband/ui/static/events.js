// The timeline of a topology name: as a page, and as marks for the charts.

import { h } from "./dom.js";
import { usersFirst } from "./panels/errors.js";
import { dayAndClock, number } from "./format.js";
import { poll } from "./live.js";
import { problem, sentence, staleIf, tabs } from "./words.js";

const SHOWN = 300;
const MARKED = 100;
const LABELS = {
  submitted: "submit", deployed: "deploy", rolled_back: "rollback", rescaled: "rescale", moved: "move", paused: "pause", resumed: "resume",
  failed: "failure", killed: "kill", worker_died: "crash", host_lost: "host lost", host_restarted: "host restart", error: "error",
  outage_began: "outage", outage_ended: "recovery", replayed: "replay", discarded: "discard", nimbus_started: "Nimbus",
};
const FAULTS = ["failed", "worker_died", "host_lost", "host_restarted", "error", "outage_began"];
const STARTS = ["submitted", "deployed", "rolled_back"];

const labelOf = ({ kind }) => LABELS[kind] ?? kind;
const isFault = ({ kind }) => FAULTS.includes(kind);
const isStart = ({ kind }) => STARTS.includes(kind);
const repeats = (event) => (event.count > 1 ? `${number(event.count)} times until ${dayAndClock(event.last_at)}` : "");

/** Calls `fetched` with the marks of the last day, again and again. Returns a function that stops it. */
export function pollMarks(path, fetched) {
  return poll(`${path}/events?seconds=86400&limit=${MARKED}`, 3, ({ events }) => fetched(events.filter((event) => !event.is_old_error).map(markOf)), () => {});
}

function markOf(event) {
  const title = [`${dayAndClock(event.at)} ${event.text}`, repeats(event)].filter(Boolean).join(", ");
  return { at: event.at, until: event.last_at, label: labelOf(event), isFault: isFault(event), isStart: isStart(event), title };
}

export class EventsPage {
  constructor({ name }, draw) {
    Object.assign(this, { name, title: `${name}: events`, events: null });
    const show = (answer) => { Object.assign(this, answer); draw(); };
    this.close = poll(`/api/topologies/${encodeURIComponent(name)}/events?limit=${SHOWN}`, 3, ({ events }) => show({ events, failed: null }), (failed) => show({ failed }));
  }

  view() {
    return h("article", { class: staleIf(this.failed) }, h("header", { class: "title" }, h("h1", { tabindex: -1 }, this.name), tabs(this.name, "events")), this.failed && problem(this.failed), this.events && this.list());
  }

  list() {
    if (!this.events.length) return h("p", { class: "none" }, "No events yet.");
    return h("div", null, h("ol", { class: "events", "aria-label": "Events, newest first" }, folded(this.events).toReversed().map((item) => (Array.isArray(item) ? oldErrors(item) : entry(item)))),
      this.events.length === SHOWN && h("p", { class: "none" }, `Showing the latest ${SHOWN} events. To see all: `, h("code", null, `rainband events ${this.name}`)));
  }
}

/** The events, with one array in place of all errors that a version has in common with earlier ones. */
function folded(events) {
  const byVersion = new Map();
  const items = [];
  for (const event of events) {
    if (!event.is_old_error) {
      items.push(event);
    } else if (byVersion.has(event.submitted_at)) {
      byVersion.get(event.submitted_at).push(event);
    } else {
      byVersion.set(event.submitted_at, [event]);
      items.push(byVersion.get(event.submitted_at));
    }
  }
  return items;
}

function oldErrors(events) {
  const [first] = events;
  const summary = events.length === 1 ? "1 earlier error continues." : `${events.length} earlier errors continue.`;
  return row(first, "old", "old errors", h("details", null, h("summary", null, summary), events.map(contentOf)));
}

function entry(event) {
  return row(event, (isFault(event) && "fault") || (isStart(event) && "start"), labelOf(event), contentOf(event));
}

function row(event, kind, label, content) {
  return h("li", { key: `${event.at} ${event.kind} ${event.text}`, class: kind },
    h("time", null, dayAndClock(event.at)), h("span", { class: "kind" }, label), h("span", { title: event.topology_id }, `version ${event.version}`), content);
}

function contentOf(event) {
  const { error } = event;
  const logs = `#/logs/${encodeURIComponent(event.name)}//${encodeURIComponent(event.topology_id)}`;
  const text = [sentence(event.text), event.count > 1 && [" ", h("b", null, repeats(event))]];
  const details = error && h("details", null, h("summary", null, text),
    error.tuple && h("p", null, "Input: ", h("code", null, error.tuple)),
    error.traceback && h("pre", null, usersFirst(error.traceback)),
    h("p", null, h("a", { href: logs }, "See the logs of this run")));
  return details || h("p", null, text);
}
