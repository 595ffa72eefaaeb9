"""Gives state and timers to their new tasks, as part of a `Redistribution`."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from typing import Any

from rainband.runtime.checkpoints.files import SavedRows
from rainband.runtime.checkpoints.key_group_assignments import MAP, BroadcastHeirs, has_keyless_calls
from rainband.state.copying.values import copied
from rainband.state.key_group_sets import groups_by_task
from rainband.state.keys import TASK_KEY, key_of_row, lacks_pair_keys, with_pair_key
from rainband.state.rows import Saved
from rainband.topology.plan import Plan
from rainband.worker.checkpointing.restore.moves import Move, find_owner, spread


class StateMover:
    """Moves what has a key at once. Shared state, and the timers of calls without a key, wait for `finish`."""

    def __init__(self, plan: Plan, heirs: BroadcastHeirs, here: Container[int], keeps_groups: bool) -> None:
        self._plan = plan
        self._heirs = heirs
        self._here = here
        self._keeps_groups = keeps_groups
        self._shared: deque[tuple[Move, list[Any]]] = deque()
        self._task_timers: dict[tuple[int, str, object], dict[int, Any]] = {}  # by new task, table, name and old task

    def move_state(self, move: Move, rows: list[Any]) -> Iterable[SavedRows]:
        is_shared = move.old.states[move.old_table]
        rows = _convert_kind(move, rows)
        if is_shared:
            self._keep_shared(move, rows)
            return ()
        own, rows = _take_task_state(move, rows)
        keyed = self._move_by_key(move, _convert_keys(move, rows), lambda row: key_of_row(row[0], move.old))
        return [(move.counterpart, move.table, own), *keyed] if own else keyed

    def move_timers(self, move: Move, rows: list[Any]) -> Iterable[SavedRows]:
        """A row is ((key, name), time), and lacks the time if the timer was cancelled."""
        if has_keyless_calls(move.old):
            rows = self._take_task_timers(move, rows)
        return self._move_by_key(move, rows, lambda row: row[0][0])

    def finish(self) -> Iterator[SavedRows]:
        yield from self._move_shared()
        for (task, table, name), rows_by_old_task in self._task_timers.items():
            times = [row[1:] for row in rows_by_old_task.values() if len(row) > 1]
            if times:
                yield task, table, [((TASK_KEY.format(task), name), *min(times))]

    def _move_by_key(self, move: Move, rows: list[Any], key_of: Callable[[Any], object]) -> Iterable[SavedRows]:
        tasks: Sequence[int] = move.tasks
        if self._keeps_groups:
            held = groups_by_task(move.old)[move.index]
            tasks = [task for task, owned in zip(tasks, groups_by_task(move.new), strict=True) if owned & held]
        if len(tasks) == 1:  # as is usual, and then no key has to be hashed
            return [(tasks[0], move.table, rows)]
        return spread(move.table, rows, lambda row: [find_owner(self._plan, move.new.id, key_of(row))])

    def _keep_shared(self, move: Move, rows: list[Any]) -> None:
        """The heirs are not known yet. But only its counterpart can be that of a task other than the first."""
        if move.index == 0 or move.counterpart in self._here:
            self._shared.append((move, rows))

    def _move_shared(self) -> Iterator[SavedRows]:
        while self._shared:
            move, rows = self._shared.popleft()
            for task in self._heirs.find(move.old.id, move.index, move.new.id):
                if task in self._here:  # tasks of one worker may not have the same lists and dicts
                    yield task, move.table, [copied(row) for row in rows]

    def _take_task_timers(self, move: Move, rows: list[Any]) -> list[Any]:
        """Keep the timers that belong to the old task itself, and return the others."""
        task_key = TASK_KEY.format(move.old_task)
        keyed = []
        for row in rows:
            key, name = row[0]
            if key == task_key:
                self._task_timers.setdefault((move.counterpart, move.table, name), {})[move.old_task] = row
            else:
                keyed.append(row)
        return keyed


def _convert_kind(move: Move, rows: list[Any]) -> list[Any]:
    """Convert the rows of a `State({})` for a MapState, which also saves the times of its entries, or back."""
    is_map = move.new.state_kinds[move.table] == MAP
    old_kind = move.old.state_kinds.get(move.old_table)  # None: saved by an older version
    if old_kind is None or (old_kind == MAP) == is_map:
        return rows
    return [_convert_row(row, is_map) for row in rows]


def _convert_row(row: Saved, to_map: bool) -> Saved:
    """Each entry gets the age of the whole dict, and a dict gets that of its newest entry."""
    if len(row) == 1:
        return row
    parts: Any = row
    key, content, *changed_at = parts
    if to_map:
        return key, (content, dict.fromkeys(content, *changed_at) if changed_at else {})
    entries, times = content
    return (key, entries, max(times.values())) if times and len(times) == len(entries) else (key, entries)


def _take_task_state(move: Move, rows: list[Any]) -> tuple[list[Any], list[Any]]:
    """Return what the timers of a task that continues have kept under its own key, and all other rows."""
    if not has_keyless_calls(move.old) or move.index >= len(move.tasks):
        return [], rows
    old_key, new_key = TASK_KEY.format(move.old_task), TASK_KEY.format(move.counterpart)
    return [(new_key, *row[1:]) for row in rows if row[0] == old_key], [row for row in rows if row[0] != old_key]


def _convert_keys(move: Move, rows: list[Any]) -> list[Any]:
    if has_keyless_calls(move.old) and move.index >= len(move.tasks):  # another task may have its number now
        task_key = TASK_KEY.format(move.old_task)
        rows = [(f"{task_key}, removed", *row[1:]) if row[0] == task_key else row for row in rows]
    if lacks_pair_keys(move.old) or len(move.old.key_fields) > len(move.new.key_fields):  # see `has_other_key_width`
        rows = [(with_pair_key(row[0], move.old_table, move.new), *row[1:]) for row in rows]
    return rows
