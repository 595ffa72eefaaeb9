"""Decides which line of state a new run continues, whether it goes back in it, and whether it starts on hold. Pure.

    submit                           a new lineage
    submit --from, --start-over      a new lineage, whose parent is that of the file
    deploy, rollback, rebalance      the same lineage, also after a kill
    restore                          the lineage of the backup

A copy of older state that starts inactive is *on hold*: its workers replace the sinks with ones that do nothing, and it
gets no checkpoints and no scheduled savepoints. Its activation starts a new generation from the same state.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec
from msgspec.structs import replace

from rainband.nimbus.entries import TopologyEntry, TopologyRow
from rainband.nimbus.store.interface import Put
from rainband.records.checkpoints import EVERYTHING, Checkpoint
from rainband.records.health import Finding
from rainband.records.lineage import Lineage, lineage_id, lineage_or_implied
from rainband.records.requests import Restore, Submit
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.runtime.compatibility.rewinds import (
    find_idle_sinks,
    how_to_mend,
    incomplete_steps,
    suspect_sinks,
    why_suspect,
)
from rainband.runtime.health.checks import degraded
from rainband.runtime.health.diagnosis import sentence
from rainband.topology.plan import Plan

USED_KEY = "used_savepoints"
USED_KEPT = 1000


class UsedSavepoints:
    """Remembers the files of `kill --savepoint` that were started here. Only the first start continues exactly."""

    def __init__(self, values: Mapping[str, bytes]) -> None:
        try:
            self._used = msgspec.msgpack.decode(values[USED_KEY], type=list[str])
        except KeyError, msgspec.DecodeError:
            self._used = []

    def is_fresh(self, savepoint: Checkpoint | None) -> bool:
        return savepoint is not None and savepoint.is_final and savepoint.taken_from not in self._used

    def change_for(self, savepoint: Checkpoint | None) -> list[Put]:
        """What to store with the topology that starts from it."""
        if savepoint is None or not self.is_fresh(savepoint):
            return []
        return [Put(USED_KEY, msgspec.msgpack.encode([*self._used, savepoint.taken_from][-USED_KEPT:]))]

    def stored(self, savepoint: Checkpoint | None) -> None:
        if savepoint is not None and self.is_fresh(savepoint):
            self._used.append(savepoint.taken_from)


def started(
    row: TopologyRow,
    plan: Plan,
    request: Submit,
    old: TopologyEntry | None,
    cluster_id: str,
    is_fresh: bool,
    resumed: Lineage | None = None,
    later: Sequence[Checkpoint | None] = (),
) -> TopologyRow:
    """`row` with its lineage. `old` is the topology that it replaces. For `is_fresh`, see `UsedSavepoints`.

    `resumed` is the lineage of the killed topology that it continues. For `later`, see `find_idle_sinks`.
    """
    new_id, start = lineage_id(cluster_id, row.topology_id, row.token), row.start
    if old is not None:
        lineage, is_copy, goes_back = old.lineage, old.row.on_hold or request.with_state, request.with_state
    elif resumed is not None:
        lineage = resumed
        is_copy = goes_back = request.with_state
    elif isinstance(request, Restore):
        lineage, is_copy, goes_back = request.lineage or Lineage(new_id), True, not request.last_of
        if request.starts_over:
            lineage = Lineage(new_id, parent=lineage.id)
        row = replace(row, supersedes=request.supersedes, moved_from=request.moved_from)
        if request.last_of and start is not None and not request.active:
            row = replace(row, stands_by_for=(request.last_of, start.number))
    elif start is not None:
        parent = lineage_or_implied(start.lineage, start.taken_from)
        # Even the file of a kill may have been started before on another cluster, and a needless rewrite does no harm.
        lineage, is_copy, goes_back = Lineage(new_id, parent.id, suspect=parent.suspect), True, True
    else:
        lineage, is_copy, goes_back = Lineage(new_id), False, False

    suspect = set(lineage.suspect)
    starts_over = start is not None and EVERYTHING in start.dropped
    if start is not None and not starts_over:
        start = replace(start, goes_back=start.goes_back or goes_back, is_final=False, is_for_rescaling=False)
        mapping = StateMapping(start, plan)
        suspect = {mapping.component(sink) or sink for sink in lineage.suspect}
        if goes_back and not is_fresh:
            has_other_code = request.with_state or mapping.old.bundle != plan.bundle
            suspect |= suspect_sinks(start, plan, has_other_code) - find_idle_sinks(start, later)
    lineage = replace(
        next_run(lineage, row.submitted_at),
        incomplete=incomplete_steps(start, plan),
        suspect=tuple(sorted(suspect & plan.components.keys())),
    )
    row = replace(row, start=start, lineage=lineage, on_hold=is_copy and plan.has_state and not request.active)

    url = TopologyEntry(row, plan).state_url
    if url and old is not None and old.state_url == url:
        row = replace(
            row, supersedes=old.row.supersedes, stands_by_for=old.row.stands_by_for, moved_from=old.row.moved_from
        )
        if old.row.lacks_manifests:  # or each deploy would wait for that storage again
            return replace(row, gap=1, lacks_manifests=True)
    may_empty_tables = starts_over or (is_copy if start is None else start.goes_back)
    return replace(row, gap=0) if url and may_empty_tables else row


def next_run(lineage: Lineage, wall: float) -> Lineage:
    """The time puts it after runs that a restore could not see, and the increment guards against a slow clock."""
    return replace(lineage, run=max(lineage.run + 1, int(wall)))


def after_standby(entry: TopologyEntry, was_overtaken: bool) -> TopologyEntry:
    """`entry` once it is known whether the original went on while this copy was on hold. If so, it has gone back."""
    suspect = {*entry.lineage.suspect, *(suspect_sinks(None, entry.plan, False) if was_overtaken else ())}
    return entry.with_row(stands_by_for=None, lineage=replace(entry.lineage, suspect=tuple(sorted(suspect))))


def with_tables_accepted(entry: TopologyEntry) -> TopologyEntry:
    return entry.with_row(lineage=replace(entry.lineage, suspect=()))


def suspect_tables(entry: TopologyEntry) -> list[Finding]:
    """A finding for each table that may be wrong. A copy on hold has not changed any yet."""
    sinks = [] if entry.row.on_hold else [entry.plan.components[name] for name in entry.lineage.suspect]
    texts = {sink.id: sentence(why_suspect(sink)) for sink in sinks}
    return [degraded("suspect_table", text, how_to_mend(entry.name), name) for name, text in texts.items()]
