"""Values that are not the same when they are computed again, such as the current time, which a row gets only once."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from sqlglot import exp

from rainband.sql.syntax import Node, QueryRefused, at, columns_in, function_name, label

NOW_KEYWORDS = (exp.CurrentTimestamp, exp.CurrentDate, exp.CurrentTime, exp.Localtimestamp, exp.Localtime)
NOW_FUNCTIONS = (
    *("now", "today", "ago", "transaction_timestamp", "get_current_time", "get_current_timestamp"),
    *("current_date", "current_localtime", "current_localtimestamp"),
)
RANDOM_FUNCTIONS = ("random", "uuid", "uuidv4", "uuidv7", "gen_random_uuid")
USE_TTL = "For recent rows, give the table a watermark and ttl_s, or GROUP BY the window_end of a HOP"


def check_repeatable(values: Iterable[Node]) -> None:
    """Raises QueryRefused unless the values are the same for a row and for its deletion."""
    for part in [part for value in values for part in value.walk()]:
        if is_now(part) or function_name(part) in RANDOM_FUNCTIONS:
            problem = f"{label(part)} would differ between a row and its deletion, and rows can be deleted here"
            fix = f"Compute it in a column of the table, such as arrived AS now(). {USE_TTL}"
            raise QueryRefused(at(part, problem), fix)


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

    def check_not_compared(self) -> None:
        """Raises QueryRefused. For rows that are about to be kept for good."""
        if self.compared is not None:
            problem = "a row is compared with the current time only when it arrives, so it would count for ever"
            raise QueryRefused(at(self.compared, problem), USE_TTL)

    @classmethod
    def of_all(cls, parts: Iterable[Now]) -> Now:
        found = cls()
        for part in parts:
            found = cls(found.columns | part.columns, found.compared or part.compared)
        return found
