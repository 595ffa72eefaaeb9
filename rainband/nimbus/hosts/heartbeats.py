"""Records what a supervisor's heartbeat says, and builds the reply. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

import msgspec

from rainband.nimbus.checkpointing.coordinator import CheckpointCoordinator
from rainband.nimbus.deploys.bundle_store import BundleStore
from rainband.nimbus.deploys.load_checks import LoadChecks
from rainband.nimbus.entries import TopologyEntry, number_in
from rainband.nimbus.hosts.registry import check_cluster
from rainband.nimbus.placement import assignments
from rainband.nimbus.topologies import KnownTopologies, KnownTopology
from rainband.nimbus.workers import end_of_input
from rainband.nimbus.workers.questions import WorkerQuestions
from rainband.records.checkpoints import Checkpoint
from rainband.records.heartbeats import HeartbeatReply, SupervisorHeartbeat, WorkerHeartbeat
from rainband.records.placement import Slot


class Heartbeats:
    """The work for one heartbeat depends only on the topologies of its supervisor."""

    def __init__(
        self,
        topologies: KnownTopologies,
        checkpoints: CheckpointCoordinator,
        bundles: BundleStore,
        load_checks: LoadChecks,
        questions: WorkerQuestions,
    ) -> None:
        self._topologies = topologies
        self._registry = topologies.registry
        self._savepoints = topologies.savepoints
        self._checkpoints = checkpoints
        self._bundles = bundles
        self._load_checks = load_checks
        self._questions = questions

    def record(self, beat: SupervisorHeartbeat, now: float, wall: float) -> None:
        """Raises Refused or SupervisorReplaced, and then nothing has changed."""
        # Obeying a Nimbus of another cluster would make a supervisor kill all its workers.
        check_cluster(beat, self._topologies.store.cluster_id, self._topologies.epoch)
        if restarted := self._registry.hear(beat, now):
            self._topologies.news.joined(beat)
            if beat.is_cold_start:
                for known in self._topologies.on(beat.supervisor):
                    self._topologies.timeline.add_restarted_host(known.entry, beat.supervisor)
            # Do this before its workers are heard, whose reports belong to the old version.
            self._replace_forgotten_workers(beat, wall)
        self._check_known_assignments(beat)
        for known in self._topologies.on(beat.supervisor):
            self._record_workers(beat, known, restarted, now, wall)

    def reply(self, beat: SupervisorHeartbeat, now: float, is_restarting: bool) -> HeartbeatReply:
        topologies, supervisor = self._topologies, beat.supervisor
        topologies.to_notify.discard(supervisor)  # the reply contains everything that a push would announce
        assigned = sorted(topologies.on(supervisor), key=lambda known: known.entry.topology_id)
        new_assignments = [
            assignment
            for known in assigned
            if (assignment := known.entry.assignment) is not None
            and beat.known.get(assignment.topology_id) != (assignment.epoch, assignment.version)
            and not self._checkpoints.withholds_assignment(known)
        ]
        # The supervisor stops the workers of every topology that is not wanted. Unreadable ones must keep running.
        wanted = [known.entry.topology_id for known in assigned]
        wanted += [topology_id for topology_id in beat.known if f"topology/{topology_id}" in topologies.damaged]
        gone = sorted([one for one in beat.known.keys() - wanted if one not in topologies.by_id])
        restoring = self._checkpoints.restoring_from(supervisor)
        return msgspec.structs.replace(
            self._checkpoints.reply_to(supervisor, now),
            assignments=tuple(new_assignments),
            wanted=tuple(sorted(wanted)),
            epoch=topologies.epoch,
            cluster_id=topologies.store.cluster_id,
            lacking=self._lacking_blobs(supervisor, restoring, now),
            load_checks=self._load_checks.hear(beat, now),
            ended=tuple([one for one in gone if number_in(one) <= topologies.counter]),
            unknown=tuple([one for one in gone if number_in(one) > topologies.counter]),
            dropped_overflow=topologies.drops.select_dropped(beat.overflow),
            restoring=tuple(restoring),
            is_restarting=is_restarting,
            loading=tuple([known.entry.topology_id for known in assigned if known.reports.is_loading()]),
        )

    def _lacking_blobs(self, supervisor: str, restoring: Mapping[str, Checkpoint], now: float) -> tuple[str, ...]:
        """The bundles and savepoint files that this Nimbus has lost, and the supervisor may have."""
        entries = [known.entry for known in self._topologies.on(supervisor)]
        bundles = self._bundles.to_ask_for(supervisor, entries, self._registry.liveness.alive, now)
        sent = self._savepoints.sent_by(supervisor).union(*[start.blobs for start in restoring.values()])
        return (*bundles, *sorted([digest for digest in sent if not self._bundles.has(digest)]))

    def _check_known_assignments(self, beat: SupervisorHeartbeat) -> None:
        """Rewrite assignments of which a supervisor has a later version."""
        for topology_id, known in beat.known.items():
            if (entry := self._topologies.entries.get(topology_id)) is None:
                continue
            new = assignments.above_known_version(entry, known, self._topologies.epoch)
            if new is not entry:
                self._topologies.try_write(entry, new)

    def _replace_forgotten_workers(self, beat: SupervisorHeartbeat, wall: float) -> None:
        """Make a new version of what a supervisor has forgotten, because it has a new disk under its old id.

        Nobody there knows any more which generation its last workers had entered, or which fencing tokens they had.
        """
        for known in self._topologies.on(beat.supervisor):
            entry = known.entry
            if entry.topology_id in beat.known:
                continue
            if entry.plan.has_state:
                self._checkpoints.begin_generation(entry, self._topologies.last_checkpoint(entry), wall)
            elif entry.assignment is not None:
                positions = known.positions  # those on its disk are gone too
                new = replace(
                    entry, assignment=assignments.newer(entry.assignment, self._topologies.epoch, positions=positions)
                )
                self._topologies.try_write(entry, new)

    def _record_workers(
        self, beat: SupervisorHeartbeat, known: KnownTopology, restarted: bool, now: float, wall: float
    ) -> None:
        entry, reports = known.entry, known.reports
        own = entry.slots_by_supervisor.get(beat.supervisor, set())
        starting = [slot for slot in own if not reports.has_started(slot)] if entry.row.awaits_first_run else []
        reported = set()
        topology_id = entry.topology_id
        for worker in beat.workers:
            if worker.topology_id == topology_id and (slot := Slot(beat.supervisor, worker.port)) in own:
                reports.hear(slot, worker, now)
                self._savepoints.hear(worker, now)
                known.reported_positions.update(worker.positions)
                reported.add(slot)
                if worker.failure:
                    self._record_failure(known.entry, worker)
                if entry.plan.has_state:
                    self._checkpoints.add_report(known, slot, worker, now, wall)
        self._topologies.news.rows_lost(entry, reports.take_lost())
        reports.silence(own - reported)
        if any(map(reports.has_started, starting)) and all(map(reports.has_started, entry.slots)):
            self._topologies.try_write(known.entry, known.entry.with_row(awaits_first_run=False))
            entry = known.entry
        reports.observe(entry)
        reports.report_uneven_steps(entry, wall)
        if (level := reports.end_level) is not None and known.entry is entry:
            self._topologies.try_write(entry, end_of_input.notified(entry, level, self._topologies.epoch))
        if restarted or beat.supervisor not in known.heard_since:
            known.heard_since[beat.supervisor] = now
        self._questions.hear(entry.topology_id, beat.answers.get(entry.topology_id, ()))

    def _record_failure(self, entry: TopologyEntry, worker: WorkerHeartbeat) -> None:
        """A worker has halted. One of an earlier generation may not have heard yet that the topology continues."""
        assert entry.assignment is not None
        if worker.generation == entry.assignment.generation and not entry.row.failure:
            failed = assignments.with_failure(entry, worker.failure, self._topologies.epoch)
            self._topologies.try_write(entry, failed.with_row(is_at_gap=worker.is_at_gap))
