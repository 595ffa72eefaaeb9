"""Finds stored rows that a deploy would leave behind, although the two plans fit each other."""

from __future__ import annotations

from typing import Any

from rainband.runtime.checkpoints.evolution.unloadable_values import state_mismatch
from rainband.runtime.checkpoints.files import SavedRows
from rainband.runtime.checkpoints.key_group_assignments import has_keyless_calls
from rainband.runtime.checkpoints.snapshot import Snapshot
from rainband.runtime.compatibility.mapping import OPTIONAL, StateMapping
from rainband.state.keys import TASK_KEY
from rainband.state.rows import ABSENT
from rainband.topology.plan import Plan


class AbandonedState:
    """Collects the failed rows of a SQL step that is gone, and the state that removed tasks have kept for themselves.

    A later record may delete a row, so only `check` decides.
    """

    def __init__(self, mapping: StateMapping) -> None:
        self._mapping = mapping
        self._problems: dict[tuple[int, str, object], tuple[str, str]] = {}  # by old task, table and key

    def note(self, record: SavedRows) -> SavedRows:
        """Look at a record, and pass it on."""
        self._note_rows(*record)
        return record

    def _note_rows(self, task: int, table: str, rows: list[Any]) -> None:
        mapping = self._mapping
        old = mapping.old.components[mapping.old.component_of[task]]
        if table not in old.states or not mapping.dropped.isdisjoint([(old.id, ""), (old.id, table)]):
            return
        heir = mapping.new.components.get(mapping.state(old.id, table)[0])
        if heir is None and OPTIONAL in old.layout and old.state_kinds.get(table) == "ListState":
            problem = f"failed rows in '{old.id}' are not dead letters yet, and the new version lacks that step"
            fix = f"Deactivate the topology, and deploy 30 seconds later. To discard them, use --drop-state {old.id}"
            for row in rows:
                self._update((task, table, row[0]), (problem, fix) if _has_items(row) else None)
        elif heir is not None and has_keyless_calls(old) and task - mapping.old.tasks[old.id].start >= heir.tasks:
            problem = f"a task of '{old.id}' that is removed has kept '{table}' for its own timers"
            fix = f"Keep {old.tasks} tasks, or use --drop-state {old.id}.{table}"
            task_key = TASK_KEY.format(task)
            for row in rows:
                if row[0] == task_key:
                    self._update((task, table, task_key), (problem, fix) if len(row) > 1 else None)

    def check(self) -> None:
        """Call it after all records were noted. Raises StoreError."""
        for problem, fix in self._problems.values():
            raise state_mismatch(problem, fix)

    def _update(self, place: tuple[int, str, object], problem: tuple[str, str] | None) -> None:
        if problem is None:
            self._problems.pop(place, None)
        else:
            self._problems[place] = problem


def find_task_states(plan: Plan, snapshot: Snapshot) -> dict[int, str]:
    """Return a state that each task has kept for itself. A rebalance loads no savepoint, so Nimbus must be told."""
    found = {}
    for task, table, rows in snapshot.tables:
        bolt = plan.components[plan.component_of[task]]
        if bolt.tasks > 1 and bolt.states.get(table) is False and has_keyless_calls(bolt):
            if rows.get(TASK_KEY.format(task)) is not ABSENT:
                found[task] = table
    return found


def _has_items(row: Any) -> bool:
    """A row of a ListState is (key, (items, times)), or only the key once it is deleted."""
    return len(row) > 1 and bool(row[1][0])
