"""Follows the current time through a query. It is read when a row arrives, and nothing looks at that row again."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from sqlglot import exp

from rainband.sql.syntax import Node, columns_in, function_name

NOW_KEYWORDS = (exp.CurrentTimestamp, exp.CurrentDate, exp.CurrentTime, exp.Localtimestamp, exp.Localtime)
NOW_FUNCTIONS = (
    *("now", "today", "ago", "transaction_timestamp", "get_current_time", "get_current_timestamp"),
    *("current_date", "current_localtime", "current_localtimestamp"),
)


def is_now(node: Node) -> bool:
    is_age = function_name(node) == "age" and len(node.expressions) == 1
    return is_age or isinstance(node, NOW_KEYWORDS) or function_name(node) in NOW_FUNCTIONS


@dataclass(frozen=True)
class Now:
    """The `columns` that were computed from the current time, and the first place where it was `compared`."""

    columns: frozenset[str] = frozenset()
    compared: Node | None = None

    def is_in(self, value: Node) -> bool:
        return any(map(is_now, value.walk())) or not self.columns.isdisjoint(columns_in(value))

    def noting(self, values: Iterable[Node]) -> Now:
        tests = [test for value in values for test in value.find_all(exp.Predicate) if self.is_in(test)]
        return Now(self.columns, self.compared or next(iter(tests), None))

    def through(self, values: Mapping[str, Node]) -> Now:
        columns = frozenset([name for name, value in values.items() if self.is_in(value)])
        return Now(columns, self.noting(values.values()).compared)

    @classmethod
    def of_all(cls, parts: Iterable[Now]) -> Now:
        found = cls()
        for part in parts:
            found = cls(found.columns | part.columns, found.compared or part.compared)
        return found
