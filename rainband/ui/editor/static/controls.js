// One control for each kind of field. What the fields are comes from the server.

import { h } from "./dom.js";

const UNITS = ["millisecond", "second", "minute", "hour", "day"];
const PLAIN = { autocomplete: "off", spellcheck: "false" };

export const button = (text, onclick, more) => h("button", { type: "button", onclick, ...more }, text);

/** Whether the other `values` call for this field. A condition without values asks for any that is not empty. */
export const applies = (field, values) =>
  Object.entries(field.when).every(([name, wanted]) => (wanted.length ? wanted.includes(values[name]) : values[name]));

/** A flag without a default may also be left unset, which a checkbox cannot show. */
export const isSelect = (field) => field.kind === "flag" && !field.placeholder;

/** The control of a field. `set(value, isTyping)` takes a new value. `around` has `columns(field)`, `inputs` and `suggestions(field)`. */
export const control = (field, value, set, around) => CONTROLS[field.kind](field, value, set, around);

/** A column as its user spells it, without the quotes of SQL. */
export const unquoted = (path) => path.replace(/"((?:[^"]|"")*)"/g, (_, name) => name.replaceAll('""', '"'));

const named = (field) => ({ name: field.name, "aria-label": field.label });
const typed = (field, value, set) => ({
  ...named(field), ...PLAIN, value: value ?? "", placeholder: field.placeholder, required: field.is_required,
  oninput: (event) => set(event.target.value, true), onchange: (event) => set(event.target.value),
});

function line(field, value, set, around) {
  const offered = [...field.choices, ...around.suggestions(field)];
  const list = offered.length > 0 && `offered-${field.name}`;
  return [h("input", { ...typed(field, value, set), list, class: field.kind === "sql" && "code", inputmode: field.kind === "number" && "decimal" }),
    list && h("datalist", { id: list }, offered.map((one) => h("option", { value: one })))];
}

function select(field, value, set, choices, labelOf = (one) => one) {
  const all = [...new Set([...choices, value ?? choices[0]])];
  const blank = field.placeholder || (field.of ? "choose …" : "none");
  // Options may come later than the value, so it is set after each update.
  return h("select", { ...named(field), paint: (element) => { element.value = value ?? all[0]; }, onchange: (event) => set(event.target.value) },
    all.map((one) => h("option", { key: one, value: one }, one ? labelOf(one) : blank)));
}

/** They keep the order in which they were chosen. */
function chips(field, chosen, set, choices, labelOf = (one) => one) {
  const all = [...new Set([...choices, ...chosen])];
  const turn = (one) => set(chosen.includes(one) ? chosen.filter((other) => other !== one) : [...chosen, one]);
  return h("div", { class: "chips", role: "group", ...named(field) }, !all.length && h("small", null, "No columns are known yet."),
    all.map((one) => h("label", { key: one }, h("input", { type: "checkbox", checked: chosen.includes(one), onchange: () => turn(one) }), labelOf(one))));
}

const CONTROLS = {
  text: line, number: line, text_or_number: line, sql: line,
  list(field, value, set, around) {
    if (!field.choices.length) return line({ ...field, placeholder: field.placeholder || "one, two" }, value, set, around);
    return chips(field, value ? value.split(", ") : [], (chosen) => set(chosen.join(", ")), field.choices);
  },
  flag(field, value, set) {
    if (isSelect(field)) return select({ ...field, placeholder: "not set" }, value ?? "", set, ["", "true", "false"], (one) => (one === "true" ? "yes" : "no"));
    return h("input", { type: "checkbox", ...named(field), checked: (value || field.placeholder) === "true",
      onchange: ({ target }) => set(String(target.checked) === field.placeholder ? "" : String(target.checked)) });
  },
  pairs: (field, value, set) => h("textarea", { ...typed(field, value, set), rows: 2, class: "code", placeholder: "name=value" }),
  query: (field, value, set) => [
    h("textarea", { ...typed(field, value.replace(/\r\n?/g, "\n"), set), rows: 9, class: "code", onkeydown: (event) => { if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) set(event.target.value); } }),
    h("button", { type: "button", title: "Ctrl+Enter", onclick: () => set(value) }, "Apply")],
  choice: (field, value, set) => select(field, value ?? (field.choices.includes("") ? "" : undefined), set, field.choices),
  input: (field, value, set, around) => select(field, value, set, value ? around.inputs : ["", ...around.inputs]),
  inputs: (field, value, set, around) => chips(field, value, set, around.inputs),
  column(field, value, set, around) {
    const all = around.columns(field);
    const fitting = all.filter((column) => !field.family || column.family === field.family);
    return [select(field, value ?? "", set, ["", ...fitting.map((column) => column.path)], unquoted),
      all.length > 0 && !fitting.length && h("small", null, "There is no timestamp column. Change a column's type in the source, or add a computed column there.")];
  },
  columns: (field, value, set, around) => chips(field, value, set, [...field.choices, ...around.columns(field).map((column) => column.path)], unquoted),
  duration(field, value, set) {
    const [, amount = "", unit] = /^(.*) (\w+?)s?$/.exec(value) ?? [];
    const joined = (number, name) => number.trim() && `${number.trim()} ${name}${number.trim() === "1" ? "" : "s"}`;
    // A value without an amount has no unit either. Then the list keeps the one that it shows.
    const enter = (isTyping) => ({ target }) => set(joined(target.value, target.nextSibling.value), isTyping);
    return h("div", { class: "pair" }, h("input", { ...typed(field, amount, set), oninput: enter(true), onchange: enter(false), inputmode: "numeric" }),
      h("select", { name: `${field.name} unit`, "aria-label": `${field.label}: unit`, paint: (list) => { if (unit) list.value = unit; }, onchange: ({ target }) => set(joined(amount || "1", target.value)) },
        UNITS.map((name) => h("option", { key: name, value: name, selected: name === "second" }, `${name}s`))));
  },
  rows(field, given, set, around) {
    const blank = Object.fromEntries(field.fields.map((one) => [one.name, one.kind === "choice" ? one.choices[0] : ""]));
    const rows = given.length || !field.is_required ? given : [blank];
    const change = (index, one) => (value, isTyping) => {
      const row = { ...rows[index], [one.name]: value };
      const column = around.columns(field.fields[0]).find(({ path }) => path === row.column);
      set(rows.with(index, column ? { ...row, family: column.family } : row), isTyping); // which says whether a value is text
    };
    return h("div", { class: "list", role: "group", ...named(field) },
      rows.map((row, index) => h("div", { class: "entry" },
        field.fields.filter((one) => applies(one, row)).map((one) => h("span", { key: one.name, class: `is-${one.kind}` }, control(one, row[one.name], change(index, one), around))),
        h("button", { key: "remove", type: "button", class: "remove", "aria-label": "Remove", title: "Remove", onclick: () => set(rows.toSpliced(index, 1)) }, "×"))),
      h("button", { type: "button", class: "more", onclick: () => set([...rows, blank]) }, `+ ${field.placeholder}`));
  },
};
