// The dialog that adds a source, or a step or a sink after another step.

import { h } from "./dom.js";
import { icon } from "./icons.js";

export function menu(page) {
  const { after } = page.adding;
  const readers = page.draft.steps.filter((step) => step.inputs.includes(after)).map((step) => step.name);
  const close = () => { page.adding = null; page.draw(); };
  const pick = (form) => (event) => {
    const dialog = event.target.closest("dialog");
    const place = dialog.querySelector("select")?.value;
    dialog.close();
    page.add(form, after, place ? [readers[Number(place) - 1]] : []);
  };
  const forms = page.listed.forms.filter((form) => (form.kind === "source") === !after);
  const card = (hasHelp) => (form) => h("li", null, h("button", { type: "button", autofocus: form === forms[0], title: !hasHelp && form.help, onclick: pick(form) },
    h("strong", null, icon(form), form.title), hasHelp && h("span", null, form.help)));
  const groups = (fits, hasHelp) => [...Map.groupBy(forms.filter(fits), (form) => form.group)].map(([name, own]) =>
    h("section", { class: name && "group" }, name && h("h4", null, name), h("ul", { class: hasHelp ? "cards" : "cards small" }, own.map(card(hasHelp)))));
  const title = after ? `Add after ${after}` : "Add a source";
  return h("dialog", { key: "menu", class: "wide choices", "aria-label": title, ref: (dialog) => dialog.showModal(), onclose: close, onkeydown: walk },
    h("h2", null, title),
    readers.length > 0 && h("label", null, h("span", null, "Insert the step"), h("select", null,
      readers.map((name, index) => h("option", { value: index + 1 }, `between ${after} and ${name}`)), h("option", { value: "" }, "on a new branch"))),
    after ? [h("h3", null, "Steps transform rows"), groups((form) => !form.connector, true), h("h3", null, "Sinks write rows, and show them live as a table or chart"), groups((form) => form.connector, false)]
      : groups(() => true, true),
    h("footer", null, h("button", { type: "button", onclick: (event) => event.target.closest("dialog").close() }, "Cancel")));
}

/** Arrows move among the choices, and a letter goes to the next one that begins with it. */
function walk(event) {
  const all = [...event.currentTarget.querySelectorAll(".cards button")];
  const at = all.indexOf(event.target);
  if (at < 0 || event.ctrlKey || event.metaKey) return;
  const move = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
  const next = move ? all.at((at + move) % all.length) : /^\w$/.test(event.key) && [...all.slice(at + 1), ...all].find((one) => one.innerText.toLowerCase().startsWith(event.key.toLowerCase()));
  if (next) { event.preventDefault(); next.focus(); }
}
