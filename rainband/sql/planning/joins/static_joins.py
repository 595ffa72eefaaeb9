"""Copies later conditions into the ON of a join with a static table or a lookup, so that only matches are stored.

The conditions also stay where they are, and the copies are no part of a step's digest. So state that has other pairs,
from a release before 0.16.0, still fits, and those pairs are still filtered out when they are retracted.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from sqlglot import exp

from rainband.sql.plan import Columns
from rainband.sql.planning.clauses import Copies
from rainband.sql.planning.joins.stream_joins import in_every_case, takes_try
from rainband.sql.planning.volatility import RANDOM_FUNCTIONS, has_now
from rainband.sql.syntax import Node, columns_in, function_name, unwrapped
from rainband.sql.types import is_number


def can_copy(condition: Node) -> bool:
    """Whether a condition gives the same answer wherever it is checked, and TRY can catch its errors."""
    is_random = any(function_name(part) in RANDOM_FUNCTIONS for part in condition.walk())
    return not is_random and not has_now(condition) and takes_try(condition)


@dataclass(frozen=True)
class StaticJoin:
    """An inner join of rows with the columns `left` and a table with the columns `right`."""

    left: Columns
    right: Columns
    on: Sequence[Node]
    python_functions: Collection[str]

    def copy(self, later_conditions: Sequence[Node]) -> Copies:
        """Choose what this join can check of the conditions that all its pairs must meet later."""
        usable = [condition for condition in later_conditions if self._can_check(condition)]
        linking = [condition for condition in usable if self._uses_both_sides(condition)]
        implied = [equality for condition in linking for equality in in_every_case(condition)]
        keys = [condition for condition in [*linking, *implied] if self._is_safe_key(condition)]
        if keys or any(map(self._uses_both_sides, self.on)):
            # The sides are linked already, and a copy would call a Python function twice for each match.
            others = [condition for condition in linking if condition not in keys]
            return Copies(keys, [condition for condition in others if not self._calls_python(condition)])
        # A computed key may fail, so there is only one, and the conditions of each side come before it.
        equalities = [condition for condition in linking if self._split_equality(condition)]
        keys = sorted(equalities, key=self._computes_on_right)[:1]
        return Copies(keys, [condition for condition in usable if condition not in keys])

    def _can_check(self, condition: Node) -> bool:
        return can_copy(condition) and set() < columns_in(condition) <= {*self.left, *self.right}

    def _calls_python(self, condition: Node) -> bool:
        return any(function_name(part) in self.python_functions for part in condition.walk())

    def _uses_both_sides(self, condition: Node) -> bool:
        names = columns_in(condition)
        return not names.isdisjoint(self.left) and not names.isdisjoint(self.right)

    def _split_equality(self, condition: Node) -> list[Node]:
        """Return the left side's value and the right side's, or nothing if the condition is not their equality."""
        if isinstance(condition, exp.EQ | exp.NullSafeEQ):
            for first, second in ((condition.left, condition.right), (condition.right, condition.left)):
                if set() < columns_in(first) <= set(self.left) and set() < columns_in(second) <= set(self.right):
                    return [unwrapped(first), unwrapped(second)]
        return []

    def _is_safe_key(self, condition: Node) -> bool:
        """Whether it compares a column of each side, and needs no cast that could fail."""
        values = self._split_equality(condition)
        if not values or not all(isinstance(value, exp.Column) for value in values):
            return False
        left_type = self.left[values[0].name]
        right_type = self.right[values[1].name]
        return left_type == right_type or (is_number(left_type) and is_number(right_type))

    def _computes_on_right(self, equality: Node) -> bool:
        """Such a key is the last choice: if it fails for one row of a lookup, it fails for the whole batch."""
        return not isinstance(self._split_equality(equality)[1], exp.Column)
