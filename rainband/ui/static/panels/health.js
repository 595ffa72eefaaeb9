// The verdict on a topology, and the reasons for it.

import { h } from "../dom.js";
import { count } from "../format.js";
import { isAboutStart, linkOf, sentence, words } from "../words.js";

/** The findings that affect the verdict. The others are warnings, or bad rows within the tolerance. */
export const problemsOf = (health) => health?.findings.filter((finding) => finding.verdict !== "healthy" && !isAboutStart(finding)) ?? [];

/** The verdict of the worst problem of a component, or undefined. */
export const verdictOf = (now, name) => problemsOf(now.health).find((finding) => finding.component === name)?.verdict;

export const lettersOf = (name, late) => `#/letters/${encodeURIComponent(name)}/${late ? "late" : ""}`;

/** What is wrong, the worst first, and then what limits the speed. */
export function sentences(now) {
  const { health: { findings }, diagnosis, standstill, scaling, labels } = now;
  const link = (name) => linkOf(now.name, name in now.components ? name : "");
  const isSaid = (text) => findings.some((finding) => finding.text === text);
  const adds = !isSaid(diagnosis.text) && !(diagnosis.cause === "failing" && verdictOf(now, diagnosis.component));
  const isAdvised = findings.some((finding) => finding.cure.endsWith(diagnosis.cure));
  return h("section", { class: problemsOf(now.health).length ? "sentence troubled" : "sentence", "aria-live": "polite" },
    findings.map((finding) => h("div", { key: `${finding.kind} ${finding.component}`, class: isAboutStart(finding) ? "finding" : `finding ${finding.verdict}` },
      h("p", null, words(finding.text, null, link, labels)), cureOf(now, finding))),
    adds && h("div", { key: "limit" }, h("p", null, words(diagnosis.text, diagnosis, link, labels)), !isAdvised && cureOf(now, diagnosis)),
    standstill && !isSaid(standstill) && h("p", { class: "cure still" }, words(standstill, null, link, labels)),
    scaling && h("p", { class: "cure" }, words(sentence(`Last scaling decision: ${scaling}`), null, link, labels)));
}

export function cureOf({ name, labels }, { cure, hint, component, rollback_to: version, rollback_with_state: withState }) {
  const late = hint?.arguments.includes("--late");
  const [text, href] = {
    errors: ["See the errors", linkOf(name, component)],
    stacks: ["See the stack traces", `#/stacks/${encodeURIComponent(name)}/`],
    "dead-letters": [late ? "See the late rows" : "See the dead letters", lettersOf(name, late)],
  }[hint?.command] ?? [];
  const advice = text || hint?.command === "checkpoints" ? hint.advice : cure; // this page lists the checkpoints
  const rollback = `#/versions/${encodeURIComponent(name)}/${version}${withState ? "-with-state" : ""}`;
  return cure && h("p", { class: "cure" }, words(advice, null, null, labels),
    version > 0 && [" ", h("a", { class: "rollback", href: rollback }, `Roll back to version ${version}${withState ? " with its state" : ""}`), text && " · "],
    text && [advice && " ", h("a", { href }, text)]);
}

/** For each component with late rows, how to keep them. */
export function latenessAdvice(now) {
  return Object.values(now.components).filter((one) => one.late).map((one) => h("p", { key: one.component, class: "advice" },
    words(`${count(one.late, "row")} arrived too late for \`${one.component}\`. `, null, null, now.labels),
    howToKeep(one)));
}

function howToKeep({ lateness_needed_s: needed, got_replays, is_sql, needs_event_time, may_be_backdated }) {
  if (needs_event_time) return ["A time that a bolt sets cannot move the watermark. Give the spout an ", h("code", null, "event_time"), " function instead. Or call ", h("code", null, "hold_watermark"), " in that bolt, or raise ", h("code", null, "lateness_s"), "."];
  if (needed === null) return got_replays && "A replayed row is late if its window has closed.";
  const setting = is_sql ? `Adding ${needed} s to the WATERMARK interval` : h("code", null, `lateness_s = ${needed}`);
  return [setting, ` would have kept them${got_replays ? ", except replayed ones" : ""}.`,
    may_be_backdated && [" If a bolt gave them an earlier time, call ", h("code", null, "hold_watermark"), " there."]];
}
