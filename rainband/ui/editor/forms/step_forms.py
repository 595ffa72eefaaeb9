"""The forms of views. Each kind of step can write its query from the form's values, and read them from a query.

A query fits a form only if writing the values that were read says the same. So no form can lose a part of a query.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass

from rainband.errors import UsageError
from rainband.sql.syntax import unique
from rainband.ui.editor.forms.fields import Column, Field, Form, Values
from rainband.ui.editor.forms.sql_writing import (
    MISSING,
    NUMBER_FIX,
    column_of,
    duration_in,
    guess_number,
    interval_of,
    is_cast_parameter,
    is_parameter,
    name_in,
    name_of,
    path_in,
    text_of,
    write_number,
)
from rainband.ui.editor.lexing import (
    Tokens,
    fragment,
    is_path,
    match,
    outermost,
    say_the_same,
    source_of,
    split,
    tokens_of,
)

ANY_SQL, EMPTY, NOT_EMPTY = "SQL condition", "is missing", "is present"
TESTS = {
    "is": "{column} = {value}",
    "is not": "{column} <> {value}",
    "is above": "{column} > {value}",
    "is at least": "{column} >= {value}",
    "is below": "{column} < {value}",
    "is at most": "{column} <= {value}",
    "contains": "contains({column}, {value})",
    "does not contain": "NOT contains({column}, {value})",
    "starts with": "starts_with({column}, {value})",
    EMPTY: "{column} IS NULL",
    NOT_EMPTY: "{column} IS NOT NULL",
}
TEXT_TESTS = ("contains", "does not contain", "starts with")
COUNT = "count of rows"
AGGREGATES = {
    COUNT: "count(*)",
    "sum": "sum({column})",
    "average": "avg({column})",
    "minimum": "min({column})",
    "maximum": "max({column})",
    "median": "median({column})",
    "count of distinct": "count(DISTINCT {column})",
    "count of values": "count({column})",
}
WINDOWS = {"tumbling": "TUMBLE", "hopping": "HOP", "session": "SESSION"}
JOINS = {"only rows with a match": "JOIN", "all rows of the first input": "LEFT JOIN"}
BOUNDS = ("window_start", "window_end")
FOUND = "found"  # the alias that tells a look-up from a join

INPUT = Field("input", "Input", "input")
RESULTS = Field(
    "results", "Results", "rows", placeholder="Add a result",
    fields=(
        Field("function", "Function", "choice", choices=tuple(AGGREGATES)),
        Field("column", "Column", "column", when={"function": tuple(AGGREGATES)[1:]}),
        Field("name", "Result name", placeholder="name (optional)"),
    ),
)  # fmt: skip
TAKE = Field("take", "Columns to add", "columns", "If you choose none, all are added.", of="other")
KEYS = Field(
    "keys", "Rows match if these are equal", "rows", placeholder="Add a pair of columns", is_required=True,
    fields=(Field("left", "Input column", "column"), Field("right", "Other column", "column", of="other")),
)  # fmt: skip


@dataclass(frozen=True)
class Kind:
    """`start` gives the values of a new step, from the columns of its input. `write` raises UsageError."""

    form: Form
    name: str
    write: Callable[[Values], str]
    read: Callable[[Tokens], Values | None]
    start: Callable[[Sequence[Column]], Values]
    summary: Callable[[Values], str]


def _first(columns: Sequence[Column], family: str) -> str:
    return next((column.path for column in columns if column.family == family), "")


def _unused(name: str, columns: Sequence[Column]) -> str:
    return unique(name, [column.path for column in columns])


def _chosen(choices: dict[str, str], value: str) -> str:
    if value not in choices:
        raise UsageError(f"there is no choice {value!r:.60}", f"Choose one of: {', '.join(choices)}")
    return choices[value]


def _with_name(item: Tokens) -> tuple[Tokens, str]:
    found = match(item, "{value} AS {name:name}")
    return (found["value"], name_in(found["name"])) if found else (item, "")


def _named(sql: str, name: str) -> str:
    return f"{sql} AS {name_of(name)}" if name else sql


def _select(items: Sequence[str], source: str, *clauses: str) -> str:
    return "\n".join([f"SELECT {', '.join(items)}", f"FROM {source}", *filter(None, clauses)])


def _write_condition(row: Values, is_alone: bool) -> str:
    value, test = row.get("value", ""), row.get("test", "is")
    if test == ANY_SQL:
        sql = fragment(value, "the condition")
        is_compound = any(token.word in ("and", "or") for _, token in outermost(tokens_of(sql)))
        return f"({sql})" if is_compound and not is_alone else sql
    if not (row.get("column") or value):
        return ""
    pattern = _chosen(TESTS, test)
    sql = _write_value(row, test) if "{value}" in pattern else ""
    return pattern.format(column=column_of(row.get("column", "")), value=sql)


def _write_value(row: Values, test: str) -> str:
    """A column of numbers is never compared with text, because SQL would round that to the column's type."""
    value: str = row.get("value", "")
    family = row.get("family", "") if test != "starts with" else "text"
    if is_parameter(value.strip()) or is_cast_parameter(value):
        return value.strip()
    if family == "number" and test not in TEXT_TESTS:
        if not (number := write_number(value)) and value.strip():
            raise UsageError(f"the column {row.get('column')} is a number, but {value!r:.60} is not", NUMBER_FIX)
        return number or MISSING
    if family in ("", "number") and (number := guess_number(value)):
        return number
    if family in ("", "flag") and value in ("true", "false"):
        return value
    return text_of(value) if value or row.get("_is_blank") else MISSING


def _read_condition(tokens: Tokens) -> Values:
    for test, pattern in TESTS.items():
        if found := match(tokens, pattern.replace("{column}", "{column:path}")):
            value = found.get("value", ())
            is_text = len(value) == 1 and value[0].kind == "string"
            row = {"column": path_in(found["column"]), "test": test, "family": "text" * is_text}
            row["value"] = value[0].value if is_text else source_of(value).replace(MISSING, "")
            if not is_text and write_number(row["value"]) != guess_number(row["value"]):
                row["family"] = "number"  # only a number is written as 1e3 without quotes
            row |= {"_is_blank": "yes"} if is_text and not row["value"] else {}
            if say_the_same(tokens, tokens_of(_write_condition(row, True))):
                return row
    return {"column": "", "test": ANY_SQL, "value": source_of(tokens)}


def _write_filter(values: Values) -> str:
    rows = values["conditions"]
    conditions = filter(None, [_write_condition(row, len(rows) == 1) for row in rows])
    joint = " OR " if values["joint"] == "any condition holds" else " AND "
    return _select(["*"], name_of(values["input"]), f"WHERE {joint.join(conditions) or 'true'}")


def _read_filter(tokens: Tokens) -> Values | None:
    if not (found := match(tokens, "SELECT * FROM {input:name} WHERE {condition}")):
        return None
    condition = found["condition"]
    words = {token.word for _, token in outermost(condition)}
    parts = [condition] if words & {"between", "case"} else split(condition, "or" if "or" in words else "and")
    if not all(parts):
        return None
    rows = [] if source_of(condition).lower() == "true" else list(map(_read_condition, parts))
    joint = "any condition holds" if "or" in words and len(parts) > 1 else "all conditions hold"
    return {"input": name_in(found["input"]), "conditions": rows, "joint": joint}


def _about_filter(values: Values) -> str:
    parts = [
        row["value"] if row["test"] == ANY_SQL else f"{row['column']} {row['test']} {row['value']}".strip()
        for row in values["conditions"]
    ]
    return (" or " if values["joint"].startswith("any") else " and ").join(parts) or "keeps all rows"


def _write_compute(values: Values) -> str:
    rows = [(row.get("expression", ""), row.get("name", "")) for row in values["columns"]]
    rows = [(sql if tokens_of(sql) else MISSING, name) for sql, name in rows if name or tokens_of(sql)]
    added = [_named(fragment(sql, "the expression"), name) for sql, name in rows]
    return _select([*(map(column_of, values["keep"]) if values["keep"] else ["*"]), *added], name_of(values["input"]))


def _read_compute(tokens: Tokens) -> Values | None:
    if not (found := match(tokens, "SELECT {items} FROM {input:name}")) or tokens[1].word in ("distinct", "all"):
        return None
    items, keep = split(found["items"]), []
    if source_of(items[0]) == "*":
        del items[0]
    else:
        while items and is_path(items[0]):
            keep.append(path_in(items.pop(0)))
    rows = [{"name": name, "expression": source_of(value)} for value, name in map(_with_name, items)]
    rows = [{**row, "expression": ""} if row["expression"] == MISSING else row for row in rows]
    return {"input": name_in(found["input"]), "keep": keep, "columns": rows}


def _write_split(values: Values) -> str:
    items = column_of(values["column"])
    if values["separator"]:
        items = f"string_split({items}, {text_of(values['separator'])})"
    return _select(["*", _named(f"unnest({items})", values["name"] or "item")], name_of(values["input"]))


def _read_split(tokens: Tokens) -> Values | None:
    for items in ("{column:path}", "string_split({column:path}, {separator})"):
        if found := match(tokens, f"SELECT *, unnest({items}) AS {{name:name}} FROM {{input:name}}"):
            values = {"input": name_in(found["input"]), "column": path_in(found["column"])}
            separator = found["separator"][0].value if "separator" in found else ""
            return {**values, "name": name_in(found["name"]), "separator": separator}
    return None


def _start_split(columns: Sequence[Column]) -> Values:
    if column := _first(columns, "list"):
        plural = tokens_of(column)[-1].value
        name = plural[:-1] if plural[1:].endswith("s") else "item"
        return {"column": column, "separator": "", "name": _unused(name, columns)}
    return {"column": _first(columns, "text"), "separator": " ", "name": _unused("word", columns)}


def _write_join(values: Values, aliases: Sequence[str] = ("a", "b")) -> str:
    a, b = map(name_of, values.get("_aliases", aliases))
    pairs = [row for row in values["keys"] if row.get("left") or row.get("right")] or [{}]
    keys = [(column_of(row.get("left", "")), column_of(row.get("right", ""))) for row in pairs]
    conditions = [f"{a}.{left} = {b}.{right}" for left, right in keys]
    if values.get("within"):
        time, span = f"{a}.{column_of(values['time'])}", interval_of(values["within"], "the time between the rows")
        conditions.append(f"{b}.{column_of(values['other_time'])} BETWEEN {time} - {span} AND {time} + {span}")
    repeated = ", ".join(dict.fromkeys([right for left, right in keys if left == right]))
    added = [f"{b}.{column_of(column)}" for column in values["take"]] or [
        f"{b}.*" + f" EXCLUDE ({repeated})" * bool(repeated)
    ]
    join = f"{_chosen(JOINS, values['keeps'])} {name_of(values['other'])} AS {b} ON {' AND '.join(conditions)}"
    return _select([f"{a}.*", *added], f"{name_of(values['input'])} AS {a}", join)


def _read_join(tokens: Tokens, is_lookup: bool = False) -> Values | None:
    for keeps, join in JOINS.items():
        tables = f"{{input:name}} AS {{a:name}} {join} {{other:name}} AS {{b:name}}"
        found = match(tokens, f"SELECT {{items}} FROM {tables} ON {{on}}")
        if not found or (name_in(found["b"]) == FOUND) != is_lookup:
            continue
        values: Values = {name: name_in(found[name]) for name in ("input", "other")}
        values |= {"keeps": keeps, "_aliases": [name_in(found["a"]), name_in(found["b"])]}
        values |= {"within": "", "time": "", "other_time": "", "keys": []}
        between = "{b:name}.{other_time:path} BETWEEN {a:name}.{time:path} - {span} AND {end}"
        if not is_lookup and (timed := match(found["on"], f"{{on}} AND {between}")):
            values |= {name: path_in(timed[name]) for name in ("time", "other_time")}
            values["within"], found["on"] = duration_in(timed["span"]), timed["on"]
        for part in split(found["on"], "and"):
            if pair := match(part, "{a:name}.{left:path} = {b:name}.{right:path}"):
                values["keys"].append({side: path_in(pair[side]) for side in ("left", "right")})
        return {**values, "take": [path_in(item[2:]) for item in split(found["items"]) if is_path(item)]}
    return None


def _start_join(keeps: int) -> Values:
    blank = dict.fromkeys(("other", "within", "time", "other_time"), "")
    return {**blank, "keeps": list(JOINS)[keeps], "keys": [], "take": []}


def _about_join(values: Values) -> str:
    return f"{values['other']} by {', '.join([row['left'] for row in values['keys']])}" if values["other"] else ""


def _automatic_name(row: Values) -> str:
    """Such as sum_amount. It follows the function and the column, unless the user has named the result."""
    function = row.get("function", COUNT)
    return "n" if function == COUNT else "_".join(re.findall(r"\w+", f"{function} {row.get('column', '')}".lower()))


def _write_result(row: Values) -> str:
    call = _chosen(AGGREGATES, row.get("function", COUNT)).format(column=column_of(row.get("column", "")))
    return _named(call, row.get("name") or ("" if row.get("_is_unnamed") else _automatic_name(row)))


def _write_groups(values: Values, source: str, keys: Sequence[str]) -> str:
    results = list(map(_write_result, values["results"]))
    columns = list(map(column_of, keys))
    group = f"GROUP BY {', '.join(columns) if values.get('_is_listed') else 'ALL'}"
    return _select([*columns, *results] or ["count(*)"], source, group * bool(columns))


def _read_groups(items: Tokens, group: Tokens) -> Values:
    keys, results = [], []
    for item in split(items):
        value, name = _with_name(item)
        keys += [path_in(item)] if is_path(item) else []
        for function, pattern in AGGREGATES.items():
            if (found := match(value, pattern.replace("{column}", "{column:path}"))) is not None:
                row = {"function": function, "column": path_in(found.get("column", ()))}
                row["name"] = "" if name == _automatic_name(row) else name
                results.append(row if name else {**row, "_is_unnamed": "yes"})
    return {"by": keys, "results": results, "_is_listed": bool(group) and group[0].word != "all"}


def _write_window(values: Values) -> str:
    lengths = [interval_of(values["size"], "the length of the window")]
    if values["window"] == "hopping":
        lengths.insert(0, interval_of(values["step"], "the step of the window"))
    call = ", ".join([name_of(values["input"]), column_of(values["time"]), *lengths])
    # Without a bound, the groups would not be per window.
    keys = values["by"] if set(BOUNDS) & set(values["by"]) else [BOUNDS[0], *values["by"]]
    return _write_groups(values, f"{_chosen(WINDOWS, values['window'])}({call})", keys)


def _read_window(tokens: Tokens) -> Values | None:
    for window, function in WINDOWS.items():
        call = f"{function}({{input:name}}, {{time:path}}, {{lengths}})"
        if found := match(tokens, f"SELECT {{items}} FROM {call} GROUP BY {{group}}"):
            lengths = list(map(duration_in, split(found["lengths"])))
            values = {"input": name_in(found["input"]), "time": path_in(found["time"]), "window": window}
            return {**values, "step": lengths[0], "size": lengths[-1], **_read_groups(found["items"], found["group"])}
    return None


def _start_groups() -> Values:
    return {"by": [], "results": [{"function": COUNT, "column": "", "name": ""}]}


def _read_total(tokens: Tokens) -> Values | None:
    pattern = "SELECT {items} FROM {input:name}"
    found = match(tokens, pattern + " GROUP BY {group}") or match(tokens, pattern)
    return found and {"input": name_in(found["input"]), **_read_groups(found["items"], found.get("group", ()))}


def _about_groups(values: Values, *per: str) -> str:
    results = [f"{row['function']} {row['column']}".replace(COUNT, "count").strip() for row in values["results"]]
    keys = [*[key for key in values["by"] if not per or key not in BOUNDS], *per]
    return ", ".join(results) + f" per {', '.join(keys)}" * bool(keys)


def _write_top(values: Values) -> str:
    per = f"PARTITION BY {', '.join(map(column_of, values['per']))} " * bool(values["per"])
    order = column_of(values["column"]) + " DESC" * (values["order"] != "lowest")
    count = write_number(values["count"])
    if not re.fullmatch(r"[1-9][0-9]*", count):
        raise UsageError(f"the number of rows is {values['count']!r:.60}", "Enter a whole number, 1 or more")
    rank = f"QUALIFY row_number() OVER ({per}ORDER BY {order}) <= {count}"
    return _select(["*"], name_of(values["input"]), rank)


def _read_top(tokens: Tokens) -> Values | None:
    for per in ("PARTITION BY {per} ", ""):
        for order, direction in (("highest", " DESC"), ("lowest", "")):
            rank = f"row_number() OVER ({per}ORDER BY {{column:path}}{direction})"
            if found := match(tokens, f"SELECT * FROM {{input:name}} QUALIFY {rank} <= {{count}}"):
                values = {"input": name_in(found["input"]), "column": path_in(found["column"]), "order": order}
                return {
                    **values,
                    "count": source_of(found["count"]),
                    "per": list(map(path_in, split(found.get("per", ())))),
                }
    return None


def _start_top(columns: Sequence[Column]) -> Values:
    per = [column.path for column in columns if column.path in BOUNDS][:1]
    return {"count": "3", "order": "highest", "column": _first(columns[::-1], "number"), "per": per}


def _write_merge(values: Values) -> str:
    inputs = [*values["inputs"], "", ""][: max(2, len(values["inputs"]))]
    union = "\nUNION ALL\n" if values.get("_by_position") else "\nUNION ALL BY NAME\n"
    return union.join([f"SELECT * FROM {name_of(name)}" for name in inputs])


def _read_merge(tokens: Tokens) -> Values | None:
    parts = split(tokens, "union")
    if len(parts) < 2 or not all(parts):
        return None
    names = [name_in(part[-1:]) for part in parts]
    return {"inputs": list(filter(None, names)), "_by_position": [token.word for token in parts[1][1:2]] != ["by"]}


def _write_python(values: Values) -> str:
    call = f"{name_of(values['_function'])}({', '.join(map(column_of, values['arguments']))})"
    return _select(["*", _named(call, values["name"] or "result")], name_of(values["input"]))


def _read_python(tokens: Tokens) -> Values | None:
    for arguments in ("{arguments}", ""):
        if found := match(tokens, f"SELECT *, {{function:name}}({arguments}) AS {{name:name}} FROM {{input:name}}"):
            values = {"input": name_in(found["input"]), "name": name_in(found["name"])}
            columns = list(map(path_in, split(found.get("arguments", ()))))
            return {**values, "_function": name_in(found["function"]), "arguments": columns}
    return None


def _start_python(columns: Sequence[Column]) -> Values:
    column = _first(columns, "text") or _first(columns, "number")
    return {"arguments": [column] if column else [], "name": _unused("result", columns)}


# fmt: off
# A query gets the first kind that it fits.
KINDS = {kind.form.kind: kind for kind in (
    Kind(
        Form("filter", "Filter", "Keeps the rows that meet conditions.", (
            INPUT,
            Field("conditions", "Conditions", "rows", placeholder="Add a condition", is_required=True, fields=(
                Field("column", "Column", "column", when={"test": tuple(TESTS)}),
                Field("test", "Test", "choice", choices=(*TESTS, ANY_SQL)),
                Field("value", "Value", placeholder="value", when={"test": (*list(TESTS)[:-2], ANY_SQL)}),
            )),
            Field("joint", "Keep a row if", "choice", choices=("all conditions hold", "any condition holds")),
        )),
        "filtered", _write_filter, _read_filter, lambda _: {"conditions": [], "joint": ""}, _about_filter,
    ),
    Kind(
        Form("split", "Split a list", "Emits one row per item of a list, or per part of a string.", (
            INPUT,
            Field("column", "List or text to split", "column"),
            Field("separator", "Separator", help="For text, such as a space or a comma. Lists need none."),
            Field("name", "New column name"),
        )),
        "items", _write_split, _read_split, _start_split, lambda values: f"one row per {values['name']}",
    ),
    Kind(
        Form("window", "Window", "Counts, sums or averages the rows in each time window.", (
            INPUT,
            Field("time", "Event time", "column", family="time"),
            Field("window", "Window type", "choice", choices=tuple(WINDOWS),
                  help="Tumbling windows are back to back, hopping windows overlap, and sessions end after a gap."),
            Field("size", "Length", "duration"),
            Field("step", "Start a window every", "duration", when={"window": ("hopping",)}),
            Field("by", "Group by", "columns", choices=BOUNDS),
            RESULTS,
        )),
        "windows", _write_window, _read_window,
        lambda columns: {"time": _first(columns, "time"), "window": "tumbling", "size": "1 minute", **_start_groups()},
        lambda values: _about_groups(values, "session" if values["window"] == "session" else values["size"]),
    ),
    Kind(
        Form("total", "Total", "Counts, sums or averages all rows so far.", (
            INPUT, Field("by", "Group by", "columns"), RESULTS,
        )),
        "totals", lambda values: _write_groups(values, name_of(values["input"]), values["by"]), _read_total,
        lambda _: _start_groups(), _about_groups,
    ),
    Kind(
        Form("top", "Top n", "Keeps the rows with the highest or the lowest values.", (
            INPUT,
            Field("count", "Number of rows", "number"),
            Field("order", "Keep the", "choice", choices=("highest", "lowest")),
            Field("column", "Values of", "column"),
            Field("per", "Group by", "columns"),
        )),
        "top", _write_top, _read_top, _start_top,
        lambda values: f"{values['count']} {values['order']} by {values['column']}",
    ),
    Kind(
        Form("lookup", "Look up", "Adds columns from the matching row of a table.", (
            INPUT, Field("other", "Look up in", "input", "A source that reads a database table or a file."), KEYS, TAKE,
            Field("keeps", "Keep", "choice", choices=tuple(JOINS)),
        )),
        "looked_up", lambda values: _write_join(values, ("a", FOUND)), lambda tokens: _read_join(tokens, True),
        lambda _: _start_join(1), _about_join,
    ),
    Kind(
        Form("join", "Join", "Pairs the rows of two streams that have the same key.", (
            INPUT, Field("other", "Other input", "input"), KEYS, TAKE,
            Field("keeps", "Keep", "choice", choices=tuple(JOINS)),
            Field("within", "At most this far apart", "duration", "Without a limit, the join never drops a row."),
            Field("time", "Time in the input", "column", family="time", when={"within": ()}),
            Field("other_time", "Time in the other input", "column", family="time", of="other", when={"within": ()}),
        )),
        "joined", _write_join, _read_join, lambda _: _start_join(0), _about_join,
    ),
    Kind(
        Form("merge", "Merge", "Combines the rows of several steps into one stream.", (
            Field("inputs", "Inputs", "inputs"),
        )),
        "merged", _write_merge, _read_merge, lambda _: {}, lambda values: ", ".join(values["inputs"]),
    ),
    Kind(
        Form("python", "Python", "Adds a column that a Python function computes.", (
            INPUT,
            Field("arguments", "Arguments", "columns", "They are passed in the order in which you choose them."),
            Field("name", "New column name"),
        )),
        "python", _write_python, _read_python,
        _start_python,
        lambda values: f"{values['_function']}({', '.join(values['arguments'])})",
    ),
    Kind(
        Form("compute", "Compute", "Adds columns with formulas, or keeps only some columns.", (
            INPUT,
            Field("columns", "New columns", "rows", "A formula is SQL, such as `cents / 100` or `lower(name)`.",
                  "Add a column", is_required=True, fields=(
                Field("name", "Name", placeholder="name"), Field("expression", "Formula", "sql", placeholder="formula"),
            )),
            Field("keep", "Columns to keep", "columns", "If you choose none, all are kept."),
        )),
        "computed", _write_compute, _read_compute, lambda _: {"columns": [], "keep": []},
        lambda values: ", ".join([row["name"] or row["expression"] for row in values["columns"]] or values["keep"]),
    ),
    Kind(
        Form("sql", "SQL", "Runs any query over other steps.", (
            Field("query", "Query", "query", "Refer to other steps by name. The SQL dialect is DuckDB's."),
        )),
        "query", lambda values: fragment(values["query"].rstrip().removesuffix(";"), "the query"),
        lambda tokens: {"query": source_of(tokens)}, lambda _: {},
        lambda values: " ".join(values["query"].split())[:80],
    ),
)}
# fmt: on


def read_view(query: Tokens, functions: Collection[str]) -> tuple[str, Values]:
    """The kind of step that a query is, and its values. `functions` are those in Python, in lower case."""
    for name, kind in KINDS.items():
        with suppress(UsageError):
            values = kind.read(query)
            if values is None or (name == "python" and values["_function"].lower() not in functions):
                continue
            if say_the_same(query, tokens_of(kind.write(values))):
                return name, values
    return "sql", {"query": source_of(query)}
