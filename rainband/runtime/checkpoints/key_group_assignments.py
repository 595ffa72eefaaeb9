"""Assigns the key groups of a checkpoint to the tables of a worker, and so decides which bytes it needs. Pure.

    saved: 'count' has tasks 3 and 4, with the key groups 0-2047 and 2048-4095
    here:  task 7 has the groups 1365-2047 and 3413-4095       -> one assignment from task 3, and one from task 4

Nothing is unpickled here, so the daemons may call it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from itertools import cycle, product
from typing import NamedTuple

from msgspec.structs import replace

from rainband.groupings.specs import FIELDS, GLOBAL
from rainband.records.checkpoints import (
    IN_PIECES,
    Checkpoint,
    CheckpointPart,
    GroupAssignment,
    Inherited,
    SealedFile,
    Selection,
)
from rainband.runtime.checkpoints.pieces import head_of, only_records
from rainband.runtime.compatibility.final_aggregates import find_changed_finals
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.state.key_group_sets import from_to, group_count, groups_by_task, packed, unpacked
from rainband.state.keys import PIECES, TIMER_PARTS, TIMERS, lacks_pair_keys
from rainband.topology.plan import ComponentPlan, Plan

MAP = "MapState"


class PartAssignments(NamedTuple):
    """What a worker takes from one part."""

    part: CheckpointPart
    assignments: list[GroupAssignment]


def assignments_of(checkpoint: Checkpoint, plan: Plan, tasks: Collection[int]) -> list[PartAssignments] | None:
    """What these tasks of `plan` take from the keyed tables of each part that has rows for them. None if that depends
    on more than the key group of a row, so that all rows must be decoded and routed.
    """
    if checkpoint.is_rebuilt or not all(part.has_groups for part in checkpoint.parts):
        return None
    mapping = StateMapping(checkpoint, plan) if checkpoint.plan else None
    old = mapping.old if mapping else plan
    if has_other_code(checkpoint, plan) and any(part.has_class_keys for part in checkpoint.parts):
        return None
    if mapping and find_changed_finals(mapping):
        return None
    by_task: dict[int, list[GroupAssignment]] = {}
    for before in old.components.values():
        for table in keyed_tables(before, checkpoint.has_pieces):
            name, state = successor(mapping, before, table)
            if not name or not plan.components[name].stateful:
                continue
            if mapping and not keeps_rows(before, table, plan.components[name], state):
                return None
            owned = [pair for pair in owners_of(plan, name) if pair[0] in tasks]
            for (task, held), (to_task, groups) in product(owners_of(old, before.id), owned):
                if held & groups:
                    by_task.setdefault(task, []).append(
                        GroupAssignment(task, table, to_task, state, packed(held & groups))
                    )
    found = [
        (part, [assignment for task in part.tasks for assignment in by_task.get(task, ())]) for part in checkpoint.parts
    ]
    return [PartAssignments(part, assignments) for part, assignments in found if assignments]


def has_other_code(checkpoint: Checkpoint, plan: Plan) -> bool:
    """Whether the code of `plan` may differ from the code that has written the checkpoint."""
    if not checkpoint.plan:
        return False
    old = Plan.decode(checkpoint.plan)
    return not plan.bundle or (plan.bundle, plan.packages) != (old.bundle, old.packages)


def keyed_tables(component: ComponentPlan, with_pieces: bool) -> list[str]:
    if not component.stateful or component.kind == "spout" or component.sink_key is not None:
        return []
    states = [name for name, is_shared in component.states.items() if not is_shared]
    return [TIMERS, *states, *[PIECES + name for name in states if with_pieces and allows_pieces(component, name)]]


def allows_pieces(component: ComponentPlan, state: str) -> bool:
    """Whether a keyed state has a second table on disk, for the pieces of its long lists."""
    return IN_PIECES in component.layout and component.state_kinds.get(state) == "ListState"


def inherits_pieces(checkpoint: Checkpoint, plan: Plan) -> bool:
    """Whether workers that restore the checkpoint keep its long lists in pieces. In memory, they join them."""
    is_on_disk = plan.config.get("topology.state.memory.mb") is not None
    was_on_disk = any(part.disk is not None for part in checkpoint.parts)
    has_lists = any(IN_PIECES in component.layout for component in plan.components.values())
    return checkpoint.has_pieces and was_on_disk and is_on_disk and has_lists


def owners_of(plan: Plan, name: str) -> list[tuple[int, int]]:
    """Each task of a component, with its key groups."""
    return list(zip(plan.tasks[name], groups_by_task(plan.components[name]), strict=True))


def successor(mapping: StateMapping | None, component: ComponentPlan, table: str) -> tuple[str, str]:
    """The component and the table that take over a table. The component is "" if there is none."""
    if mapping is None:
        return component.id, table
    if table.startswith(PIECES):
        name, state = mapping.state(component.id, table.removeprefix(PIECES))
        return name, PIECES + state
    return mapping.state(component.id, table) if table in component.states else (mapping.component(component.id), table)


def keeps_rows(old: ComponentPlan, table: str, new: ComponentPlan, state: str) -> bool:
    """Whether the rows of a table go to its successor as they are, and stay in their key groups."""

    def form(component: ComponentPlan, name: str) -> tuple[object, ...]:
        is_map = component.state_kinds.get(name) == MAP
        return group_count(component), len(component.key_fields), component.has_records, is_map

    if table.startswith(PIECES):
        return allows_pieces(new, state.removeprefix(PIECES))
    is_known = table == TIMERS or table in old.state_kinds  # plans of early releases do not say the kind
    return is_known and not lacks_pair_keys(old) and form(old, table) == form(new, state)


def runs_of_files(
    part: CheckpointPart, assignments: Sequence[GroupAssignment]
) -> Iterator[tuple[range, tuple[GroupAssignment, ...]]]:
    """The indexes of each run of row files that the same tasks wrote, with the `assignments` from those tasks."""
    start = 0
    for inherited in part.disk.inherited if part.disk else ():
        found = tuple(through(inherited, assignments))
        if found:
            yield range(start, start + inherited.files), found
        start += inherited.files
    yield range(start, part.disk.rest_from if part.disk else len(part.without_sealed().files)), tuple(assignments)


def through(inherited: Inherited, assignments: Sequence[GroupAssignment]) -> Iterator[GroupAssignment]:
    """Compose two steps: assign the rows in inherited files to the tables that take them now."""
    by_table: dict[tuple[int, str], list[GroupAssignment]] = {}
    for assignment in assignments:
        by_table.setdefault((assignment.task, assignment.table), []).append(assignment)
    for first in inherited.shares:
        for second in by_table.get((first.to_task, first.to_table), ()):
            if groups := unpacked(first.groups) & unpacked(second.groups):
                yield GroupAssignment(first.task, first.table, second.to_task, second.to_table, packed(groups))


def list_sealed_files(
    checkpoint: Checkpoint, plan: Plan, tasks: Collection[int]
) -> Iterator[tuple[SealedFile, tuple[str, ...]]]:
    """The files of letters that the worker with these tasks inherits, each with its pieces. A part has one heir."""
    heirs = [task for task, name in plan.component_of.items() if plan.components[name].kind in ("spout", "bolt")]
    for part in checkpoint.parts:
        if part.sealed and min(heirs, key=lambda task: abs(task - part.tasks[0])) in tasks:
            yield from part.list_sealed()


def needed_files(checkpoint: Checkpoint, plan: Plan, tasks: Collection[int]) -> dict[str, Selection | None]:
    """The files that these tasks of the new `plan` need. None stands for the whole file."""
    sealed = [name for _, pieces in list_sealed_files(checkpoint, plan, tasks) for name in pieces]
    unsealed = replace(checkpoint, parts=tuple([part.without_sealed() for part in checkpoint.parts]))
    return select_files(unsealed, plan, tasks) | dict.fromkeys(sealed)


def select_files(checkpoint: Checkpoint, plan: Plan, tasks: Collection[int]) -> dict[str, Selection | None]:
    """As `needed_files`, for a checkpoint without sealed letters."""
    taken = assignments_of(checkpoint, plan, tasks)
    if taken is None or not checkpoint.plan:
        return dict.fromkeys([*[name for part in checkpoint.parts for name in part.files], *checkpoint.edits])
    # Parts may have inherited the same file, and files with equal bytes have one name.
    shared = list(keyless_tables(StateMapping(checkpoint, plan), tasks))
    wanted = {name: list(shared) for part in checkpoint.parts if part.disk is None for name in part.files}
    for part, assignments in taken:
        for indexes, found in runs_of_files(part, assignments):
            for index in indexes:
                wanted.setdefault(part.files[index], []).extend(found)
    rest = [name for part in checkpoint.parts if part.disk for name in part.files[part.disk.rest_from :]]
    return {name: Selection(tuple(assignments)) for name, assignments in wanted.items()} | dict.fromkeys(rest)


class BroadcastHeirs:
    """Gives each new task the shared state, waiting broadcasts and dead-lettered broadcasts of the same old task."""

    def __init__(self, mapping: StateMapping) -> None:
        self.mapping = mapping
        self.behind: set[str] = set()  # the old bolts in which a broadcast waits, or is a dead letter
        self.letters: Counter[tuple[str, int]] = Counter()  # the dead-lettered broadcasts, by old bolt and task index

    def find(self, before: str, index: int, name: str) -> Sequence[int]:
        """Return the tasks of the bolt `name` that continue the task `index` of the old bolt `before`."""
        old = self.mapping.old.components[before]
        tasks = self.mapping.new.tasks[name]
        is_behind = before in self.behind and name == self.mapping.component(before)
        if any(old.states.values()) and not is_behind:  # this repairs shared state that has diverged
            return tasks if index == 0 else ()
        if any(old.states.values()) and len(tasks) < old.tasks:
            # A letter can be replayed only into the copy that lacks it, so copies with letters are the ones that stay.
            place = index % len(tasks)
            staying = max(range(place, old.tasks, len(tasks)), key=lambda other: self.letters[before, other])
            return [tasks[place]] if index == staying else ()
        return [tasks[0], *tasks[old.tasks :]] if index == 0 else tasks[index : index + 1]


def has_keyless_calls(bolt: ComponentPlan) -> bool:
    return bolt.stateful and any(source.kind not in (FIELDS, GLOBAL) for source in bolt.inputs)


def keyless_tables(mapping: StateMapping, tasks: Collection[int]) -> Iterator[GroupAssignment]:
    """The shared states and timers that these new tasks may need: their predecessors', and the first task's."""
    for old in mapping.old.components.values():
        shared = [state for state, is_shared in old.states.items() if is_shared]
        for state in [*shared, TIMERS] if has_keyless_calls(old) else shared:
            successors = mapping.new.tasks.get(successor(mapping, old, state)[0], ())
            for index, (task, heir) in enumerate(zip(mapping.old.tasks[old.id], cycle(successors))):
                if heir in tasks or (index == 0 and state != TIMERS):
                    yield GroupAssignment(task, state, task, state, packed(1))


def selected(piece: bytes, selection: Selection) -> bytes:
    """A piece that has at least the selected records, and all that are not rows of a table."""
    wanted: dict[tuple[int, str], int] = {}
    for assignment in selection.shares:
        place = assignment.task, assignment.table
        wanted[place] = wanted.get(place, 0) | unpacked(assignment.groups)

    def is_wanted(body: memoryview) -> bool:
        head = head_of(body)
        if head is None:
            return True
        groups = wanted.get((head.task, TIMERS if head.table.startswith(TIMER_PARTS) else head.table), 0)
        return bool(groups & from_to(head.first, head.last) if head.is_block else groups)

    return only_records(piece, is_wanted)
