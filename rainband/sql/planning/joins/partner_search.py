"""Writes the subquery that looks for a row's partners in a static table, by conditions that may fail.

DuckDB cannot hash a comparison inside TRY, and a value that fails there raises once for each pair. So all values that
depend only on the row are computed first, each in a list, which is NULL if it fails:

    CAST(o.shop AS BIGINT) = s.id    FROM (SELECT TRY([CAST(o.shop AS BIGINT)]) AS v), s WHERE v[1] = TRY(s.id)
"""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import NamedTuple

from sqlglot import exp

from rainband.sql.syntax import Node, columns_in, text, unwrapped, verbatim

COMPARISONS = (exp.EQ, exp.NEQ, exp.GT, exp.GTE, exp.LT, exp.LTE, exp.NullSafeEQ)
# Only the operands of these are computed first. Those of others, such as CASE, may never be needed.
EAGER = (exp.Binary, exp.Unary, exp.In, exp.Between, exp.Abs, exp.Cast, exp.Greatest, exp.Least)
Caster = Callable[[Node, Node], Node]
"""Gives a value the cast that its comparison with another one implies."""


class Test(NamedTuple):
    """One condition. `sql` has the computed values in it, and `failures` say whether each of them has failed."""

    sql: str
    failures: list[str]
    can_raise: bool


class PartnerSearch:
    """The conditions between a row with `row_columns`, and the static `table` with `table_columns`."""

    def __init__(self, table: str, row_columns: Set[str], table_columns: Set[str]) -> None:
        self._table = table
        self._row_columns = row_columns
        self._table_columns = table_columns
        self._values: list[str] = []
        self._tests: list[Test] = []

    def add_safe(self, condition: Node) -> None:
        """Add a condition that cannot fail."""
        self._tests.append(Test(text(condition), [], can_raise=False))

    def add(self, condition: Node, cast: Caster) -> None:
        """Add a condition that may fail."""
        condition = unwrapped(condition)
        if isinstance(condition, exp.Between) and not condition.args.get("symmetric"):
            self.add(exp.GTE(this=condition.this.copy(), expression=condition.args["low"].copy()), cast)
            self.add(exp.LTE(this=condition.this.copy(), expression=condition.args["high"].copy()), cast)
            return
        failures: list[str] = []
        if side := self._find_row_side(condition):
            other_side = "expression" if side == "this" else "this"
            partner = condition.args[other_side]
            value = self._compute_first(cast(condition.args[side], partner), failures)
            comparison = type(condition)(**{side: value, other_side: verbatim(f"TRY({text(partner)})")})
            self._tests.append(Test(text(comparison), failures, can_raise=False))
        else:
            rest = self._replace_row_values(condition.copy(), failures)
            self._tests.append(Test(text(rest), failures, can_raise=True))

    def write_matches(self) -> str:
        """Return a SELECT of the certain partners, which ends with its WHERE clause."""
        tests = [f"NOT {failure}" for test in self._tests for failure in test.failures]
        tests += [f"TRY(({test.sql}) IS TRUE)" if test.can_raise else test.sql for test in self._tests]
        return self._write_select(tests)

    def write_may_match(self) -> str:
        """Return SQL for whether the row may have a partner. A condition that fails counts as true."""
        tests = [f"coalesce(TRY(({test.sql}) IS TRUE), true)" if test.can_raise else test.sql for test in self._tests]
        matches = f"EXISTS ({self._write_select(tests)})"
        failures = [failure for test in self._tests for failure in test.failures]
        if not failures:
            return matches
        # This one cannot be hashed, so it is only for the rows that have a bad value.
        lenient = [" OR ".join([*test.failures, f"({sql})"]) for test, sql in zip(self._tests, tests, strict=True)]
        return f"({matches} OR EXISTS ({self._write_select([' OR '.join(failures), *lenient])}))"

    def _write_select(self, tests: list[str]) -> str:
        row = f"(SELECT {', '.join(self._values)}) AS __row, " if self._values else ""
        conditions = " AND ".join([f"({test})" for test in tests]) or "true"
        return f"SELECT 1 FROM {row}{self._table} WHERE {conditions}"

    def _find_row_side(self, condition: Node) -> str:
        """Return which operand has the row's value, if the condition compares one with a value of the table, or ""."""
        if isinstance(condition, COMPARISONS):
            for side, other_side in [("this", "expression"), ("expression", "this")]:
                has_partner = _uses_only(condition.args[other_side], self._table_columns)
                if has_partner and _uses_only(condition.args[side], self._row_columns):
                    return side
        return ""

    def _replace_row_values(self, node: Node, failures: list[str]) -> Node:
        if _uses_only(node, self._row_columns) and not isinstance(node, exp.Column | exp.Interval | exp.Tuple):
            return self._compute_first(node, failures)
        if isinstance(node, EAGER):
            for operand in list(node.iter_expressions()):
                operand.replace(self._replace_row_values(operand, failures))
        return node

    def _compute_first(self, value: Node, failures: list[str]) -> Node:
        name = f"__value{len(self._values)}"
        self._values.append(f"TRY([{text(value)}]) AS {name}")
        failures.append(f"({name} IS NULL)")
        return verbatim(f"{name}[1]")


def _uses_only(node: Node, names: Set[str]) -> bool:
    used = columns_in(node)
    return bool(used) and used <= names
