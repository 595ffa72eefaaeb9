// The event time, the size of the state, and the checkpoints of a topology with state.

import { h } from "../dom.js";
import { bytes, clock, count, duration, latency, number } from "../format.js";
import { labelOf, table } from "../words.js";

const STILL_S = 2; // a clock that has not moved for longer stands still
const DAY_S = 86_400;
const FIRST_DATE = 1e8; // lower event times are not dates, but numbers from a test
const SHOWN = 5;

/** Each component that has an event time or state, in the order of `names`. */
export function timeAndState(now, names, link) {
  const all = names.map((name) => now.components[name]);
  const timed = all.some((one) => hasTime(one.event_clock));
  const rows = all.filter((one) => (timed && one.event_clock) || one.state).map(({ component: name, event_clock: at, state }) => ({ key: name, cells: [
    h("a", { href: link(name) }, labelOf(now.labels, name)), ...(timed ? [moment(at?.clock), behind(at?.clock), waitsFor(now, at, link)] : []),
    ...(state ? [number(state.keys), number(state.windows), number(state.timers), bytes(state.bytes)] : ["–", "–", "–", "–"])] }));
  const headings = ["Component", ...(timed ? [">Watermark", ">Lag", "Held back by"] : []), ">Keys", ">Open windows", ">Timers", ">Size"];
  return table(timed ? "Event time and state" : "State", headings, rows);
}

/** Without event time, every clock of a topology with state is null. */
const hasTime = (at) => Number.isFinite(at?.clock);

/** The event time and state of one component, as text. */
export function factsOfState({ event_clock: clock, state }, now, link) {
  const at = hasTime(clock) && clock;
  if (!at && !state) return null;
  const held = at && waitsFor(now, at, link);
  const kept = state && [count(state.keys, "key"), state.windows && count(state.windows, "open window"), state.timers && count(state.timers, "timer"),
    state.tuples && `${count(state.tuples, "tuple")} waiting for the watermark`, bytes(state.bytes)].filter(Boolean).join(", ");
  return h("p", { class: "facts kept" }, at && ["Watermark ", h("b", null, moment(at.clock)), `, ${behind(at.clock)} behind`, held && [", held back by ", held], ". "], kept && `State: ${kept}.`);
}

function waitsFor(now, at, link) {
  if (!at?.held_by || at.still_s < STILL_S || now.drained) return "";
  const who = at.held_by in now.components ? h("a", { href: link(at.held_by) }, labelOf(now.labels, at.held_by)) : at.held_by;
  return h("span", { class: "held" }, who, ` since ${clock(Date.now() / 1000 - at.still_s)}`);
}

function moment(at) {
  if (at === null || at === undefined) return "–";
  if (at < FIRST_DATE) return String(Math.round(at * 10) / 10);
  return Math.abs(Date.now() / 1000 - at) < DAY_S / 2 ? clock(at) : new Date(at * 1000).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "short" });
}

function behind(at) {
  const seconds = Date.now() / 1000 - at;
  return at && at > FIRST_DATE && seconds < DAY_S ? duration(Math.max(0, seconds)) : "–";
}

const COPIES = ["; its hosts are down", "; only one host has it", "; two hosts have it"];

/** The newest checkpoints, and those that were dropped recently. `copies` counts the hosts that have the last one. */
export function checkpoints(found, copies) {
  if (!found.length) return null;
  const complete = found.filter((one) => !one.dropped);
  const last = complete.at(-1);
  const shown = [...complete.slice(-SHOWN), ...found.filter((one) => one.dropped).slice(-SHOWN)].sort((a, b) => b.number - a.number);
  const rows = shown.map((one) => ({ key: one.number, kind: one.dropped && "bad", cells: [clock(one.at), String(one.number),
    ...(one.dropped ? ["–", "–", "–", `dropped: ${one.dropped}`] : [latency(one.took_s), bytes(one.bytes), number(one.under_way), "complete"])] }));
  const age = last ? `last completed ${duration(Date.now() / 1000 - last.at)} ago; recovery resumes from there` : "none completed yet";
  return table(["Checkpoints ", h("small", null, age + (COPIES[copies] ?? ""))], ["Time", ">Number", ">Duration", ">Written", ">In-flight tuples", "Result"], rows);
}
