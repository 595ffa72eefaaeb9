"""Decides which rows of a checkpoint each table of a worker gets, and so which bytes the worker needs. Pure.

    saved: 'count' has tasks 3 and 4, with the key groups 0-2047 and 2048-4095
    here:  task 7 has the groups 1365-2047 and 3413-4095       -> a share of task 3, and a share of task 4

Nothing is unpickled here, so the daemons may call it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from itertools import product
from typing import NamedTuple

from rainband.checkpoints.mapping import Claims
from rainband.checkpoints.pieces import check_chain, head_of, is_self_contained, only_records
from rainband.records.checkpoints import Checkpoint, CheckpointPart, Inherited, Selection, Share
from rainband.state.groups import from_to, group_count, groups_by_task, packed, unpacked
from rainband.state.keys import TIMER_PARTS, TIMERS, lacks_pair_keys
from rainband.topology.plan import ComponentPlan, Plan

MAP = "MapState"


class PartShares(NamedTuple):
    """What a worker takes from one part."""

    part: CheckpointPart
    shares: list[Share]


def shares_of(checkpoint: Checkpoint, plan: Plan, tasks: Collection[int]) -> list[PartShares] | None:
    """What these tasks of `plan` take from the keyed tables of each part that has rows for them. None if that depends
    on more than the key group of a row, so that all rows must be decoded and routed.
    """
    if not all(part.has_groups for part in checkpoint.parts):
        return None
    claims = Claims(checkpoint, plan) if checkpoint.plan else None
    old = claims.old if claims else plan
    is_same_code = not claims or (bool(plan.bundle) and (plan.bundle, plan.packages) == (old.bundle, old.packages))
    if not is_same_code and any(part.has_class_keys for part in checkpoint.parts):
        return None
    by_task: dict[int, list[Share]] = {}
    for before in old.components.values():
        for table in keyed_tables(before):
            name, state = successor(claims, before, table)
            if not name or not plan.components[name].stateful:
                continue
            if claims and not keeps_rows(before, table, plan.components[name], state):
                return None
            owned = [pair for pair in owners_of(plan, name) if pair[0] in tasks]
            for (task, held), (to_task, groups) in product(owners_of(old, before.id), owned):
                if held & groups:
                    by_task.setdefault(task, []).append(Share(task, table, to_task, state, packed(held & groups)))
    found = [(part, [share for task in part.tasks for share in by_task.get(task, ())]) for part in checkpoint.parts]
    return [PartShares(part, shares) for part, shares in found if shares]


def keyed_tables(component: ComponentPlan) -> list[str]:
    is_bolt = component.stateful and component.kind != "spout" and component.sink_key is None
    return [TIMERS, *[name for name, is_shared in component.states.items() if not is_shared]] if is_bolt else []


def owners_of(plan: Plan, name: str) -> list[tuple[int, int]]:
    """Each task of a component, with its key groups."""
    return list(zip(plan.tasks[name], groups_by_task(plan.components[name]), strict=True))


def successor(claims: Claims | None, component: ComponentPlan, table: str) -> tuple[str, str]:
    """The component and the table that take over a table. The component is "" if there is none."""
    if claims is None:
        return component.id, table
    return claims.state(component.id, table) if table in component.states else (claims.component(component.id), table)


def keeps_rows(old: ComponentPlan, table: str, new: ComponentPlan, state: str) -> bool:
    """Whether the rows of a table go to its successor as they are, and stay in their key groups."""

    def form(component: ComponentPlan, name: str) -> tuple[object, ...]:
        is_map = component.state_kinds.get(name) == MAP
        return group_count(component), len(component.key_fields), component.has_records, is_map

    is_known = table == TIMERS or table in old.state_kinds  # plans of early releases do not say the kind
    return is_known and not lacks_pair_keys(old) and form(old, table) == form(new, state)


def runs_of_files(part: CheckpointPart, shares: Sequence[Share]) -> Iterator[tuple[range, tuple[Share, ...]]]:
    """The indexes of files with rows, run by run, each with the `shares` in the terms in which the run was written."""
    start = 0
    for inherited in part.disk.inherited if part.disk else ():
        found = tuple(through(inherited, shares))
        if found:
            yield range(start, start + inherited.files), found
        start += inherited.files
    yield range(start, part.disk.rest_from if part.disk else len(part.files)), tuple(shares)


def through(inherited: Inherited, shares: Sequence[Share]) -> Iterator[Share]:
    """The shares of shares: from the tables in the inherited files to those that take the rows now."""
    by_table: dict[tuple[int, str], list[Share]] = {}
    for share in shares:
        by_table.setdefault((share.task, share.table), []).append(share)
    for first in inherited.shares:
        for second in by_table.get((first.to_task, first.to_table), ()):
            if groups := unpacked(first.groups) & unpacked(second.groups):
                yield Share(first.task, first.table, second.to_task, second.to_table, packed(groups))


def needed_files(checkpoint: Checkpoint, plan: Plan, tasks: Collection[int]) -> dict[str, Selection | None]:
    """The files that these tasks of the new `plan` need. None stands for the whole file."""
    taken = shares_of(checkpoint, plan, tasks)
    if taken is None or not checkpoint.plan:
        return dict.fromkeys([name for part in checkpoint.parts for name in part.files])
    # Parts may have inherited the same file, and files with equal bytes have one name.
    shared = shared_states(Plan.decode(checkpoint.plan))
    wanted = {name: list(shared) for part in checkpoint.parts if part.disk is None for name in part.files}
    for part, shares in taken:
        for indexes, found in runs_of_files(part, shares):
            for index in indexes:
                wanted.setdefault(part.files[index], []).extend(found)
    rest = [name for part in checkpoint.parts if part.disk for name in part.files[part.disk.rest_from :]]
    return {name: Selection(tuple(shares)) for name, shares in wanted.items()} | dict.fromkeys(rest)


def shared_states(plan: Plan) -> list[Share]:
    """All tasks of a component have the same rows in these, so those of its first task are taken."""
    firsts = [(plan.tasks[name][0], component) for name, component in plan.components.items()]
    places = [(task, name) for task, component in firsts for name, is_shared in component.states.items() if is_shared]
    return [Share(task, name, task, name, packed(1)) for task, name in places]


def selected(piece: bytes, selection: Selection) -> bytes:
    """A piece that has at least the selected records, and all that are not rows of a table."""
    wanted: dict[tuple[int, str], int] = {}
    for share in selection.shares:
        wanted[share.task, share.table] = wanted.get((share.task, share.table), 0) | unpacked(share.groups)

    def is_wanted(body: memoryview) -> bool:
        head = head_of(body)
        if head is None:
            return True
        groups = wanted.get((head.task, TIMERS if head.table.startswith(TIMER_PARTS) else head.table), 0)
        return bool(groups & from_to(head.first, head.last) if head.is_block else groups)

    return only_records(piece, is_wanted)


def check_piece(name: str, data: bytes) -> None:
    """Raises DamagedFile if the piece is known to be damaged. Records that span pieces cannot be checked alone."""
    if is_self_contained(name, data):
        list(check_chain([name], lambda _: data))
