"""Refuses a parameter that is text, such as one from the command line, where converting it would change its value.

DuckDB gives a text constant the type beside it, and rounds: to an INT column, '1.19' is 1.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from decimal import Decimal, InvalidOperation
from typing import Any

import duckdb
from sqlglot import exp

from rainband.sql.database import Connection
from rainband.sql.parameters import COUNTING_CLAUSES, TEXT_PARAMETER
from rainband.sql.plan import Columns
from rainband.sql.planning.inference.text_numbers import COMPARISONS
from rainband.sql.syntax import Node, QueryRefused, at, cast, function_name, literal, text, unwrapped

MARK = re.compile(rb" /\* \$(\d+) \*/")
EXACT_NUMBER = re.compile(r"U?(TINY|SMALL|BIG|HUGE)INT|U?INTEGER|DECIMAL\(\d+, ?\d+\)")
WIDER_TYPES = {"TIME": "TIMETZ"} | dict.fromkeys(
    ("DATE", "TIMESTAMP", "TIMESTAMP_S", "TIMESTAMP_MS", "TIMESTAMP_NS"), "TIMESTAMPTZ"
)
OTHER_TYPES = ("FLOAT", "DOUBLE", "BOOLEAN", "UUID", "INTERVAL", "TIMESTAMP WITH TIME ZONE")
DECIMAL_DIGITS_MAX = 18  # of a suggested type, so that products still fit


def check_text_parameters(query: Node, connection: Connection) -> None:
    """Raises QueryRefused if `query`, which binds, does not get the value that one of its text parameters spells."""
    parameters = _find_uncast(query)
    if not parameters:
        return
    for parameter, sql_type in _find_conversions(query, connection):
        _check_conversion(parameter, sql_type, connection)
    for parameter in parameters:
        parent = _find_user(parameter)
        if isinstance(parent, COUNTING_CLAUSES):
            _check_conversion(parameter, "BIGINT", connection)
        elif isinstance(parent, exp.Interval):
            _check_interval(parameter, parent.text("unit"), connection)
        elif isinstance(parent, COMPARISONS) or function_name(parent) in ("greatest", "least"):
            _check_order(parameter, [unwrapped(operand) for operand in parent.iter_expressions()])


def check_inserted_text(query: Node, columns: Columns, connection: Connection) -> None:
    """Raises QueryRefused if `query` selects a text parameter for one of the `columns` that cannot hold its value."""
    for parameter in _find_uncast(query):
        item = parameter.parent if isinstance(parameter.parent, exp.Alias) else parameter
        row = item.parent
        is_result = isinstance(row, exp.Select | exp.Tuple) and row.find_ancestor(exp.Select) is None
        if row is not None and is_result and item.arg_key == "expressions":
            # After a star, places are counted from the end.
            place = item.index or 0
            if any(other.is_star for other in row.expressions[:place]):
                place += len(columns) - len(row.expressions)
            if 0 <= place < len(columns):
                _check_conversion(parameter, list(columns.values())[place], connection)


def suggest_cast(query: Node, binds: Callable[[str], bool]) -> str:
    """Return advice for a query that does not bind, if casts of its text parameters would repair it."""

    casts = {}
    for parameter in _find_uncast(query):
        if (sql_type := _choose_type(parameter.name)) and not isinstance(parameter.parent, exp.Interval):
            casts[parameter.meta["start"]] = (parameter.meta[TEXT_PARAMETER], sql_type)

    def binds_with(starts: set[int]) -> bool:
        def convert(node: Node) -> Node:
            is_chosen = TEXT_PARAMETER in node.meta and node.meta["start"] in starts
            return cast(node, casts[node.meta["start"]][1]) if is_chosen else node

        return binds(text(query.transform(convert)))

    needed = next(({start} for start in casts if binds_with({start})), set(casts))
    if not needed or not binds_with(needed):
        return ""
    for start in sorted(needed):
        if binds_with(needed - {start}):
            needed.remove(start)
    written = dict.fromkeys("${}::{}".format(*casts[start]) for start in sorted(needed))
    return f"A parameter that is given as text needs a cast here. Write {' and '.join(written)}"


def _find_uncast(query: Node) -> list[Node]:
    """Return the text parameters to which the script gives no type of its own."""
    constants = [node for node in query.find_all(exp.Literal) if TEXT_PARAMETER in node.meta]
    return [node for node in constants if not isinstance(_find_user(node), exp.Cast)]


def _find_user(node: Node) -> Node:
    """Return the expression or clause of which `node` is an operand."""
    parent = node.parent or node
    return _find_user(parent) if isinstance(parent, exp.Paren) and parent is not node else parent


def _find_conversions(query: Node, connection: Connection) -> Iterator[tuple[Node, str]]:
    """Yield the text parameters that DuckDB converts, each with the type that it chooses.

    Its plan has the position of each operand in the text, where a numbered comment follows each use of a parameter.
    """
    marked = query.copy()
    parameters = _find_uncast(marked)
    for number, parameter in enumerate(parameters):
        for use in _find_uses(parameter, marked):
            use.comments = [f"${number}"]
    sql = text(marked, comments=True)
    ((plan,),) = connection.execute(f"SELECT json_serialize_plan({literal(sql)}, optimize := false)").fetchall()
    encoded = sql.encode()
    for conversion in _find_casts(json.loads(plan)):
        for part in conversion, *conversion["children"]:
            end = part["query_location"] + part.get("query_location_length", 0)
            if conversion["arguments"][0]["id"] == "VARCHAR" and end < len(encoded):
                if mark := MARK.match(encoded, end):
                    yield parameters[int(mark[1])], _write_type(conversion["return_type"])


def _find_uses(parameter: Node, query: Node) -> list[Node]:
    """Return the expressions without a cast whose value is that of `parameter`: itself, its aliases and subqueries."""
    uses = [parameter]
    for use in uses:  # which grows
        item = use.parent if isinstance(use.parent, exp.Alias) else use
        select = item.parent
        if not isinstance(select, exp.Select) or item.arg_key != "expressions":
            continue
        found: list[Node] = []
        if isinstance(item, exp.Alias):
            found += [column for column in query.find_all(exp.Column) if column.name.lower() == item.alias.lower()]
        if isinstance(select.parent, exp.Subquery) and isinstance(select.parent.parent, exp.Condition):
            found.append(select.parent)
        uses += [node for node in found if not any(node is known for known in uses)]
    return [use for use in uses if not isinstance(_find_user(use), exp.Cast)]


def _find_casts(part: Any) -> Iterator[dict[str, Any]]:
    pending = [part]
    while pending:
        match pending.pop():
            case dict() as node:
                if node.get("type") == "OPERATOR_CAST":
                    yield node
                pending += node.values()
            case list() as nodes:
                pending += nodes


def _write_type(described: dict[str, Any]) -> str:
    if described["id"] == "DECIMAL":
        return f"DECIMAL({described['type_info']['width']},{described['type_info'].get('scale', 0)})"
    return str(described["id"])


def _check_conversion(parameter: Node, sql_type: str, connection: Connection) -> None:
    is_number = EXACT_NUMBER.fullmatch(sql_type) is not None
    if not (is_number or sql_type in WIDER_TYPES or sql_type in OTHER_TYPES):
        return
    value = literal(parameter.name)
    converted = f"TRY_CAST({value} AS {sql_type})"
    wider = WIDER_TYPES.get(sql_type, sql_type)
    sql = f"SELECT CAST({converted} AS TEXT), TRY_CAST({converted} AS {wider}) <> TRY_CAST({value} AS {wider})"
    ((result, is_changed),) = connection.execute(sql).fetchall()
    name, own_type = parameter.meta[TEXT_PARAMETER], _choose_type(parameter.name)
    given = f"${name} is the text {parameter.name!r:.80}"
    if result is None:
        # DuckDB never converts the constant of `$id = '' OR id = $id` if the first test is true.
        if parameter.find_ancestor(exp.Or, exp.Case, exp.If) is None:
            fix = f"Pass another value, or write ${name}::{own_type}" if own_type else "Pass another value"
            raise QueryRefused(at(parameter, f"{given}, which is no valid {sql_type}"), fix)
    elif is_changed or (is_number and _read_number(parameter.name) not in (None, Decimal(result))):
        fix = f"Write ${name}::{own_type or wider} to keep its value, or ${name}::{sql_type} to accept the change"
        raise QueryRefused(at(parameter, f"{given}, which would become {result} as the type {sql_type}"), fix)


def _check_interval(parameter: Node, unit: str, connection: Connection) -> None:
    """INTERVAL '1.5' DAY drops the fraction, which INTERVAL '1.5 DAY' keeps."""
    number = _read_number(parameter.name)
    if not unit or number is None or number == number.to_integral_value():
        return
    with suppress(duckdb.Error):
        sql = f"SELECT INTERVAL {literal(parameter.name)} {unit} = INTERVAL {literal(f'{parameter.name} {unit}')}"
        if connection.execute(sql).fetchall() == [(True,)]:
            return
    name = parameter.meta[TEXT_PARAMETER]
    problem = f"${name} is {parameter.name}, but this INTERVAL would drop its fraction"
    raise QueryRefused(at(parameter, problem), f"Write INTERVAL 1 {unit} * ${name}::DOUBLE")


def _check_order(parameter: Node, operands: Sequence[Node]) -> None:
    """Numbers that meet only text are compared as text, where '9' is larger than '10'."""
    numbers = {operand.name: _read_number(operand.name) if operand.is_string else None for operand in operands}
    in_text_order = [number for _, number in sorted(numbers.items()) if number is not None]
    if all(operand.is_string for operand in operands) and len(in_text_order) == len(numbers):
        if in_text_order != sorted(set(in_text_order)):
            name = parameter.meta[TEXT_PARAMETER]
            problem = f"${name} is compared as text here, so '9' would be larger than '10'"
            fix = f"To compare numbers, write ${name}::DOUBLE. To compare text, write ${name}::TEXT"
            raise QueryRefused(at(parameter, problem), fix)


def _read_number(spelled: str) -> Decimal | None:
    with suppress(InvalidOperation):
        if (number := Decimal(spelled)).is_finite():
            return number
    return None


def _choose_type(spelled: str) -> str:
    """Return a type that holds the number or the time that a text spells, or "" for other text."""
    if (number := _read_number(spelled)) is not None:
        places = max(0, -int(number.as_tuple().exponent))
        if max(0, number.adjusted() + 1) + places > DECIMAL_DIGITS_MAX:
            return "DOUBLE"
        if places:
            return f"DECIMAL({DECIMAL_DIGITS_MAX},{places})"
        return "INT" if abs(number) < 2**31 else "BIGINT"
    with suppress(ValueError):
        moment = datetime.fromisoformat(spelled)
        return "TIMESTAMPTZ" if moment.tzinfo else "TIMESTAMP" if ":" in spelled else "DATE"
    return ""
