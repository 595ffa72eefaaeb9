"""Finds the maps in which a statement only looks up constant keys, as in `labels['shop']`.

The same SQL can read a struct with a field for each of those keys, and gets the same values from it.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from sqlglot import exp

from rainband.sql.plan import INPUT
from rainband.sql.syntax import Node, QueryRefused, function_name, parse, quote

# Arrow has these types too, so the cast of a whole map cannot fail for a value that the struct leaves out.
NUMBER_TYPE = r"U?(?:TINYINT|SMALLINT|INTEGER|BIGINT)|FLOAT|DOUBLE|DECIMAL\(\d+,\d+\)"
ITEM_TYPE = rf"{NUMBER_TYPE}|VARCHAR|BOOLEAN|DATE|TIMESTAMP(?: WITH TIME ZONE)?"
SIMPLE_MAP = re.compile(rf"MAP\(VARCHAR, (?P<item_type>{ITEM_TYPE})\)")
TYPED_MAP = re.compile(rf'CAST\("(?P<column>[^"]+)" AS {SIMPLE_MAP.pattern}\) AS "(?P=column)"')
# The planner expands these in a query, but not in the formula of a computed column.
UNNAMED_COLUMNS = re.compile(r"COLUMNS\(|#\d|unnamed_subquery", re.IGNORECASE)
ROW_CLAUSES = {"expressions", "from_", "joins", "where"}  # a query with any other may compare whole rows
ANY_KEY = "any"  # a struct needs a field, even if it is only tested for NULL


class NarrowedMap(NamedTuple):
    """A map `column` of the input, and the `keys` that a statement looks up in it."""

    column: str
    keys: list[str]


def narrow_maps(sql: str) -> tuple[str, list[NarrowedMap]]:
    """Return a statement that takes structs in place of such maps, and these maps."""
    matches = list(TYPED_MAP.finditer(sql))
    if not matches or UNNAMED_COLUMNS.search(sql):
        return sql, []
    try:
        (query,) = parse(sql)
    except QueryRefused, RecursionError:  # DuckDB takes more than sqlglot does
        return sql, []
    maps = []
    for match in matches:
        column = match["column"]
        if keys := _find_keys(query, column):
            fields = ", ".join([f"{quote(key)} {match['item_type']}" for key in keys])
            sql = sql.replace(match[0], f"CAST({quote(column)} AS STRUCT({fields})) AS {quote(column)}")
            maps.append(NarrowedMap(column, keys))
    return sql, maps


def _find_keys(query: Node, column: str) -> list[str]:
    """Return the keys that `query` looks up in a map. There are none if it needs the whole map, or does not read it."""
    uses = _list_uses(query, _find_copies(query, column))
    keys = set()
    for use in uses:
        if not isinstance(use, exp.Column) or use.table:
            return []
        if key := _get_constant_key(use):
            keys.add(key)
        elif not _is_null_test(use.parent):
            return []
    if len({key.lower() for key in keys}) < len(keys):  # a struct ignores case
        return []
    return sorted(keys) or ([ANY_KEY] if uses else [])


def _find_copies(query: Node, column: str) -> list[Node]:
    """Return the select items that pass an input column on, or none if it reaches the result or a whole-row clause."""
    selects = [table.parent_select for table in query.find_all(exp.Table) if table.name == INPUT]
    select = selects[0] if len(selects) == 1 else None
    if select is None:
        return []
    copies = [item for item in select.expressions if item.alias == column]
    names = {column}
    while (select := _get_reader(select)) is not None:
        passed = [item for item in select.expressions if _is_copy(item, names)]
        copies += passed
        names = {item.alias_or_name for item in passed}.union(names if select.is_star else ())
        if not names:
            return copies
        if any(value and clause not in ROW_CLAUSES for clause, value in select.args.items()):
            break
    return []


def _list_uses(query: Node, copies: Sequence[Node]) -> list[Node | None]:
    """Return everything else in `query` that has the name of one of the `copies`."""
    names = {item.alias_or_name.lower() for item in copies}
    in_copies = {id(part) for item in copies for part in item.walk()}
    mentions = [name for name in query.find_all(exp.Identifier) if name.name.lower() in names]
    return [name.parent for name in mentions if id(name) not in in_copies]


def _get_reader(select: exp.Select) -> exp.Select | None:
    """Return the query that has `select` as its FROM clause."""
    subquery = select.parent
    if isinstance(subquery, exp.Subquery) and not subquery.alias and isinstance(subquery.parent, exp.From):
        return subquery.parent_select
    return None


def _is_copy(item: Node, names: set[str]) -> bool:
    value = item.unalias()
    return isinstance(value, exp.Column) and not value.table and value.name in names


def _is_null_test(node: Node | None) -> bool:
    return function_name(node) == "count" or (isinstance(node, exp.Is) and isinstance(node.expression, exp.Null))


def _get_constant_key(use: exp.Column) -> str:
    """Return the key that `column['key']` or `(column).key` looks up, or "" for any other use."""
    parent = use.parent
    if isinstance(parent, exp.Bracket) and parent.this is use and len(parent.expressions) == 1:
        return str(parent.expressions[0].name) if parent.expressions[0].is_string else ""
    if isinstance(parent, exp.Paren) and isinstance(parent.parent, exp.Dot):
        field = parent.parent.expression
        return field.name if isinstance(field, exp.Identifier) else ""
    return ""
