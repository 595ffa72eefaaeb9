// What a deploy or a rollback does with the state of the running version, and the user's choices about that.

import { h } from "../dom.js";
import { labelOf, sentence } from "../words.js";

const EVERYTHING = "*";
// For these refusals, the choices of this dialog replace the advice about command-line options.
const CHOSEN_HERE = ["state_mismatch", "changed_expressions", "no_state"];
const ORDER = ["refused", "dropped", "starts over", "keeps nothing", "continues"];

export class Handover {
  /** `changed` is called after each choice, and should make a new dry run. */
  constructor(changed) {
    Object.assign(this, { changed, dropped: [], renamed: {}, kept: [], startsOver: false });
  }

  get dropState() {
    return this.startsOver ? [EVERYTHING] : this.dropped;
  }

  get renameState() {
    return Object.fromEntries(Object.entries(this.renamed).filter(([name]) => !this.startsOver && !this.dropped.includes(name)));
  }

  get keepState() {
    return this.kept.filter((name) => !this.startsOver && !this.dropped.includes(name));
  }

  /** The same for the command line. */
  get options() {
    const drops = this.dropState.map((name) => ` --drop-state ${name === EVERYTHING ? `'${name}'` : name}`);
    const renames = Object.entries(this.renameState).map(([name, successor]) => ` --rename-state ${name}=${successor}`);
    return [...drops, ...renames, ...this.keepState.map((name) => ` --keep-state ${name}`)].join("");
  }

  choose(choice) {
    Object.assign(this, choice);
    this.changed();
  }

  /** `found` is the answer of the dry run, and `now` are the statistics of the running version. */
  view(found, now, busy) {
    const labels = { ...now.labels, ...found.labels };
    const isSaidTwice = (one) => one.result === "dropped" && found.components.some(({ component, result }) => component === one.component && result === "starts over");
    const outcomes = found.components.filter((one) => one.result !== "keeps nothing" || one.why).filter((one) => !isSaidTwice(one)).sort((a, b) => ORDER.indexOf(a.result) - ORDER.indexOf(b.result));
    const list = (some) => h("ul", { class: "outcomes" }, some.map((one) => outcome(one, labels, found.components)));
    const continuing = outcomes.filter((one) => one.result === "continues");
    const notable = outcomes.filter((one) => one.result !== "continues" && (!this.startsOver || one.result === "refused"));
    // Where rows can be deleted, any change is refused for all steps, with checksums that tell people nothing.
    const alike = notable.filter((one) => one.reason === "changed_expressions");
    // A step of SQL runs as several components, and each sink has its own copy of the steps above it.
    const fresh = notable.filter((one) => one.reason === "without_state" && Object.keys(labels).length > 0);
    const steps = (some) => [...new Set(some.map((one) => one.step || labelOf(labels, one.component)))];
    const [begun, kept] = [fresh, continuing].map((some) => steps(some.filter((one) => one.keeps_step_state)));
    const refusals = notable.filter((one) => one.result === "refused" && one.component);
    const refused = [...new Set(refusals.map(({ component, state }) => (state ? `${component}.${state}` : component)))];
    const refusedNames = [...new Set(refusals.map(({ component, state, step }) => step || (state ? `${labelOf(labels, component)}.${state}` : labelOf(labels, component))))];
    const keepable = notable.filter((one) => one.rename_to);
    const choices = keepable.length > 0 ? "Keep that state, drop it, or start from the beginning." : "Undo the change, drop that state, or start from the beginning.";
    const losesRows = notable.some((one) => one.reason === "without_state" && now.components[one.component]?.kind !== "spout");
    return [found.refused ? h("p", { key: "verdict", class: "finding failing" }, `The cluster would reject this change because state would be lost. ${choices}`)
      : found.effect && h("p", { key: "verdict", class: "finding degraded" }, losesRows && h("strong", null, `${LOSES_ROWS} `), found.effect),
    list(notable.filter((one) => !alike.includes(one) && !fresh.includes(one))),
    fresh.length > 0 && h("p", { key: "fresh" }, "Starting without state: ", h("strong", null, steps(fresh).join(", ")), ".",
      begun.some((name) => kept.includes(name)) && " Each sink has its own copy of the upstream state. Unchanged sinks keep theirs."),
    alike.length > 0 && h("p", { key: "alike" }, `This query handles deletes, so after a change it cannot reuse the state of ${steps(alike).join(", ")}.`),
    h("label", { key: "afresh", class: "choice" }, h("input", { type: "checkbox", name: "start-over", checked: this.startsOver, disabled: busy, onchange: () => this.choose({ startsOver: !this.startsOver, dropped: [], renamed: {}, kept: [] }) }),
      h("span", null, h("strong", null, "Start from the beginning"), h("small", null, STARTS_OVER))),
    keepable.length > 0 && this.keeping(keepable, busy),
    refused.length > 0 && h("p", { key: "drop" }, h("button", { type: "button", class: "danger", disabled: busy, onclick: () => this.choose({ dropped: [...this.dropped, ...refused] }) }, "Drop its state"),
      h("small", null, ` Drops ${refusedNames.join(", ")}. Rows that were already read will be missing from the results.`)),
    continuing.length > 0 && h("details", { key: "continuing" }, h("summary", null, "State that carries over"), list(continuing))];
  }

  /** The button that gives the state of the `refused` components to their successors, or keeps it despite a doubt. */
  keeping(refused, busy) {
    const renames = Object.fromEntries(refused.filter((one) => one.rename_to !== one.component).map((one) => [one.component, one.rename_to]));
    const doubted = refused.filter((one) => one.rename_to === one.component).map((one) => one.component);
    const keep = () => this.choose({ renamed: { ...this.renamed, ...renames }, kept: [...new Set([...this.kept, ...doubted])] });
    return h("p", { key: "keep" }, h("button", { type: "button", disabled: busy, onclick: keep }, "Keep its state"),
      h("small", null, " Choose this only if the stored values still mean the same."));
  }
}

/** The warnings and the changed settings in the answer of a dry run. */
export function review({ warnings = [], changed_settings: changed = {}, kept_settings: kept = {}, labels = {}, components }) {
  const shown = (value) => h("code", null, value === null ? "none" : JSON.stringify(value).replace(/\s*--hash=\w+:\w+/g, ""));
  const setting = (name, ...rest) => h("li", null, "Setting ", h("strong", null, name), rest);
  return [[...new Set(warnings)].map((text) => h("p", { key: text, class: "finding degraded" }, sentence(named(text.replace(/^warning: /, "").replace("deploy with --", "use the command line, with --"), labels, components)))),
    h("ul", { key: "settings", class: "outcomes" }, Object.entries(changed).map(([name, change]) => setting(name, " changes from ", shown(change.old), " to ", shown(change.new))),
      Object.entries(kept).filter(([, value]) => value !== null).map(([name, value]) => setting(name, " stays ", shown(value))))];
}

/** The text with the user's steps in place of the components of SQL. */
function named(text, labels, all) {
  return text.replace(/'([\w.-]+)'/g, (whole, name) => {
    const owner = [name, name.slice(0, name.lastIndexOf("."))].find((one) => Object.hasOwn(labels, one));
    const step = all.find((other) => other.component === owner && other.keeps_step_state)?.step;
    return owner ? `'${step ?? labels[owner]}'` : whole;
  });
}

/** A refusal for a step of SQL, whose user knows neither bolts nor partial aggregates. Types are shown only if nothing else differs. */
function inSqlTerms(why) {
  const [, step, ...contents] = /^the content of (\S+) was (.*), but is now (.*)$/.exec(why.replaceAll(/\bpartial (?=\w+\()/g, "")) ?? [];
  if (!step) return why.replace(/^no bolt has the state (\S+) any more/, "no step takes over the state of $1").replace(/^no bolt\b/, "no step");
  const untyped = contents.map((content) => content.replaceAll(/ [A-Z][A-Z ]+(\([\d, ]+\))?(\[\])*(?=,| \||$)/g, ""));
  const [before, now] = untyped[0] === untyped[1] ? contents : untyped;
  return `the state of ${step} holds ${before}, but the step now needs ${now}`;
}

function outcome({ component, result, why, fix, reason, rename_to: successor }, labels, all) {
  const isRenamed = successor && labelOf(labels, successor) !== labelOf(labels, component);
  const hint = isRenamed ? `It could continue as ${labelOf(labels, successor)}.` : "";
  const advice = fix && !CHOSEN_HERE.includes(reason) ? sentence(fix) : hint;
  const isPartial = result === "dropped" && all.some((other) => other.component === component && other.result === "continues");
  const isExplained = why && (result === "refused" || isPartial || !(Object.hasOwn(labels, component) || result === "continues"));
  return h("li", { class: ["refused", "dropped"].includes(result) && "bad" }, component && [h("strong", { title: component }, labelOf(labels, component)), isPartial ? " loses part of its state" : ` ${result}`],
    isExplained && h("small", null, sentence(named(Object.hasOwn(labels, component) ? inSqlTerms(why) : why, labels, all)), ` ${advice}`));
}

const LOSES_ROWS = "A step that starts over loses the rows it has seen so far, so its results will be incomplete.";
const STARTS_OVER = "Drop all state and reread the sources. Dead letters are kept. So is existing output, unless a new row has the same key or the sink owns its table. Files and tables without a key will contain duplicates.";
