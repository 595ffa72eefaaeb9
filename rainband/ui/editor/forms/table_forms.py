"""Writes CREATE TABLE from the values of a connector's form, and reads them from such a statement."""

from __future__ import annotations

import re
from contextlib import suppress

from rainband.connectors.generated.source import RATE
from rainband.connectors.registry import usable_connector
from rainband.core.config.masking import SECRET
from rainband.errors import UsageError
from rainband.errors.passwords import without_passwords
from rainband.ui.editor.forms.connector_forms import OPTION, connector_forms
from rainband.ui.editor.forms.fields import Values
from rainband.ui.editor.forms.sql_writing import (
    column_of,
    duration_in,
    guess_number,
    interval_of,
    is_cast_parameter,
    is_parameter,
    name_in,
    name_of,
    number_of,
    path_in,
    text_of,
)
from rainband.ui.editor.lexing import Tokens, fragment, match, say_the_same, source_of, split, tokens_of

BLANK: Values = {"columns": [], "time": "", "delay": "5 seconds", "key": []}
CREDENTIAL = re.compile(rf"{SECRET.pattern}|authorization|api-key|jaas", re.IGNORECASE)


def options_in(definition: Tokens) -> dict[str, Tokens]:
    """The options among the tokens that follow the name of a table."""
    for part in split(definition, "with")[1:2]:
        if found := match(part, "({options:any}) AS {query:any}") or match(part, "({options:any})"):
            pairs = [pair for pair in split(found["options"]) if len(pair) > 2 and pair[1].text == "="]
            return {pair[0].value.lower(): pair[2:] for pair in pairs}
    return {}


def read_table(definition: Tokens, side: str) -> Values | None:
    """The values for the tokens that follow the name of a table. None if they do not fit a form."""
    options = options_in(definition)
    connector = options["connector"][0].value.lower() if "connector" in options else ""
    if (connector, side) not in connector_forms():
        return None
    values: Values = {**BLANK, "columns": [], "connector": connector, "_written": {}}
    for name, value in options.items():
        values["_written"][name] = [shown := _shown(value), source_of(value)]
        values |= {OPTION + name: shown} if name != "connector" else {}
    schema = match(split(definition, "with")[0], "({parts:any})")
    for part in split(schema["parts"]) if schema else ():
        if found := match(part, "WATERMARK FOR {time:name} AS {again:name} - {delay}"):
            values |= {"time": path_in(found["time"]), "delay": duration_in(found["delay"])}
        elif found := match(part, "WATERMARK FOR {time:name} AS {again:name}"):
            values |= {"time": path_in(found["time"]), "delay": ""}
        elif found := match(part, "PRIMARY KEY ({key})"):
            values["key"] = list(map(path_in, split(found["key"])))
        elif part:
            if found := match(part, "{column:any} PRIMARY KEY"):
                part, values["key"], values["_is_key_inline"] = found["column"], [path_in(part[:1])], True
            values["columns"].append({"name": name_in(part), "type": source_of(part[1:])})
    with suppress(UsageError):
        if say_the_same(definition, tokens_of(write_table(values, side))):
            return values
    return None


def write_table(values: Values, side: str) -> str:
    """What follows the name of the table. Raises UsageError."""
    key, parts = list(map(_whole_column, values["key"])), []
    for row in values["columns"]:
        if row.get("type") and not row.get("name"):
            raise UsageError(f"a column of the type {row['type']:.60} has no name", "Enter one, or remove the column")
        if row.get("name"):
            parts.append(f"{name_of(row['name'])} {fragment(row.get('type', ''), 'the type') or 'TEXT'}")
            if values.get("_is_key_inline") and key == [name_of(row["name"])]:
                parts[-1], key = f"{parts[-1]} PRIMARY KEY", []
    if key:
        parts.append(f"PRIMARY KEY ({', '.join(key)})")
    if values["time"]:
        time = _whole_column(values["time"])
        delay = values["delay"] and f" - {interval_of(values['delay'], 'the wait for late rows')}"
        parts.append(f"WATERMARK FOR {time} AS {time}{delay}")
    schema = "(\n  " + ",\n  ".join(parts) + "\n) " if parts else ""
    return f"{schema}WITH ({', '.join(_options(values, side))})"


def about_table(connector: str, options: dict[str, Tokens]) -> str:
    """What its box says about it."""
    given = {name: value[0].value for name, value in options.items() if len(value) == 1}
    if connector == "generated":
        pace = f"{given['rows']} rows" if "rows" in given else f"{given.get('rate', RATE)} a second"
        return ", ".join(filter(None, [given.get("example"), pace]))
    named = getattr(usable_connector(connector), "named", "")
    places = [given.get(name) for name in ("path", named, "url")]
    return without_passwords(next(filter(None, places), "")).rstrip("/").rpartition("/")[2]


def _whole_column(path: str) -> str:
    """A key or a watermark cannot be a nested field, so a dot is part of the name."""
    return column_of(path) if len(tokens_of(path)) == 1 else name_of(path)


def _options(values: Values, side: str) -> list[str]:
    kinds = {field.name: field.kind for field in connector_forms()[values["connector"], side].fields}
    written = values.get("_written", {})
    given = {name.removeprefix(OPTION): value for name, value in values.items() if name.startswith(OPTION)}
    given["connector"] = written["connector"][0] if written else values["connector"]
    options = []
    for name in dict.fromkeys([*written, "connector", *given]):
        shown, sql = written.get(name, (None, ""))
        if given[name] != shown:
            sql = given[name] and _constant(name, given[name], kinds.get(OPTION + name, "text"))
        options += [f"{name} = {sql}"] * bool(sql)
    return options


def _shown(value: Tokens) -> str:
    """An option as its field shows it: a list with commas, and a mapping as lines of name=value."""
    if value[0].text == "[":
        return ", ".join(map(_shown, filter(None, split(value[1:-1]))))
    if value[0].text == "{":
        return "\n".join([f"{pair[0].value}={_shown(pair[2:])}" for pair in split(value[1:-1]) if len(pair) > 2])
    if value[0].kind == "parameter":
        return source_of(value)
    return value[0].value if len(value) == 1 and value[0].kind == "string" else source_of(value).lower()


def _constant(name: str, value: str, kind: str) -> str:
    pairs = [line.partition("=") for line in value.splitlines() if line.strip()] if kind in ("pairs", "list") else []
    if without_passwords(value) != value or any(equals and CREDENTIAL.search(key) for key, equals, _ in pairs):
        fix = "Put the whole value into a secret, and enter its name under secret"
        raise UsageError(f"the option {name} contains a password, which must not go into the file", fix)
    if is_parameter(value.strip()) or is_cast_parameter(value):
        return value.strip()
    if kind == "number" or (kind == "text_or_number" and guess_number(value)):
        return number_of(value, name)
    if kind == "flag":
        return "true" if value == "true" else "false"
    if kind == "list":
        return f"[{', '.join([_plain(item.strip()) for item in value.split(',') if item.strip()])}]"
    if kind == "pairs":
        if not all(equals for _, equals, _ in pairs):
            raise UsageError(f"{name} has a line without =", "Use one name=value on each line")
        return "{" + ", ".join([f"{text_of(key.strip())}: {_plain(item.strip())}" for key, _, item in pairs]) + "}"
    return text_of(value)


def _plain(value: str) -> str:
    return value if value in ("true", "false") else guess_number(value) or text_of(value)
