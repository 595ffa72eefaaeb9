"""What all parts of a `Redistribution` share: where a record comes from, and which tasks can get it."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from rainband.runtime.checkpoints.files import SavedRows
from rainband.runtime.compatibility.mapping import key_width
from rainband.state.disk.stored import group_of
from rainband.topology.plan import ComponentPlan, Plan


@dataclass(frozen=True, kw_only=True)
class Move:
    """The way of one record, from a task of the `old` component to the `new` one that takes it over."""

    old: ComponentPlan
    old_task: int
    index: int  # of that task in its component
    old_table: str
    new: ComponentPlan
    tasks: range  # of the new component
    table: str  # a renamed state has another one

    @property
    def counterpart(self) -> int:
        """The new task that gets what has no key."""
        return self.tasks[self.index % len(self.tasks)]

    @property
    def is_resized(self) -> bool:
        return self.new.tasks != self.old.tasks


def find_owner(plan: Plan, name: str, key: object) -> int:
    """The task of the bolt `name` that gets tuples with this key. With a global grouping, all have the key ()."""
    tasks = plan.tasks[name]
    if len(tasks) == 1 or (key == () and not key_width(plan, name)):
        return tasks[0]
    component = plan.components[name]
    return tasks[component.owners[group_of(key, component.key_groups)]]


def spread(table: str, rows: list[Any], tasks_of: Callable[[Any], Sequence[int]]) -> Iterator[SavedRows]:
    """Split the rows of a record among the tasks that get them."""
    rows_by_task: dict[int, list[Any]] = {}
    for row in rows:
        for task in tasks_of(row):
            rows_by_task.setdefault(task, []).append(row)
    for task, task_rows in rows_by_task.items():
        yield task, table, task_rows
