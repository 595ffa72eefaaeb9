// The errors of user code, one per cause.

import { h } from "../dom.js";
import { count, dayAndClock, duration, number } from "../format.js";
import { labelOf } from "../words.js";

const RECENT_S = 300;
const OUTAGES = ["service", "failing_every_row"];

const isWarning = (error) => !error.count && !OUTAGES.includes(error.code);

/** Whether an error says something about the present. */
export const isRecent = (error, seconds = RECENT_S) => Date.now() / 1000 - error.at < seconds;

/** `earlier` are the events with the errors of earlier versions. `heading` is the tag of its title. */
export function errorList(errors, earlier, labels, heading) {
  if (!errors.length && !earlier.length) return null;
  // Current errors come first: an outage, which explains the others and has no count, and then the most frequent.
  const sorted = errors.toSorted((a, b) => isRecent(b) - isRecent(a) || !b.count - !a.count || b.count - a.count);
  const failures = sorted.filter((error) => !isWarning(error));
  const warnings = sorted.filter(isWarning);
  return h("section", { key: "errors", class: "errors" },
    failures.length > 0 && [h(heading, { key: "title", class: "minor" }, "Errors"), failures.map((error) => one(error, labels))],
    warnings.length > 0 && h("details", { key: "warnings", class: "warnings" },
      h("summary", null, count(warnings.length, "warning")), warnings.map((warning) => one(warning, labels))),
    earlier.length > 0 && h("details", { key: "earlier", class: "warnings earlier" },
      h("summary", null, `Earlier versions: ${count(earlier.length, "error")}`), earlier.toReversed().map((event) => one(event.error, labels, event))));
}

function one(error, labels, event) {
  const ago = `${duration(Math.max(0, Date.now() / 1000 - error.at))} ago`;
  const when = error.count > 1 ? `${number(error.count)} times since ${dayAndClock(error.first_at || error.at)}, most recently ${ago}` : `at ${dayAndClock(error.at)}, ${ago}`;
  const where = `${error.component.startsWith("__") ? "worker" : `${labelOf(labels, error.component)} task ${error.task}`} on ${error.host}:${error.port}`;
  return h("details", { key: `${event?.at} ${error.component} ${error.cause || error.error}`, class: isRecent(error) && !event ? !error.count && "note" : "old" },
    h("summary", null, h("strong", null, error.function && `Function ${error.function}: `, error.error), error.is_new && h("b", null, "New with the last deploy"), event && h("b", null, `Version ${event.version}`),
      h("span", null, `${when}, ${where}`)),
    error.tuple && h("p", null, "Input: ", h("code", null, error.tuple)),
    error.traceback && h("pre", null, usersFirst(error.traceback)));
}

/** The traceback without the frames of rainband, unless there are no others. */
export function usersFirst(traceback) {
  const frames = traceback.split(/^(?= {2}File )/m);
  const theirs = frames.filter((frame) => !/^ {2}File ".*\/rainband\/(worker|local)\//.test(frame));
  return (theirs.length > 1 ? theirs : frames).join("").trimEnd();
}
