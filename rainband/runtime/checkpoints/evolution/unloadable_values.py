"""Decides what happens to stored values that cannot be loaded. Nothing starts, and so nothing is lost, unless the user
has agreed to leave them out.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from rainband.errors import StoreError
from rainband.errors.kinds import STATE_MISMATCH, with_reason
from rainband.runtime.checkpoints.files import SINK, SPOUT, SalvagedRows, SavedRows
from rainband.state.keys import TIMER_PARTS
from rainband.state.pickles import ClassChanged
from rainband.topology.plan import Plan

LOST_MAX: Final = 100  # the skipped values that are reported one by one


class Loss(NamedTuple):
    """`place` is COMPONENT.NAME for a state, and the component for all else. `key` is text for people."""

    task: int
    place: str
    key: str
    error: Exception

    def __str__(self) -> str:
        why = self.error if isinstance(self.error, ClassChanged) else f"{type(self.error).__name__}: {self.error}"
        return f"a stored value of '{self.place}'{f' for the key {self.key}' * bool(self.key)} cannot be loaded: {why}"

    @property
    def fix(self) -> str:
        return f"Change the code so that it can load the stored values, or use --drop-state {self.place}"


def state_mismatch(problem: str, fix: str) -> StoreError:
    """The error for stored state that does not fit the new code."""
    return with_reason(StoreError(problem, fix), STATE_MISMATCH)


class Losses:
    """The values that were left out of the records of one checkpoint."""

    def __init__(self) -> None:
        self.found: dict[tuple[int, str, object], Loss] = {}

    def sift(self, record: SavedRows, plan: Plan) -> SavedRows:
        """The record without what cannot be loaded. `plan` is the one that it was saved with.

        Raises StoreError for a position or a sink's batch, without which rows would be repeated or missing.
        """
        task, table, rows = record
        if not self.found and not isinstance(rows, SalvagedRows):
            return record
        component = plan.components[plan.component_of[task]]
        place = f"{component.id}.{table}" if table in component.states else component.id
        is_keyed = table in component.states or table.startswith(TIMER_PARTS)
        error_in = rows.error_in if isinstance(rows, SalvagedRows) else lambda value: None
        kept = []
        for row in rows:
            error = error_in(row)
            if error is None:
                kept.append(row)
                if is_keyed:  # a later file has replaced the value
                    self.found.pop((task, table, row[0]), None)
            elif table in (SPOUT, SINK):
                loss = Loss(task, place, "", error)
                raise state_mismatch(str(loss), loss.fix)
            elif is_keyed and error_in(row[0]) is None:
                self.found[task, table, row[0]] = Loss(task, place, f"{row[0]!r:.80}", error)
                kept.append(rest_of(row, component.state_kinds.get(table, ""), error_in))
            else:
                self.found[task, table, object()] = Loss(task, place, "", error)
        return task, table, kept

    def describe(self) -> str:
        """Describe the first loss and count the others. Returns "" if there are none."""
        first = next(iter(self.found.values()), "")
        others = len(self.found) - 1
        if others < 1:
            return str(first)
        return f"{first}; nor can {others:,} {'other' if others == 1 else 'others'}"

    def check(self, fix_suffix: str = "") -> None:
        """Raises StoreError if a value is missing."""
        if self.found:
            raise state_mismatch(self.describe(), next(iter(self.found.values())).fix + fix_suffix)


def rest_of(row: Any, kind: str, error_in: Callable[[object], Exception | None]) -> tuple[object, ...]:
    """A ListState or MapState keeps its other items. A State has its default again."""
    key, content, *time = row
    if kind == "ListState" and (items := [item for item in content if error_in(item) is None]):
        return (key, type(content)(items), *time)  # an IncompleteList stays one
    if kind == "MapState" and (entries := dict([item for item in content[0].items() if error_in(item) is None])):
        return key, (entries, {name: content[1][name] for name in entries if content[1]})
    return (key,)
