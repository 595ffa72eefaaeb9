"""The decisions of Nimbus: it gets requests and the time, stores decisions, and returns answers. No sockets or clocks.

    core.handle(Submit("wc", plan), now, wall)    # writes row, plan and assignment of wc, and returns Done("wc-1-…")
    core.handle(heartbeat_of_a, now, wall)        # returns the new assignment, if wc has a slot on supervisor a

`now` is monotonic seconds. `wall` is seconds since 1970, for people and for topology ids.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial

from rainband.checkpoints.mapping import StateMapping
from rainband.cluster.blobs import Blobs
from rainband.cluster.store import Put, Store
from rainband.config.settings import Config
from rainband.errors import NotUploaded, RainbandError, Refused, StoreError, TopologyExists, TopologyUnreadable
from rainband.nimbus.checkpointing import lineage, savepoints
from rainband.nimbus.checkpointing.backups import Backups, is_scheduled
from rainband.nimbus.checkpointing.checkpoint_records import read_checkpoint
from rainband.nimbus.checkpointing.checkpoints import TopologyCheckpoints
from rainband.nimbus.checkpointing.manifests import Manifests, WriteResult
from rainband.nimbus.checkpointing.pace import ClusterPace
from rainband.nimbus.checkpointing.position_records import read_positions, save_positions
from rainband.nimbus.checkpointing.savepoints import check_last
from rainband.nimbus.deploys import admission, rescaling, versions
from rainband.nimbus.deploys.bundle_store import BundleStore
from rainband.nimbus.deploys.early_copies import EarlyCopies
from rainband.nimbus.deploys.handover import check_can_follow
from rainband.nimbus.deploys.lifecycle import Phase, TopologyEvent
from rainband.nimbus.deploys.load_checks import LoadChecks
from rainband.nimbus.deploys.transitions import Transitions
from rainband.nimbus.entries import (
    COUNTER,
    Successor,
    TopologyEntry,
    TopologyRow,
    number_in,
    read_counter,
    read_entries,
    removal,
    unreadable,
)
from rainband.nimbus.hosts.bad_hosts import BadHosts
from rainband.nimbus.hosts.dead_hosts import DeadHosts, PortCheck
from rainband.nimbus.hosts.liveness import Liveness
from rainband.nimbus.hosts.registry import SupervisorRegistry, check_cluster
from rainband.nimbus.placement import assignments
from rainband.nimbus.placement.drains import Drains, leaving, read_drained
from rainband.nimbus.reporting import views
from rainband.nimbus.reporting.queries import Queries
from rainband.nimbus.reporting.statistics import TopologyStatistics
from rainband.nimbus.topologies import KnownTopologies, KnownTopology
from rainband.nimbus.workers import end_of_input
from rainband.nimbus.workers.questions import WorkerQuestions
from rainband.records.checkpoints import Checkpoint, CheckpointPart, PacedCheckpoint, PassPart
from rainband.records.deploys import CheckLoad, CopiedEarly, CopyEarly, GetVersions, LoadChecked
from rainband.records.drains import Drain
from rainband.records.heartbeats import (
    ErrorRecord,
    HeartbeatReply,
    HeartbeatWanted,
    SupervisorHeartbeat,
    WorkerHeartbeat,
)
from rainband.records.history import SavedTotals
from rainband.records.placement import Slot, TopologyStatus
from rainband.records.requests import (
    Activate,
    Deactivate,
    Done,
    Download,
    Failure,
    GetLeftStaged,
    GetStatistics,
    Kill,
    Rebalance,
    Request,
    Response,
    Restore,
    Savepoint,
    StateCopied,
    Submit,
    TakeSavepoint,
    Upload,
)
from rainband.records.statistics import CUT_SHORT, NOT_REBALANCED, Statistics
from rainband.topology.plan import Plan

TOPOLOGIES_MAX = 10_000
WATCH_S = 1.0  # how often to look for failing workers, and for positions to store
RESIGN_S = 10.0  # without a heartbeat of any supervisor
RESIGN_UNHEARD_S = 60.0  # if there was none since the election: the last leader may have resigned for the same reason


class NimbusCore:
    """The leader. It takes the lead of `store` at once. Raises StoreError if the store cannot be read or written.

    `require_bundle=False` is for in-process workers, which have the code. For `each_error`, see ErrorLog. `above` is an
    epoch that is already in use. `errors` and `totals` are those that an earlier Nimbus has saved, by topology id.
    With `writes_manifests`, the caller must do the writes that `manifests` asks for.
    """

    def __init__(
        self,
        store: Store,
        blobs: Blobs,
        config: Mapping[str, object],
        now: float,
        *,
        address: str = "in process",
        require_bundle: bool = True,
        each_error: bool = False,
        writes_manifests: bool = False,
        above: int = 0,
        errors: Mapping[str, tuple[ErrorRecord, ...]] = {},
        totals: Mapping[str, SavedTotals] = {},
    ) -> None:
        self.config = Config.layer(config)
        self.address = address
        self.members: tuple[str, ...] = (address,)
        self._store = store
        self._bundles = BundleStore(blobs, self.config["nimbus.upload.expiry.secs"], now)
        self._require_bundle = require_bundle
        # Lead first and read afterwards, so that no earlier leader can change what was read.
        self.epoch = store.lead(above)
        state = store.read_all()
        entries, self.damaged = read_entries(state.values, state.unreadable)
        self._counter = read_counter(state.values, entries)
        by_id: dict[str, KnownTopology] = {}
        for topology_id, entry in entries.items():
            statistics = TopologyStatistics(each_error, errors.get(topology_id, ()))
            if topology_id in totals:
                statistics.continue_from(totals[topology_id], entry.slots, now)
            checkpoints = TopologyCheckpoints(read_checkpoint(state.values, topology_id))
            positions = read_positions(state.values, entry)
            by_id[topology_id] = KnownTopology(
                entry, statistics, checkpoints, reported_positions=positions, stored_positions=dict(positions)
            )
        # Supervisors that have tasks get a full lease to report, because a new leader has not heard of anybody yet.
        expected = {supervisor for entry in entries.values() for supervisor in entry.supervisors}
        liveness = Liveness(self.config["nimbus.supervisor.timeout.secs"], expected, now)
        self._registry = SupervisorRegistry(liveness, self.config["supervisor.heartbeat.frequency.secs"])
        drained = read_drained(state.values)
        topologies = KnownTopologies(by_id, self.damaged, store, self.epoch, self._registry, drained, each_error)
        self._topologies, self._entries, self._capacity = topologies, topologies.entries, topologies.capacity
        self._savepoints, self.news, self.troubles = topologies.savepoints, topologies.news, topologies.troubles
        self._load_checks = LoadChecks(topologies.to_notify.update)
        self._copies = EarlyCopies(topologies, self._load_checks)
        launch_s = float(self.config["nimbus.task.launch.secs"])
        self._transitions = Transitions(topologies, self._copies, launch_s, now)
        self._bad_hosts = BadHosts(topologies, launch_s, self.config["nimbus.supervisor.avoid.secs"])
        self.dead_hosts = DeadHosts(topologies)
        write = partial(store.write, self.epoch)
        self._drains = Drains(drained, topologies, write)
        self.worker_questions = WorkerQuestions()
        self._backups = Backups(topologies, self._copies, require_bundle, now)
        self.pace = ClusterPace(self.config["nimbus.checkpoints.per.sec"])
        self.confirmations: list[tuple[str, HeartbeatWanted]] = []  # for the shell to push to these supervisors
        self.manifests = Manifests(topologies, writes_manifests)
        self._used_savepoints = lineage.UsedSavepoints(state.values)
        self._watched_at = now
        self._handlers: dict[type, Callable[..., Response]] = {
            Submit: self._submit,
            Restore: self._submit,
            **self._backups.handlers(),
            CheckLoad: self._check_load,
            CopyEarly: self._copy_early,
            GetVersions: lambda request, now, wall: versions.versions_of(topologies.find(request.name).entry),
            Kill: self._kill,
            GetLeftStaged: lambda request, now, wall: Done(note=self._transitions.left_staged(request.topology_id)),
            Drain: self._drains.handle,
            Rebalance: self._rebalance,
            Activate: partial(self._set_status, TopologyEvent.ACTIVATE),
            Deactivate: partial(self._set_status, TopologyEvent.DEACTIVATE),
            SupervisorHeartbeat: self._heartbeat,
            PassPart: self._hear_part,
            Upload: self._take_upload,
            Download: lambda request, now, wall: self._bundles.give(request, now),
            TakeSavepoint: self._take_savepoint,
            StateCopied: self._state_copied,
            **Queries(
                topologies,
                self.worker_questions,
                store,
                lambda: (address, *[known for known in self.members if known != address]),
                self.config.plain(),
                self._backups,
                self.manifests,
            ).handlers(),
        }

    def handle(self, request: Request, now: float, wall: float) -> Response:
        """Execute one request. A refused request returns a Failure, and has changed nothing."""
        try:
            self._backups.check_turn(request)
            if (saving := self._backups.in_the_way_of(request)) is not None:
                self._transitions.end(saving, now)
            return self._handlers[type(request)](request, now, wall)
        except RainbandError as error:
            return Failure(error.code, error.message, error.fix)

    def tick(self, now: float) -> list[str]:
        """Do everything that is due. Returns the supervisors that should get a HeartbeatWanted, sorted.

        If a write fails, that topology is unchanged. `troubles` has the reason, and the next call tries again.
        """
        self._advance(now)
        self._transitions.save(now)
        for known in self._topologies.selections.probed:
            if (prober := known.statistics.prober).is_due(known.entry, now):
                prober.look(known.entry, self.worker_questions, known.statistics.exhausted(), now)
        if now >= self._bundles.deadline():
            # A bundle may belong to several topologies, so look at all of them before deleting one.
            named = {digest for entry in self._entries.values() for digest in entry.bundles} | self._savepoints.blobs()
            self._topologies.attempt("bundles", lambda: self._bundles.clean(named, now))
        notified = sorted(self._topologies.to_notify)
        self._topologies.to_notify.clear()
        return notified

    def _advance(self, now: float) -> None:
        self.troubles.clear()
        for supervisor in self._registry.expire(now):
            if supervisor in self._registry.spared:
                self.news.spared(supervisor)
            else:
                self.news.lost(supervisor, self._registry.liveness.lease_s)
            self._silence(supervisor)
        self._watch(now)
        self._copies.expire(now)
        self._transitions.advance(now)
        # This comes after the waits above, which may have freed slots for other topologies.
        if self._registry.take_changed():
            # Older topologies get free slots before newer ones.
            for known in sorted(self._topologies.by_id.values(), key=lambda known: known.entry.row.number):
                # A killed topology needs no new slots, because it only finishes its tuples.
                if known.entry.row.status is TopologyStatus.KILLED:
                    continue
                # If the store refuses the write, try again next time.
                if not self._topologies.attempt(known.entry.topology_id, partial(self._topologies.reschedule, known)):
                    self._registry.changed = True
        self._topologies.attempt("drain", partial(self._drain, now))

    def _drain(self, now: float) -> None:
        for entry in leaving(self._capacity):
            # Workers that keep crashing or have a full disk complete no checkpoint, but their state must leave.
            statistics = self._topologies.by_id[entry.topology_id].statistics
            if savepoints.is_paused_to_copy(entry) and (not statistics.moved(entry) or statistics.write_error(entry)):
                self._savepoints.fall_back(entry, self._topologies.last_checkpoint(entry), now)
        if (due := self._drains.next_move(now)) is not None:
            self._transitions.begin(due, TopologyEvent.REBALANCE, admission.timeout_s(due), now)
            self._drains.move_begun(due, now)

    def _silence(self, supervisor: str) -> None:
        """Forget the state of the workers of a dead supervisor."""
        for known in self._topologies.on(supervisor):
            known.statistics.silence(known.entry.slots_by_supervisor[supervisor])
            known.statistics.observe(known.entry)

    def _watch(self, now: float) -> None:
        if now < self._watched_at + WATCH_S:
            return
        self._watched_at = now
        by_id = self._topologies.by_id
        for topology_id, known in by_id.items():
            self._topologies.attempt(topology_id, partial(self._bad_hosts.look, known, now))
        save = partial(save_positions, by_id.values(), self._store, self.epoch, now)
        self._topologies.attempt("the record of spout positions", save)

    def ports_checked(self, check: PortCheck, all_refused: bool, now: float) -> None:
        """Process the result of a check that `dead_hosts` has asked for."""
        if self.dead_hosts.finished(check, all_refused, now):
            self._registry.declare_dead(check.supervisor)
            self.news.refused(check.supervisor)
            self._silence(check.supervisor)

    def should_resign(self, now: float) -> bool:
        """Whether a standby should get its turn, because this Nimbus expects supervisors but hears none."""
        registry = self._registry
        patience_s = RESIGN_S if registry.has_heard else RESIGN_UNHEARD_S
        if not registry.is_isolated(now) or now < registry.heard_at + patience_s:
            return False
        return bool(registry.spared or registry.liveness.names())

    def totals(self) -> dict[str, SavedTotals]:
        """What the next Nimbus needs to count on, by topology id."""
        return {topology_id: known.statistics.saved() for topology_id, known in self._topologies.by_id.items()}

    def scheduled_plans(self) -> list[tuple[Plan, str]]:
        """The plan and lineage id of each topology that wants savepoints on a schedule. Any thread may call this."""
        entries = [known.entry for known in self._topologies.by_id.copy().values()]
        return [(entry.plan, entry.lineage.id) for entry in entries if is_scheduled(entry)]

    def paused(self, seconds: float) -> None:
        """Extend all leases by the time for which this process was stopped."""
        self._registry.pause(seconds)

    def next_deadline(self) -> float:
        """When the next `tick` is due, if no request comes earlier."""
        return min(self._transitions.deadline(), self._registry.liveness.deadline(), self._bundles.deadline())

    # Commands. Each makes a single write.

    def _submit(self, request: Submit, now: float, wall: float) -> Response:
        admission.check_name(request.name)
        before: TopologyEntry | None = None
        for entry in self._entries.values():
            following = entry.row.successor
            # A client repeats a request if the answer was lost. It must get the same answer, and not a second topology.
            if request.token and (request.name, request.token) == (entry.name, entry.row.token):
                return views.submit_answer(entry, self._topologies.by_id[entry.topology_id].missing)
            # The successor is not among the entries while its predecessor is ending.
            if request.token and following is not None and request.token == following.row.token:
                return Done(following.row.topology_id)
            if request.name in (entry.name, entry.topology_id):
                if not request.replace or request.name != entry.name:
                    raise views.name_in_use(request.name, entry)
                before = entry
        if damaged := unreadable(self.damaged, request.name):
            raise TopologyExists(f"the name {request.name} is in use", f"Kill it first: {damaged} cannot be read")
        if len(self._entries) >= TOPOLOGIES_MAX:
            raise Refused(f"there are already {TOPOLOGIES_MAX} topologies", "Kill one first")
        plan = admission.admit_topology(request.name, request.plan, request.config)
        # Check everything before the first write, so that a refused submit has changed nothing.
        start = versions.start_of(request, before)
        self._check_can_start(plan, start, is_restored=isinstance(request, Restore))
        number = self._counter + 1
        status = TopologyStatus.ACTIVE if request.active else TopologyStatus.INACTIVE
        topology_id = f"{request.name}-{number}-{int(wall)}"
        row = TopologyRow(request.name, topology_id, number, status, status, wall, token=request.token, start=start)
        if isinstance(request, Restore):
            row = versions.restored(row, request)
        used = self._used_savepoints
        row = lineage.started(row, plan, request, before, self._store.cluster_id, used.is_fresh(start))
        self._capacity.check_new(TopologyEntry(row, plan))
        if before is not None:
            kept = self.config["nimbus.versions.kept"]
            row = versions.following(before, row, request, self._topologies.last_checkpoint(before), kept)
            return self._replace(before, TopologyEntry(row, plan), request, now)
        # The counter is part of the same write, so that no id is ever used twice.
        added = self._topologies.add(TopologyEntry(row, plan), Put(COUNTER, b"%d" % number), *used.change_for(start))
        self._counter = number
        used.stored(start)
        return views.submit_answer(added.entry, added.missing)

    def _check_can_start(self, plan: Plan, start: Checkpoint | None, is_restored: bool = False) -> None:
        if (plan.bundle or self._require_bundle) and not self._bundles.has(plan.bundle):
            what = f"the code bundle {plan.bundle[:12] or '(none)'} was not uploaded"
            raise NotUploaded(what, "Upload it, then submit")
        kept = [one.plan for entry in self._entries.values() if entry.name == plan.name for one in entry.row.earlier]
        admission.check_versions(plan, self._registry.alive_heartbeats(), [plan.encode()] if is_restored else kept)
        if start is not None:
            StateMapping(start, plan).check_start()
            if not all(map(self._bundles.has, start.blobs)):
                raise NotUploaded("files of the savepoint were not uploaded", "Upload them, then submit")

    def _check_load(self, request: CheckLoad, now: float, wall: float) -> Response:
        """Ask the supervisors on which the topology would be placed."""
        plan = admission.admit_topology(Plan.decode(request.plan).name, request.plan, {})
        self._check_can_start(plan, request.savepoint)
        if self._registry.awaits():
            return LoadChecked(False)
        row = TopologyRow(plan.name, "", 0, TopologyStatus.ACTIVE, TopologyStatus.ACTIVE, wall)
        self._capacity.check_new(TopologyEntry(row, plan))
        slots = self._topologies.schedule(TopologyEntry(row, plan), rebalance=False).slots.values()
        return self._load_checks.ask(request, self._registry.able_to_load() & {slot.supervisor for slot in slots}, now)

    def _copy_early(self, request: CopyEarly, now: float, wall: float) -> Response:
        """What the plans alone refuse is refused here, before anything is copied or paused."""
        entry = self._topologies.find(request.name).entry
        last = self._topologies.last_checkpoint(entry)
        if entry.phase is not Phase.RUNNING or last is None or last.plan:
            return CopiedEarly(True)
        if self._registry.awaits():
            return CopiedEarly(False)
        if not request.plan:
            return self._copies.ask(entry, None, request, now)
        plan = admission.admit_topology(request.name, request.plan, {})
        if not request.state_of:
            saved = Checkpoint(0, 0, last.parts, 0.0, entry.plan.encode(), request.dropped, request.renamed)
            StateMapping(saved, plan).check_start()
        row = TopologyRow(plan.name, "", 0, TopologyStatus.ACTIVE, TopologyStatus.ACTIVE, wall)
        return self._copies.ask(entry, TopologyEntry(row, plan), request, now)

    def _replace(self, old: TopologyEntry, new: TopologyEntry, request: Submit, now: float) -> Response:
        """End `old`, then start `new`. Raises Refused if `new` could not continue. Then `old` keeps running."""
        wait_s = admission.check_wait(request.wait_s, admission.timeout_s(old))
        following = Successor(new.row, new.plan.encode(), new.plan.bundle, request.dropped, request.renamed)
        if request.start_from is not None:
            # Rows after the savepoint would be processed twice, so `old` must not have gone on since.
            last = self._topologies.last_checkpoint(old)
            wait_s = check_last(old, request.savepoint, request.start_from.number, last, wait_s)
        elif request.with_state:
            wait_s = 0.0  # what is pending will be read again
        else:
            check_can_follow(old.plan, following, self._topologies.by_id[old.topology_id].positions)
        # Once `old` has ended, it is too late to find out that `new` has no room.
        self._capacity.check(new, views.workers_wanted_by(new))
        entry = old.with_row(successor=following)
        self._transitions.begin(entry, TopologyEvent.KILL, wait_s, now, Put(COUNTER, b"%d" % new.row.number))
        self._counter = new.row.number
        return Done(new.topology_id)

    def _kill(self, request: Kill, now: float, wall: float) -> Response:
        try:
            entry = self._topologies.find(request.name).entry
        except TopologyUnreadable:
            return self._remove(unreadable(self.damaged, request.name))
        # The tuples of a topology that has failed will not finish.
        wait_s = admission.check_wait(request.wait_s, 0.0 if entry.row.failure else admission.timeout_s(entry))
        if request.savepoint and entry.row.status is not TopologyStatus.KILLED:
            last = self._topologies.last_checkpoint(entry)
            wait_s = check_last(entry, request.savepoint, request.checkpoint, last, wait_s)
        # Killing a topology that is being replaced also cancels its successor.
        self._transitions.begin(
            entry.with_row(successor=None, saving=request.savepoint), TopologyEvent.KILL, wait_s, now
        )
        return Done(entry.topology_id)

    def _remove(self, topology_id: str) -> Done:
        """Remove a topology whose row cannot be read. This happens at once, because it is unknown how to pause it."""
        self._store.write(self.epoch, removal(topology_id))
        del self.damaged[f"topology/{topology_id}"]
        self._registry.changed = True
        return Done(topology_id, "removed at once, because its stored state cannot be read")

    def _rebalance(self, request: Rebalance, now: float, wall: float, tasks: Mapping[str, int] = {}) -> Response:
        """Components that are in the request get the number of `tasks` given for them, even if they have more."""
        known = self._topologies.find(request.name)
        entry, statistics = known.entry, known.statistics
        wait_s = admission.check_wait(request.wait_s, admission.timeout_s(entry))
        reshape = admission.check_reshape(entry.plan, request.workers, request.parallelism)
        # Raises Refused if a rebalance is not possible now. That error is more useful than one about slots.
        entry.step(TopologyEvent.REBALANCE)
        if not self._registry.awaits() and (away := self._topologies.hosts_awaited(entry)):
            what = f"cannot rebalance {entry.name}: it has state that only {', '.join(away)} can send, which is down"
            raise Refused(what, "Start that supervisor first")
        new = replace(entry, plan=admission.apply_reshape(entry.plan, reshape, tasks))
        if rescales := new.plan.tasks != entry.plan.tasks:
            rescaling.check(entry.plan, new.plan, known.positions, self._topologies.last_checkpoint(entry))
        if request.workers is not None or (rescales and entry.slots):
            self._capacity.check(new, views.workers_wanted_by(new))
        elif request.parallelism and entry.slots:
            self._capacity.check(new, 0)
        if statistics.scaling.startswith(NOT_REBALANCED) or statistics.scaling.endswith(CUT_SHORT):
            statistics.scaling = ""  # or the client would take it for the result of this one
        # Without this, the spouts would pause for nothing until all state has been copied to Nimbus.
        if entry.plan.has_state and self._topologies.stays_in_place(entry, new.plan):
            return Done(entry.topology_id, "no task has to move")
        if rescales:
            number = self._counter + 1
            entry = rescaling.with_successor(entry, new.plan, number, wall)
            self._transitions.begin(entry, TopologyEvent.REBALANCE, wait_s, now, Put(COUNTER, b"%d" % number))
            self._counter = number
        else:
            self._transitions.begin(entry.with_row(reshape=reshape), TopologyEvent.REBALANCE, wait_s, now)
        return Done(entry.topology_id)

    def _take_upload(self, piece: Upload, now: float, wall: float) -> Response:
        try:
            return self._bundles.take(piece, now)
        except StoreError as error:
            self._savepoints.not_stored(error.message)
            raise

    def _state_copied(self, request: StateCopied, now: float, wall: float) -> Response:
        if request.damaged and request.topology_id in self._entries:
            self._topologies.to_notify |= self._entries[request.topology_id].supervisors
        return self._savepoints.copied(request, now)

    def _take_savepoint(self, request: TakeSavepoint, now: float, wall: float) -> Response:
        """Pause the spouts until the savepoint is taken, and for as long as the client repeats the request."""
        known = self._topologies.find(request.name)
        entry, last = known.entry, self._topologies.last_checkpoint(known.entry)
        has_begun = entry.row.saving == request.token
        if request.done:
            if has_begun and entry.phase is Phase.SAVING:
                self._transitions.end(known, now)
        elif has_begun:
            savepoints.check_pause(entry, request.token)
            known.due = now + savepoints.PAUSE_S
            if not self.manifests.is_pending(known):  # a successor would write the batches of that checkpoint
                return self._savepoints.answer(entry, last, known.statistics.can_checkpoint(entry), now)
        else:
            wait_s = savepoints.check_state(entry, request.wait_s)
            self._transitions.begin(entry.with_row(saving=request.token), TopologyEvent.SAVE, savepoints.PAUSE_S, now)
            self._savepoints.begin(entry.topology_id, now + wait_s, last)
        return Savepoint(entry.topology_id)

    def _set_status(self, event: TopologyEvent, request: Activate | Deactivate, now: float, wall: float) -> Response:
        entry = self._topologies.find(request.name).entry
        status, _ = entry.step(event)
        new = entry.with_row(status=status, resume=status)
        if isinstance(request, Activate) and request.accept_tables:
            new = lineage.with_tables_accepted(new)
        if event is TopologyEvent.ACTIVATE and (entry.row.failure or entry.row.on_hold):
            new = new.with_row(failure="", on_hold=False)
            if entry.assignment is not None:
                new = assignments.with_new_generation(new, self._topologies.last_checkpoint(entry), self.epoch)
        self._topologies.write(entry, assignments.with_new_status(new, self.epoch))
        return Done(entry.topology_id)

    def _autoscale(self, known: KnownTopology, now: float, wall: float) -> None:
        entry, autoscaler = known.entry, known.autoscaler
        if autoscaler.is_due(entry, now) and entry.supervisors.isdisjoint(self._capacity.drained):
            statistics = self.handle(GetStatistics(entry.topology_id), now, wall)
            assert isinstance(statistics, Statistics)
            line = autoscaler.look(
                entry,
                statistics,
                len(self._capacity.usable(entry, leaving=True)),
                lambda request, tasks: self._rebalance(request, now, wall, tasks),
                now,
            )
            if line:
                self._topologies.tell_scaling(entry, line)

    # Heartbeats.

    def newer_epoch_in(self, beat: SupervisorHeartbeat) -> int:
        """The epoch of another leader that this supervisor obeys, or 0 if there is none."""
        return self._registry.newer_epoch(beat, self._store.cluster_id, self.epoch)

    def _heartbeat(self, beat: SupervisorHeartbeat, now: float, wall: float) -> Response:
        # Obeying a Nimbus of another cluster would make a supervisor kill all its workers.
        check_cluster(beat, self._store.cluster_id, self.epoch)
        if restarted := self._registry.hear(beat, now):
            self.news.joined(beat)
            # Do this before its workers are heard, whose reports belong to the old version.
            self._replace_forgotten_workers(beat, wall)
        self.dead_hosts.hear(beat.supervisor)
        self._topologies.attempt("drain", partial(self._drains.hear, beat))
        self._check_known_assignments(beat)
        for topology in self._topologies.on(beat.supervisor):
            self._hear_workers(beat, topology, restarted, now, wall)
            self._autoscale(topology, now, wall)
        if self._registry.changed:
            self._advance(now)  # so that this answer already contains the assignments for a new supervisor
        # This answer contains everything that a push would announce.
        self._topologies.to_notify.discard(beat.supervisor)
        wanted = dict(sorted([(one.entry.topology_id, one.entry) for one in self._topologies.on(beat.supervisor)]))
        changed = tuple(
            [
                entry.assignment
                for topology_id, entry in wanted.items()
                if entry.assignment is not None
                and beat.known.get(topology_id) != (entry.assignment.epoch, entry.assignment.version)
                and not self.manifests.withholds_assignment(self._topologies.by_id[topology_id])
            ]
        )
        alive = self._registry.liveness.alive
        lacking = self._bundles.to_ask_for(beat.supervisor, wanted.values(), alive, now) if self._require_bundle else ()
        newest = {i: (entry, self._topologies.last_checkpoint(entry)) for i, entry in wanted.items()}
        durable = {i: pair for i, pair in newest.items() if not self.manifests.is_pending(self._topologies.by_id[i])}
        done = self._savepoints.complete(durable, now)
        damaged = {i: names for i, (_, last) in newest.items() if (names := self._savepoints.damaged_in(i, last))}
        restoring = self._topologies.restoring_from(beat.supervisor) | self.manifests.starts_in_use(beat.supervisor)
        sent = self._savepoints.sent_by(beat.supervisor).union(*[start.blobs for start in restoring.values()])
        lacking += tuple(sorted([digest for digest in sent if not self._bundles.has(digest)]))
        state = self._savepoints.wanted(beat.supervisor)
        # The supervisor stops the workers of every topology that is not in this list. Those of topologies that cannot
        # be read must keep running.
        known = tuple(sorted([*wanted, *[i for i in beat.known if f"topology/{i}" in self.damaged]]))
        checks = self._load_checks.hear(beat, now)
        gone = sorted([i for i in beat.known.keys() - {*known} if i not in self._topologies.by_id])
        unknown = tuple([i for i in gone if number_in(i) > self._counter])
        ended = tuple([i for i in gone if i not in unknown])
        cluster_id, copying = self._store.cluster_id, self._copies.sources()
        paces = {i: pace_s for i, (entry, last) in newest.items() if (pace_s := self._pace_s(entry, last, now))}
        return HeartbeatReply(
            changed,
            known,
            self.epoch,
            cluster_id,
            lacking,
            done,
            state,
            checks,
            ended,
            copying,
            damaged,
            (*restoring,),
            paces,
            unknown,
        )

    def _check_known_assignments(self, beat: SupervisorHeartbeat) -> None:
        """Rewrite assignments of which a supervisor has a later version."""
        for topology_id, known in beat.known.items():
            if (entry := self._entries.get(topology_id)) is None:
                continue
            new = assignments.above_known_version(entry, known, self.epoch)
            if new is not entry:
                self._topologies.try_write(entry, new)

    def _replace_forgotten_workers(self, beat: SupervisorHeartbeat, wall: float) -> None:
        """Make a new version of what a supervisor has forgotten, because it has a new disk under its old id.

        Nobody there knows any more which generation its last workers had entered, or which fencing tokens they had.
        """
        for topology_id, entry in list(self._entries.items()):
            if beat.supervisor not in entry.supervisors or topology_id in beat.known:
                continue
            if entry.plan.has_state:
                self._begin_generation(entry, self._topologies.last_checkpoint(entry), wall)
            elif entry.assignment is not None:
                positions = self._topologies.by_id[topology_id].positions  # those on its disk are gone too
                new = replace(entry, assignment=assignments.newer(entry.assignment, self.epoch, positions=positions))
                self._topologies.try_write(entry, new)

    def _begin_generation(self, entry: TopologyEntry, checkpoint: Checkpoint | None, wall: float) -> None:
        new = assignments.with_new_generation(entry, checkpoint, self.epoch)
        if self._topologies.try_write(entry, new):
            # `rainband checkpoints` shows why no checkpoint followed for a while.
            self._topologies.by_id[entry.topology_id].checkpoints.restarted(wall)

    def _hear_workers(
        self, beat: SupervisorHeartbeat, known: KnownTopology, restarted: bool, now: float, wall: float
    ) -> None:
        entry, statistics = known.entry, known.statistics
        own = entry.slots_by_supervisor.get(beat.supervisor, set())
        reported = set()
        topology_id = entry.topology_id
        for worker in beat.workers:
            if worker.topology_id == topology_id and (slot := Slot(beat.supervisor, worker.port)) in own:
                statistics.hear(slot, worker, now)
                self._savepoints.hear(worker, now)
                known.reported_positions.update(worker.positions)
                reported.add(slot)
                if worker.failure:
                    self._hear_failure(known.entry, worker)
                if entry.plan.has_state:
                    self._hear_state(known, slot, worker, now, wall)
        self.news.rows_lost(entry, statistics.take_lost())
        statistics.silence(own - reported)
        statistics.observe(entry)
        if (level := statistics.end_level) is not None and known.entry is entry:
            self._topologies.try_write(entry, end_of_input.notified(entry, level, self.epoch))
        if restarted or beat.supervisor not in known.heard_since:
            known.heard_since[beat.supervisor] = now
        self.worker_questions.hear(entry.topology_id, beat.answers.get(entry.topology_id, ()))

    def _hear_failure(self, entry: TopologyEntry, worker: WorkerHeartbeat) -> None:
        """A worker has halted. One of an earlier generation may not have heard yet that the topology continues."""
        assert entry.assignment is not None
        if worker.generation == entry.assignment.generation and not entry.row.failure:
            self._topologies.try_write(entry, assignments.with_failure(entry, worker.failure, self.epoch))

    def _hear_state(
        self, topology: KnownTopology, slot: Slot, worker: WorkerHeartbeat, now: float, wall: float
    ) -> None:
        """Process a worker's part of a checkpoint, or its request for a new generation."""
        # Look the entry up again, because an earlier worker of this heartbeat may have started a new generation.
        entry, known = topology.entry, topology.checkpoints
        assert entry.assignment is not None
        if worker.ended_generation == entry.assignment.generation:
            last = self._topologies.last_checkpoint(entry)
            # What came before a savepoint belongs to other tasks or hosts.
            goes_back = worker.is_damaged and last is not None and not last.plan
            self._begin_generation(entry, known.before_damage() if goes_back else last, wall)
        elif self._add_part(topology, slot, worker.part, now, wall) and not self.manifests.is_pending(topology):
            self._topologies.to_notify |= entry.supervisors

    def _add_part(
        self, topology: KnownTopology, slot: Slot, part: CheckpointPart | None, now: float, wall: float
    ) -> Checkpoint | None:
        """Store the checkpoint that this part completes, if there is one, and return it."""
        entry, known, topology_id = topology.entry, topology.checkpoints, topology.entry.topology_id
        if entry.assignment is None or not self._savepoints.may_follow(entry) or self.manifests.is_pending(topology):
            return None
        if (checkpoint := known.completed_by(slot, part, entry.assignment, wall)) is None:
            return None
        write = partial(topology.checkpoint_writer.write, self._store, self.epoch, topology_id, checkpoint)
        if not self._topologies.attempt(topology_id, write):
            known.not_written(self.troubles[topology_id])
            return None
        known.written(checkpoint)  # valid from now on
        self.pace.completed(topology_id, checkpoint, now)
        return checkpoint

    def _hear_part(self, request: PassPart, now: float, wall: float) -> Response:
        """Process a part that has come without a heartbeat, and confirm its checkpoint without one if possible."""
        topology, slot = self._topologies.by_id.get(request.topology_id), Slot(request.supervisor, request.port)
        is_current = self._registry.is_current(request.supervisor, request.incarnation)
        if not is_current or topology is None or slot not in topology.entry.slots:
            return Done()
        if self._add_part(topology, slot, request.part, now, wall) and not self.manifests.is_pending(topology):
            self._confirm(topology, now)
        return Done()

    def hear_manifest(self, result: WriteResult, now: float) -> None:
        """Process the end of a manifest's write, and confirm the checkpoint that has waited for it."""
        topology = self.manifests.finished(result, now)
        if topology is not None and not self.manifests.is_pending(topology):
            self._confirm(topology, now)

    def _confirm(self, topology: KnownTopology, now: float) -> None:
        entry, last = topology.entry, topology.checkpoints.last
        if last is not None and (pace_s := self._pace_s(entry, last, now)):
            push = HeartbeatWanted(entry.topology_id, checkpoint=PacedCheckpoint(last.generation, last.number, pace_s))
            self.confirmations += [(supervisor, push) for supervisor in sorted(entry.supervisors)]
        else:
            self._topologies.to_notify |= entry.supervisors

    def _pace_s(self, entry: TopologyEntry, last: Checkpoint | None, now: float) -> float:
        """The pace that follows a topology's last checkpoint. 0 while its workers must hear more than its number."""
        if last is None or last.plan or entry.assignment is None or last.generation != entry.assignment.generation:
            return 0.0
        if entry.row.status is not TopologyStatus.ACTIVE or entry.topology_id in self._copies.sources():
            return 0.0
        if entry.row.lacks_manifests:  # a short confirmation could overtake the assignment with the mark of the gap
            return 0.0
        return 0.0 if self._savepoints.damaged_in(entry.topology_id, last) else self.pace.grant(last, now)
