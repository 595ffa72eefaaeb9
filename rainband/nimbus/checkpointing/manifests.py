"""Decides when the manifest of a checkpoint is written to `topology.state.url`, and what must wait for that. Pure.

    Nimbus stores checkpoint 7      its manifest is written      the workers hear that 7 is complete

So no sink writes, and no file is deleted, before a restore could find the checkpoint. Until then no later checkpoint
becomes complete, and no worker gets an assignment that restarts it from this one.

If a manifest cannot be written, a *gap* begins, and checkpoints go on without waiting. The assignment then names a
mark, which each worker stores before it acts on a checkpoint. A manifest says which gap had ended when it was made, so
the mark outdates every earlier one, even one that arrives late. Nimbus keeps trying, and a success ends the gap.

A run that may change its sinks before its first checkpoint, such as a rollback with state, begins with the gap 0.

The folder is also listed regularly. If the code, the plan or the manifest has disappeared, it is written again.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from rainband.core.durations import double_delay
from rainband.nimbus.checkpointing import lineage
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.placement import assignments
from rainband.nimbus.topologies import KnownTopologies, KnownTopology
from rainband.records.checkpoints import Checkpoint
from rainband.records.health import Finding
from rainband.records.heartbeats import ErrorRecord
from rainband.records.manifests import Manifest
from rainband.records.placement import TopologyStatus
from rainband.runtime.health.checks import degraded
from rainband.runtime.health.diagnosis import sentence
from rainband.topology.plan import Plan

WRITE_S = 10.0  # how long sinks wait for a manifest
RETRY_FIRST_S, RETRY_MAX_S = 1.0, 15.0
CHECK_S = 10.0
CURE = (
    "Give Nimbus access to topology.state.url, with its driver and credentials. Until then, a restore after the loss "
    "of Nimbus goes back to an older state."
)


class ManifestWrite(NamedTuple):
    """With a `plan`, that and its code are stored first. `supersedes` are the runs that a restore has left behind.

    `stands_by_for` is a run and a checkpoint number. The writer finds out whether that run has gone on since.
    Those runs wrote to `moved_from`, if the restore has changed the URL.
    """

    url: str
    manifest: Manifest
    plan: Plan | None
    supersedes: tuple[str, ...] = ()
    stands_by_for: tuple[str, int] | None = None
    moved_from: str = ""


class WriteResult(NamedTuple):
    """`problem` is '' if the manifest is durable. `was_overtaken` answers `stands_by_for`, if that was asked."""

    manifest: Manifest
    problem: str = ""
    was_overtaken: bool | None = None


class FolderCheck(NamedTuple):
    """Asks whether a durable manifest is still there, with its plan and the code that has the digest `bundle`."""

    url: str
    manifest: Manifest
    bundle: str


@dataclass
class Progress:
    """What this leader has written for one run."""

    durable: Manifest | None = None
    plan: Plan | None = None
    plan_digest: str = ""
    writing_since: float = inf
    retry_at: float = 0.0
    retry_s: float = RETRY_FIRST_S
    problem: str = ""
    check_at: float = 0.0
    has_lost_files: bool = False


class Manifests:
    """Without `is_enabled`, as in a cluster of one process, nothing is written and nothing waits."""

    def __init__(self, topologies: KnownTopologies, is_enabled: bool) -> None:
        self._topologies = topologies
        self._is_enabled = is_enabled
        self._progress: dict[str, Progress] = {}
        self._shared: list[KnownTopology] = []
        self._unfinished: dict[str, KnownTopology] = {}  # those that may need a write, by id
        self._scan_at = -inf  # so that not every tick looks at all topologies for due checks

    def checkpoint_completed(self, known: KnownTopology) -> None:
        if known.entry.topology_id in self._progress:
            self._unfinished[known.entry.topology_id] = known

    def are_written(self, entry: TopologyEntry) -> bool:
        """Whether the checkpoints of this topology get manifests at present."""
        return self._is_enabled and bool(entry.state_url) and not entry.row.lacks_manifests

    def is_pending(self, known: KnownTopology) -> bool:
        """Whether its last checkpoint must not take effect yet."""
        entry, last = known.entry, known.checkpoints.last
        if last is None or not self.are_written(entry):
            return False
        durable = self._progress_of(entry).durable
        return durable is None or durable.checkpoint.number < last.number or durable.gap != (entry.row.gap or 0)

    def starts_in_use(self, supervisor: str) -> dict[str, Checkpoint]:
        """Like `restoring_from`. The folder of a predecessor is all that a restore has until our first manifest."""
        return {
            known.entry.name: start
            for known in self._topologies.selections.restored_from.get(supervisor, ())
            if (start := known.entry.row.start) is not None
            if self.is_pending(known) and self._progress_of(known.entry).durable is None
        }

    def due(self, now: float) -> list[ManifestWrite]:
        """The writes to begin now. Each must be answered with `finished`."""
        shared = self._topologies.selections.shared if self._is_enabled else []
        if shared is not self._shared:  # some entry has changed
            self._shared = shared
            self._progress = {known.entry.topology_id: self._progress_of(known.entry) for known in shared}
            self._unfinished = {known.entry.topology_id: known for known in shared}
        writes = []
        for topology_id, known in list(self._unfinished.items()):
            progress = self._progress[topology_id]
            if now >= progress.writing_since + WRITE_S:
                progress.problem = f"the storage has not responded for {WRITE_S:g} s"
            if progress.problem and self.is_pending(known):
                self._begin_gap(known.entry)
            is_free = progress.writing_since == inf and now >= progress.retry_at
            if is_free and (write := self._next_write(known, progress)) is not None:
                progress.writing_since, progress.has_lost_files = now, False
                writes.append(write)
            elif is_free:
                del self._unfinished[topology_id]
        return writes

    def finished(self, result: WriteResult, now: float) -> KnownTopology | None:
        """Record that a manifest is durable, and return its topology. Or record why it is not."""
        manifest, problem, was_overtaken = result
        known, progress = self._topologies.by_id.get(manifest.topology_id), self._progress.get(manifest.topology_id)
        if known is None or progress is None or manifest.epoch != self._topologies.epoch:
            return None
        progress.writing_since, progress.problem = inf, problem
        if problem:
            progress.retry_at = now + progress.retry_s
            progress.retry_s = double_delay(progress.retry_s, RETRY_MAX_S)
            return None
        progress.durable, progress.retry_s = manifest, RETRY_FIRST_S
        if was_overtaken is not None:
            self._topologies.try_write(known.entry, lineage.after_standby(known.entry, was_overtaken))
        if known.entry.row.moved_from:  # that storage may be shut down, and later leaders must not wait for it
            self._topologies.try_write(known.entry, known.entry.with_row(moved_from=""))
        if known.entry.row.lacks_manifests:
            if not self._topologies.try_write(known.entry, known.entry.with_row(lacks_manifests=False)):
                progress.retry_at = now + RETRY_FIRST_S
        return known

    def checks_due(self, now: float) -> list[FolderCheck]:
        """The checks to begin now. Each must be answered with `checked`. They hold up no write."""
        if now < self._scan_at:
            return []
        self._scan_at, checks = now + CHECK_S / 10, []
        for topology_id, progress in self._progress.items():
            if now >= progress.check_at and progress.durable and (known := self._topologies.by_id.get(topology_id)):
                progress.check_at = inf
                checks.append(FolderCheck(known.entry.state_url, progress.durable, known.entry.plan.bundle))
        return checks

    def checked(self, check: FolderCheck, missing: list[str], now: float, wall: float) -> None:
        """Report the `missing` files, and have the next write store them."""
        topology_id = check.manifest.topology_id
        known, progress = self._topologies.by_id.get(topology_id), self._progress.get(topology_id)
        if known is None or progress is None or check.manifest.epoch != self._topologies.epoch:
            return
        progress.check_at = now + CHECK_S
        if missing and known.entry.row.status is not TopologyStatus.KILLED:
            progress.has_lost_files = True
            self._unfinished[topology_id] = known
            kinds = ", ".join([name.partition("-")[0] for name in missing])
            text = (
                f"files that a restore needs are missing from {check.url.rstrip('/')}/{topology_id}: {kinds}. "
                "Nimbus writes them again. Exclude that folder from cleanup jobs and expiry rules"
            )
            known.reports.error_log.add([ErrorRecord("__system", 0, "nimbus", 0, wall, text)])

    def findings(self, entry: TopologyEntry) -> list[Finding]:
        if not entry.row.lacks_manifests or entry.row.on_hold:
            return []
        problem = self._progress_of(entry).problem or "the last attempt failed"
        text = sentence(f"Nimbus cannot store checkpoint manifests at topology.state.url: {problem}")
        return [degraded("no_manifest", text, CURE)]

    def _progress_of(self, entry: TopologyEntry) -> Progress:
        return self._progress.get(entry.topology_id) or Progress()

    def _begin_gap(self, entry: TopologyEntry) -> None:
        new = entry.with_row(gap=(entry.row.gap or 0) + 1, lacks_manifests=True)
        self._topologies.try_write(entry, assignments.with_gap_mark(new, self._topologies.epoch))

    def _next_write(self, known: KnownTopology, progress: Progress) -> ManifestWrite | None:
        entry, row, last = known.entry, known.entry.row, known.checkpoints.last
        if last is None:
            return None
        if progress.plan is not entry.plan:
            progress.plan, progress.plan_digest = entry.plan, hashlib.sha256(entry.plan.encode()).hexdigest()
        ended_gap = (row.gap or 0) - 1 if row.lacks_manifests else row.gap or 0
        manifest = Manifest(
            row.name,
            row.topology_id,
            entry.lineage,
            self._topologies.epoch,
            ended_gap,
            row.version,
            row.resume is TopologyStatus.ACTIVE,
            progress.plan_digest,
            last,
        )
        is_intact = not (row.lacks_manifests or progress.has_lost_files)
        if manifest == progress.durable and is_intact:
            return None
        has_plan = progress.durable is not None and progress.durable.plan == manifest.plan
        if has_plan and is_intact:
            return ManifestWrite(entry.state_url, manifest, None)
        return ManifestWrite(entry.state_url, manifest, entry.plan, row.supersedes, row.stands_by_for, row.moved_from)
