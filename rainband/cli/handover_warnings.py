"""Warns about the state that a new version takes over in `submit` and `rollback`."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from rainband.errors import Refused

if TYPE_CHECKING:
    from rainband.topology.plan import Plan


def read_saved_plan(path: str) -> Plan:
    """Return the plan of the topology that the savepoint at `path` was taken from."""
    from rainband.client.savepoints import read_savepoint
    from rainband.topology.plan import Plan

    return Plan.decode(read_savepoint(path).plan)


def warn_of_key_changes(
    before: Plan | None, new: Plan, dropped: Sequence[str], renamed: Mapping[str, str], warn: Callable[[str], None]
) -> None:
    """Name each step that keeps its state although its key function has changed."""
    from rainband.checkpoints.key_changes import find_key_changes
    from rainband.checkpoints.mapping import StateMapping, savepoint_of_positions

    if before is None:
        return
    try:
        mapping = StateMapping(savepoint_of_positions(before, {}, dropped, renamed), new)
    except Refused:  # the deploy itself reports wrong names
        return
    for _, notice in find_key_changes(mapping):
        warn(f"warning: {notice}")


def warn_of_last_checkpoint(running: Plan, warn: Callable[[str], None]) -> None:
    """Say what --from-last-checkpoint may repeat or lose in this topology."""
    from rainband.topology.delivery import is_at_least_once

    if not running.has_state:
        return
    effects = ["Later rows are processed again, so bolts may repeat their side effects"]
    effects += [f"sink {name} may write rows twice" for name in running.components if is_at_least_once(running, name)]
    _, without_position = running.without_return()
    effects += [
        f"spout {name} has no position, so those rows are lost unless its source repeats them"
        for name in without_position
    ]
    warn(
        f"warning: if {running.name} cannot save its state in time, it resumes from its last checkpoint. "
        + "; ".join(effects)
    )
