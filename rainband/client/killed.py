"""Finds what Nimbus has kept of killed topologies and of earlier versions."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from msgspec.structs import replace

from rainband.client.blobs import Control, expect
from rainband.errors import Refused, TopologyNotFound, TopologyUnreadable
from rainband.records.checkpoints import Checkpoint
from rainband.records.deploys import FetchState, GetVersions, KeptVersion, Versions
from rainband.records.requests import Savepoint
from rainband.runtime.compatibility.mapping import savepoint_of_positions
from rainband.topology.plan import Plan


def find_killed(control: Control, name: str) -> Versions | None:
    """Return the versions of the killed topology `name`, or None if it runs or is unknown."""
    with contextlib.suppress(TopologyNotFound, TopologyUnreadable):
        versions = expect(control.call(GetVersions(name)), Versions)
        if versions.is_killed:
            return versions
    return None


def find_only_copy(control: Control, name: str) -> KeptVersion | None:
    """Return the killed version from which a submit with `replace` continues, if there is one."""
    killed = find_killed(control, name)
    return killed.earlier[-1] if killed is not None and killed.only_copy_of else None


def find_abandoned(control: Control, plan: Plan, savepoint: Checkpoint | None) -> KeptVersion | None:
    """Return the killed version whose state a submit leaves behind, if the new `plan` is one that calls change."""
    killed = find_killed(control, plan.name) if plan.is_changed_by_calls else None
    if killed is None or (killed.only_copy_of and savepoint is None):  # then the submit continues, or is refused
        return None
    return killed.earlier[-1]


def describe_kept_state(control: Control, name: str) -> str:
    """Say that a submit does not use the state that a kill has kept, and how to get it back. '' if there is none."""
    killed = find_killed(control, name)
    if killed is None or killed.only_copy_of:  # then the submit continues from it, or is refused
        return ""
    kept = killed.earlier[-1]
    if kept.checkpoint is None and not kept.positions:
        return ""
    number = kept.version.number
    return (
        f"version {number} of {name} was killed, and its state was kept, but this version starts from the beginning. "
        f"To get that state back: rainband rollback {name} --to {number} --with-state"
    )


def outline_state(kept: KeptVersion) -> Checkpoint:
    """Return a savepoint that says what a version has left. Its files may not be at Nimbus."""
    checkpoint = kept.checkpoint or savepoint_of_positions(Plan.decode(kept.plan), kept.positions)
    return replace(checkpoint, plan=checkpoint.plan or kept.plan)


def fetch_state(control: Control, name: str, kept: KeptVersion, wait: Callable[[], None]) -> Checkpoint | None:
    """Return the savepoint of a version once Nimbus has its files, or None if it had no state. Raises Refused."""
    if kept.shared is not None:
        while (savepoint := expect(control.call(FetchState(name, kept.version.number)), Savepoint).checkpoint) is None:
            wait()
        return savepoint
    if kept.savepoint is None and Plan.decode(kept.plan).has_state:
        what = f"the state of version {kept.version.number} of {name} could not be saved when it ended"
        raise Refused(what, "To start over, submit it again")
    return kept.savepoint
