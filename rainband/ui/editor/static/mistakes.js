// The mistakes in a flow, each with its step, its field and its fix. They mark their boxes, and block a deploy.

import { button } from "./controls.js";
import { h } from "./dom.js";
import { NAME } from "./inputs.js";
import { sentence, words } from "./words.js";

const OWN_LABELS = { step: "Step name", module: "Python code", definition: "Definition" };

/** A message may begin with a name of the user's, which must keep its case. */
const statement = (message) => (/^(the|this|there|these|an?|no|in|syntax) /.test(message) ? sentence(message) : message[0] + sentence(message).slice(1));

/** Whether a form's input belongs to a form that a step still has. */
export const hasForm = (draft, { step, kind }) => !!draft.step(step) && [NAME, draft.step(step).kind].includes(kind);

/** What was typed and could not be applied or saved. Each has the `input` that holds it. */
export function refusedInputs(draft) {
  const refused = [];
  for (const input of draft.inputs.unappliedForms) {
    const { step, error, values, unapplied } = input;
    if (!hasForm(draft, input)) {
      const typed = [...unapplied].map((field) => (typeof values[field] === "string" ? values[field] : JSON.stringify(values[field])));
      refused.push({ step, input, message: "the form into which this was typed is gone", fix: "Copy what you need, or undo the last change", typed: typed.join("\n") });
    } else if (error) {
      const field = error.code === "field_refused" ? error.reason : [...unapplied][0];
      refused.push({ step, input, field, message: error.message, fix: error.fix });
    }
  }
  for (const input of draft.inputs.unsavedModules.filter((module) => module.error)) {
    const step = draft.steps.find((one) => one.module === input.name)?.name;
    refused.push({ step, input, field: "module", message: input.error.message, fix: input.error.fix });
  }
  return refused;
}

/** The error of a step's preview, if it has one. */
export function previewMistake(draft, step) {
  const error = draft.previews.get(step)?.error;
  return error && { ...error, step };
}

/** The reasons not to deploy. A source that only the workers can read is none, and neither is a limit of previews. */
export function blockingMistakes(draft) {
  const refused = refusedInputs(draft);
  const previewed = draft.steps.filter(({ name }) => !draft.previews.get(name)?.needs_rows && !refused.some(({ step }) => step === name)).map(({ name }) => previewMistake(draft, name));
  const errors = [...previewed, ...draft.errors].filter((error) => error?.line && error.reason !== "preview_stopped");
  return [...refused, ...errors];
}

/** The message, after the names of its step and its field, and then the `actions`. */
export function mistakeView(page, { step, field, message, fix, typed }, ...actions) {
  const fields = (page.draft.step(step) && page.formOf(page.draft.step(step))?.fields) ?? [];
  const label = fields.find(({ name }) => name === field)?.label ?? OWN_LABELS[field];
  const place = [step, label].filter(Boolean).join(" › ");
  return h("p", { class: "problem", role: "alert" }, place && h("b", null, `${place}: `), h("strong", null, words(statement(message))), " ",
    fix && words(sentence(fix)), typed && h("code", { class: "typed" }, typed), actions.filter(Boolean).map((action) => [" ", action]));
}

/** A refused input, with the buttons that lead to it and that give it up. */
export function refusedView(page, mistake) {
  const { step, input } = mistake;
  const discard = () => { page.draft.inputs.discard(input); page.draw(); };
  return mistakeView(page, mistake, step !== page.chosen && page.draft.step(step) && button("Show", () => page.choose(step)), button("Discard my input", discard));
}
