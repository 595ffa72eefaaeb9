"""The decisions of Nimbus: it gets requests and the time, stores decisions, and returns answers. No sockets or clocks.

    core.handle(Submit("wc", plan), now, wall)    # writes row, plan and assignment of wc, and returns Done("wc-1-…")
    core.handle(heartbeat_of_a, now, wall)        # returns the new assignment, if wc has a slot on supervisor a

`now` is monotonic seconds. `wall` is seconds since 1970, for people and for topology ids.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial

import msgspec

from rainband.cluster.blobs import Blobs
from rainband.cluster.store import Change, Put, Store
from rainband.config.settings import Config
from rainband.errors import NotUploaded, RainbandError, Refused, StoreError, TopologyExists, TopologyUnreadable
from rainband.nimbus import admission, assignments, ending, lifecycle, rescaling, savepoints, versions, views
from rainband.nimbus.autoscaler import Autoscaler
from rainband.nimbus.bundle_store import BundleStore
from rainband.nimbus.capacity import Capacity
from rainband.nimbus.checkpoints import TopologyCheckpoints
from rainband.nimbus.drains import Drains, leaving, read_drained
from rainband.nimbus.entries import (
    COUNTER,
    Successor,
    TopologyEntry,
    TopologyRow,
    changes,
    read_checkpoints,
    read_counter,
    read_entries,
    removal,
    unreadable,
)
from rainband.nimbus.event_log import EventLog
from rainband.nimbus.given_up import inherited
from rainband.nimbus.handover import check_can_follow, handed_on
from rainband.nimbus.lifecycle import TopologyAction, TopologyEvent
from rainband.nimbus.liveness import Liveness
from rainband.nimbus.load_checks import LoadChecks
from rainband.nimbus.questions import Questions
from rainband.nimbus.registry import SupervisorRegistry, check_cluster
from rainband.nimbus.savepoints import Savepoints, check_last
from rainband.nimbus.scheduler import Schedule
from rainband.nimbus.statistics import TopologyStatistics
from rainband.nimbus.worker_questions import WorkerQuestions
from rainband.records.checkpoints import Checkpoint
from rainband.records.deploys import CheckLoad, GetVersions, LoadChecked
from rainband.records.drains import Drain
from rainband.records.heartbeats import ErrorRecord, HeartbeatReply, SupervisorHeartbeat, WorkerHeartbeat
from rainband.records.history import SavedTotals
from rainband.records.placement import Slot, TopologyStatus
from rainband.records.requests import (
    Activate,
    Deactivate,
    Done,
    Download,
    Failure,
    GetStatistics,
    Kill,
    Rebalance,
    Request,
    Response,
    Savepoint,
    StateCopied,
    Submit,
    TakeSavepoint,
    Upload,
)
from rainband.records.statistics import NOT_REBALANCED, Statistics
from rainband.records.tallies import summed
from rainband.state.claims import Claims
from rainband.topology.plan import Plan

TOPOLOGIES_MAX = 10_000
SAVE_WAITS_S = 5.0  # how often the rest of each wait is stored, for the next leader
LAUNCHES_S = 1.0  # how often to look for slots where no worker starts
PLACE_AGAIN_S = 1.0  # how long to wait when a topology cannot be placed now


class NimbusCore:
    """The leader. It takes the lead of `store` at once. Raises StoreError if the store cannot be read or written.

    `require_bundle=False` is for in-process workers, which have the code. For `each_error`, see ErrorLog. `above` is an
    epoch that is already in use. `errors` and `totals` are those that an earlier Nimbus has saved, by topology id.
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
        self._entries, self.damaged = read_entries(state.values, state.unreadable)
        self._counter = read_counter(state.values, self._entries)
        self._new_statistics = partial(TopologyStatistics, each_error)
        self._statistics_of = {i: self._new_statistics(errors.get(i, ())) for i in self._entries}
        for topology_id in totals.keys() & self._entries.keys():
            self._statistics_of[topology_id].continue_from(totals[topology_id], self._entries[topology_id].slots, now)
        self._reported_positions: dict[str, dict[int, bytes]] = {}  # of spouts, newer than those in the store
        self._checkpoints = {i: TopologyCheckpoints(last) for i, last in read_checkpoints(state.values).items()}
        self._autoscalers: defaultdict[str, Autoscaler] = defaultdict(Autoscaler)
        self._missing: dict[str, int] = {}  # how many slots each topology lacks
        # When each wait for a kill, a rebalance or a savepoint ends at the latest, even with pending tuples.
        # Waits that an earlier leader has started continue here.
        self._due = {i: now + e.row.remaining_s for i, e in self._entries.items() if e.row.remaining_s is not None}
        # For each of them, since when each supervisor has reported: see `TopologyStatistics.paused_and_empty`.
        self._heard_since: dict[str, dict[str, float]] = {topology_id: {} for topology_id in self._due}
        # Supervisors that have tasks get a full lease to report, because a new leader has not heard of anybody yet.
        expected = {supervisor for entry in self._entries.values() for supervisor in entry.supervisors}
        self._registry = SupervisorRegistry(Liveness(self.config["nimbus.supervisor.timeout.secs"], expected, now))
        self.worker_questions, self.news, self._savepoints = WorkerQuestions(), EventLog(), Savepoints()
        drained = read_drained(state.values)
        self._capacity = Capacity(self._entries, self.damaged, self._registry, drained)
        self._drains = Drains(
            drained, self._capacity, self._is_pinned, self._hosts_awaited, partial(store.write, self.epoch), self.news
        )
        self._to_notify: set[str] = set()  # the supervisors for which there is news
        self._load_checks = LoadChecks(lambda supervisors: self._to_notify.update(supervisors))
        self._saved_at = self._watched_at = now
        self.troubles: dict[str, str] = {}
        self._handlers: dict[type, Callable[..., Response]] = {
            Submit: self._submit,
            CheckLoad: self._check_load,
            GetVersions: lambda request, now, wall: versions.versions_of(self._find(request.name)),
            Kill: self._kill,
            Drain: self._drains.handle,
            Rebalance: self._rebalance,
            Activate: partial(self._set_status, TopologyEvent.ACTIVATE),
            Deactivate: partial(self._set_status, TopologyEvent.DEACTIVATE),
            SupervisorHeartbeat: self._heartbeat,
            Upload: self._take_upload,
            Download: lambda request, now, wall: self._bundles.give(request, now),
            TakeSavepoint: self._take_savepoint,
            StateCopied: lambda request, now, wall: self._savepoints.copied(request, now),
            **Questions(
                self._entries, self._find, self._statistics_of, self._missing, self._due, self._capacity,
                self.worker_questions, self._checkpoints, store, self._hosts_awaited,
                lambda: (address, *[known for known in self.members if known != address]),
                self.config.plain(),
            ).handlers(),
        }

    def handle(self, request: Request, now: float, wall: float) -> Response:
        """Execute one request. A refused request returns a Failure, and has changed nothing."""
        try:
            return self._handlers[type(request)](request, now, wall)
        except RainbandError as error:
            return Failure(error.code, error.message, error.fix)

    def tick(self, now: float) -> list[str]:
        """Do everything that is due. Returns the supervisors that should get a HeartbeatWanted, sorted.

        If a write fails, that topology is unchanged. `troubles` has the reason, and the next call tries again.
        """
        self._advance(now)
        self._save_waits(now)
        for topology_id, entry in self._entries.items():
            if (statistics := self._statistics_of[topology_id]).prober.is_due(entry, now):
                statistics.prober.look(entry, self.worker_questions, statistics.exhausted(), now)
        # A bundle may belong to several topologies, so look at all of them before deleting one.
        named = {digest for entry in self._entries.values() for digest in entry.bundles} | self._savepoints.blobs()
        self._attempt("bundles", lambda: self._bundles.clean(named, now))
        notified, self._to_notify = self._to_notify, set()
        return sorted(notified)

    def _advance(self, now: float) -> None:
        self.troubles.clear()
        for supervisor in self._registry.expire(now):
            self.news.lost(supervisor, self._registry.liveness.lease_s)
            self._silence(supervisor)
        self._watch_launches(now)
        for topology_id in sorted(self._due):
            entry = self._entries[topology_id]
            if now >= self._due[topology_id] or self._wait_is_over(entry, now):
                self._attempt(topology_id, partial(self._end_wait, entry, now))
        # This comes after the waits above, which may have freed slots for other topologies.
        if self._registry.take_changed():
            # Older topologies get free slots before newer ones.
            for entry in sorted(self._entries.values(), key=lambda entry: entry.row.number):
                # A killed topology needs no new slots, because it only finishes its tuples.
                if entry.row.status is TopologyStatus.KILLED:
                    continue
                # If the store refuses the write, try again next time.
                if not self._attempt(entry.topology_id, partial(self._reschedule, entry)):
                    self._registry.changed = True
        self._attempt("drain", partial(self._drain, now))

    def _drain(self, now: float) -> None:
        for entry in filter(self._is_pinned, leaving(self._capacity)):
            # Workers that keep crashing or have a full disk complete no checkpoint, but their state must leave.
            statistics = self._statistics_of[entry.topology_id]
            if savepoints.is_paused_to_copy(entry) and (not statistics.moved(entry) or statistics.write_error(entry)):
                self._savepoints.fall_back(entry, self._last_checkpoint(entry), now)
        if (due := self._drains.next_move(now)) is not None:
            self._begin_wait(due, TopologyEvent.REBALANCE, admission.timeout_s(due), now)
            self._drains.move_begun(due, now)

    def _silence(self, supervisor: str) -> None:
        """Forget the state of the workers of a dead supervisor."""
        for entry in self._entries.values():
            if supervisor in entry.supervisors:
                statistics = self._statistics_of[entry.topology_id]
                statistics.silence({slot for slot in entry.slots if slot.supervisor == supervisor})
                statistics.observe(entry)

    def _watch_launches(self, now: float) -> None:
        """Replace slots where no worker has started although the supervisor is alive, if there are enough others."""
        if now < self._watched_at + LAUNCHES_S:
            return
        self._watched_at = now
        for entry in self._entries.values():
            statistics = self._statistics_of[entry.topology_id]
            launch_s = self.config["nimbus.task.launch.secs"] + savepoints.fetching_s(entry.assignment)
            for slot in statistics.overdue(entry.slots, now, launch_s):
                enough = len(self._capacity.usable(entry) - {slot}) >= len(entry.slots)
                if enough and not self._is_pinned(entry) and self._registry.liveness.alive(slot.supervisor):
                    self._registry.avoid(slot, now)
                    self.news.late(entry, slot, launch_s)

    def _attempt(self, name: str, act: Callable[[], None]) -> bool:
        try:
            act()
        except RainbandError as error:
            self.troubles[name] = str(error)
            return False
        return True

    def totals(self) -> dict[str, SavedTotals]:
        """What the next Nimbus needs to count on, by topology id."""
        return {topology_id: statistics.saved() for topology_id, statistics in self._statistics_of.items()}

    def paused(self, seconds: float) -> None:
        """Extend all leases by the time for which this process was stopped."""
        self._registry.liveness.pause(seconds)

    def next_deadline(self) -> float:
        """When the next `tick` is due, if no request comes earlier."""
        soonest = min(self._due.values(), default=float("inf"))
        return min(soonest, self._registry.liveness.deadline(), self._bundles.deadline())

    # Commands. Each makes a single write.

    def _submit(self, request: Submit, now: float, wall: float) -> Response:
        admission.check_name(request.name)
        before: TopologyEntry | None = None
        for entry in self._entries.values():
            following = entry.row.successor
            # A client repeats a request if the answer was lost. It must get the same answer, and not a second topology.
            if request.token and (request.name, request.token) == (entry.name, entry.row.token):
                return views.submit_answer(entry, self._missing.get(entry.topology_id, 0))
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
        self._check_can_start(plan, start)
        number = self._counter + 1
        status = TopologyStatus.ACTIVE if request.active else TopologyStatus.INACTIVE
        topology_id = f"{request.name}-{number}-{int(wall)}"
        row = TopologyRow(request.name, topology_id, number, status, status, wall, token=request.token, start=start)
        self._capacity.check_new(TopologyEntry(row, plan))
        if before is not None:
            kept = self.config["nimbus.versions.kept"]
            row = versions.following(before, row, request, self._last_checkpoint(before), kept)
            return self._replace(before, TopologyEntry(row, plan), request, now)
        schedule = self._schedule(TopologyEntry(row, plan), rebalance=False)
        entry = self._scheduled(TopologyEntry(row, plan), schedule)
        # The counter is part of the same write, so that no id is ever used twice.
        self._write(None, entry, Put(COUNTER, b"%d" % number))
        self._counter = number
        self._missing[topology_id] = schedule.missing
        return views.submit_answer(entry, schedule.missing)

    def _check_can_start(self, plan: Plan, start: Checkpoint | None) -> None:
        if (plan.bundle or self._require_bundle) and not self._bundles.has(plan.bundle):
            what = f"the code bundle {plan.bundle[:12] or '(none)'} was not uploaded"
            raise NotUploaded(what, "Upload it, then submit")
        kept = [one.plan for entry in self._entries.values() if entry.name == plan.name for one in entry.row.earlier]
        admission.check_versions(plan, self._registry.alive_heartbeats(), kept)
        if start is not None:
            Claims(start, plan).check()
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
        slots = self._schedule(TopologyEntry(row, plan), rebalance=False).slots.values()
        able = {beat.supervisor for beat in self._registry.alive_heartbeats() if beat.load_results is not None}
        return self._load_checks.ask(request, able & {slot.supervisor for slot in slots}, now)

    def _replace(self, old: TopologyEntry, new: TopologyEntry, request: Submit, now: float) -> Response:
        """End `old`, then start `new`. Raises Refused if `new` could not continue. Then `old` keeps running."""
        wait_s = admission.check_wait(request.wait_s, admission.timeout_s(old))
        following = Successor(new.row, new.plan.encode(), new.plan.bundle, request.dropped, request.renamed)
        if request.start_from is not None:
            # Rows after the savepoint would be processed twice, so `old` must not have gone on since.
            wait_s = check_last(old, request.savepoint, request.start_from.number, self._last_checkpoint(old), wait_s)
        elif request.with_state:
            wait_s = 0.0  # what is pending will be read again
        else:
            check_can_follow(old.plan, following, self._positions(old))
        # Once `old` has ended, it is too late to find out that `new` has no room.
        self._capacity.check(new, views.workers_wanted_by(new))
        entry = replace(old, row=msgspec.structs.replace(old.row, successor=following))
        self._begin_wait(entry, TopologyEvent.KILL, wait_s, now, Put(COUNTER, b"%d" % new.row.number))
        self._counter = new.row.number
        return Done(new.topology_id)

    def _positions(self, entry: TopologyEntry) -> dict[int, bytes]:
        """The last known positions of its spouts."""
        return {**entry.positions, **self._reported_positions.get(entry.topology_id, {})}

    def _kill(self, request: Kill, now: float, wall: float) -> Response:
        try:
            entry = self._find(request.name)
        except TopologyUnreadable:
            return self._remove(unreadable(self.damaged, request.name))
        wait_s = admission.check_wait(request.wait_s, admission.timeout_s(entry))
        if request.savepoint and entry.row.status is not TopologyStatus.KILLED:
            wait_s = check_last(entry, request.savepoint, request.checkpoint, self._last_checkpoint(entry), wait_s)
        # Killing a topology that is being replaced also cancels its successor.
        entry = replace(entry, row=msgspec.structs.replace(entry.row, successor=None, saving=request.savepoint))
        self._begin_wait(entry, TopologyEvent.KILL, wait_s, now)
        return Done(entry.topology_id)

    def _find(self, name: str) -> TopologyEntry:
        return views.find(self._entries, self.damaged, name)

    def _remove(self, topology_id: str) -> Done:
        """Remove a topology whose row cannot be read. This happens at once, because it is unknown how to pause it."""
        self._store.write(self.epoch, removal(topology_id))
        del self.damaged[f"topology/{topology_id}"]
        self._registry.changed = True
        return Done(topology_id, "removed at once, because its stored state cannot be read")

    def _rebalance(self, request: Rebalance, now: float, wall: float, tasks: Mapping[str, int] = {}) -> Response:
        """Components that are in the request get the number of `tasks` given for them, even if they have more."""
        entry = self._find(request.name)
        wait_s = admission.check_wait(request.wait_s, admission.timeout_s(entry))
        reshape = admission.check_reshape(entry.plan, request.workers, request.parallelism)
        # Raises Refused if a rebalance is not possible now. That error is more useful than one about slots.
        lifecycle.step(entry.name, entry.row.status, entry.row.resume, TopologyEvent.REBALANCE)
        if not self._registry.awaits() and (away := self._hosts_awaited(entry)):
            what = f"cannot rebalance {entry.name}: it has state that only {', '.join(away)} can send, which is down"
            raise Refused(what, "Start that supervisor first")
        new = replace(entry, plan=admission.apply_reshape(entry.plan, reshape, tasks))
        if rescales := new.plan.tasks != entry.plan.tasks:
            rescaling.check(entry.plan, new.plan, self._positions(entry), self._last_checkpoint(entry))
        if request.workers is not None or (rescales and entry.slots):
            self._capacity.check(new, views.workers_wanted_by(new))
        elif request.parallelism and entry.slots:
            self._capacity.check(new, 0)
        statistics = self._statistics_of[entry.topology_id]
        if statistics.scaling.startswith(NOT_REBALANCED):
            statistics.scaling = ""  # or the client would take it for the result of this one
        if rescales:
            number = self._counter + 1
            entry = rescaling.with_successor(entry, new.plan, number, wall)
            self._begin_wait(entry, TopologyEvent.REBALANCE, wait_s, now, Put(COUNTER, b"%d" % number))
            self._counter = number
        else:
            entry = replace(entry, row=msgspec.structs.replace(entry.row, reshape=reshape))
            self._begin_wait(entry, TopologyEvent.REBALANCE, wait_s, now)
        return Done(entry.topology_id)

    def _take_upload(self, piece: Upload, now: float, wall: float) -> Response:
        try:
            return self._bundles.take(piece, now)
        except StoreError as error:
            self._savepoints.not_stored(error.message)
            raise

    def _take_savepoint(self, request: TakeSavepoint, now: float, wall: float) -> Response:
        """Pause the spouts until the savepoint is taken, and for as long as the client repeats the request."""
        entry = self._find(request.name)
        has_begun = entry.row.saving == request.token
        if request.done:
            if has_begun and entry.row.status is TopologyStatus.SAVING:
                self._end_wait(entry, now)
        elif has_begun:
            savepoints.check_pause(entry, request.token)
            self._due[entry.topology_id] = now + savepoints.PAUSE_S
            statistics = self._statistics_of[entry.topology_id]
            return self._savepoints.answer(entry, self._last_checkpoint(entry), statistics.can_checkpoint(entry), now)
        else:
            wait_s = savepoints.check_state(entry, request.wait_s)
            row = msgspec.structs.replace(entry.row, saving=request.token)
            self._begin_wait(replace(entry, row=row), TopologyEvent.SAVE, savepoints.PAUSE_S, now)
            self._savepoints.begin(entry.topology_id, now + wait_s, self._last_checkpoint(entry))
        return Savepoint(entry.topology_id)

    def _set_status(self, event: TopologyEvent, request: Activate | Deactivate, now: float, wall: float) -> Response:
        entry = self._find(request.name)
        status, _ = lifecycle.step(entry.name, entry.row.status, entry.row.resume, event)
        row = msgspec.structs.replace(entry.row, status=status, resume=status)
        self._write(entry, assignments.with_new_status(replace(entry, row=row), self.epoch))
        return Done(entry.topology_id)

    def _begin_wait(self, entry: TopologyEntry, event: TopologyEvent, wait_s: float, now: float, *also: Change) -> None:
        """Enter KILLED or REBALANCING. The wait is over at once if the topology was never placed."""
        old = self._entries[entry.topology_id]
        status, action = lifecycle.step(entry.name, entry.row.status, entry.row.resume, event)
        assert action is TopologyAction.START_WAIT
        if old.assignment is None:
            wait_s = 0.0
        row = msgspec.structs.replace(entry.row, status=status, remaining_s=wait_s, moving=False)
        self._write(old, assignments.with_new_status(replace(entry, row=row), self.epoch), *also)
        self._due[entry.topology_id] = now + wait_s
        self._heard_since[entry.topology_id] = {}
        if self._entries[entry.topology_id].awaits_savepoint:
            self._savepoints.begin(entry.topology_id, now + wait_s, self._last_checkpoint(entry))
        if wait_s == 0.0:  # the command is accepted even if this second write fails, because `tick` tries it again
            self._attempt(entry.topology_id, partial(self._end_wait, self._entries[entry.topology_id], now))

    def _end_wait(self, entry: TopologyEntry, now: float) -> None:
        """End a wait: remove the topology, place it again, or let it continue in its new place.

        If there is no free slot, everything stays as it is for now, because a plan and its placements are written
        together.
        """
        row = entry.row
        event = TopologyEvent.MOVED if row.moving else TopologyEvent.ELAPSED
        status, action = lifecycle.step(row.name, row.status, row.resume, event)
        if action is TopologyAction.NOTHING:
            # All workers know their new places, so the spouts continue.
            row = msgspec.structs.replace(row, status=status, remaining_s=None, moving=False)
            self._write(entry, assignments.with_new_status(replace(entry, row=row), self.epoch))
            return
        if action is TopologyAction.REMOVE:
            if row.successor is None:
                self._write(entry, None)
            else:
                self._hand_over(entry, row.successor)
            return
        assert action is TopologyAction.PLACE_AGAIN
        if row.successor is not None:
            self._rescale(entry, row.successor, now)
            return
        start = row.start
        if entry.awaits_savepoint:
            # The new tasks start from here, and not from the last checkpoint, which belongs to the old tasks.
            start = self._savepoints.result(entry, now) or start
            # The state moves too, so wait for the savepoint. If that makes no progress, pinned tasks stay.
            if start is row.start and not self._savepoints.is_stuck(entry.topology_id, now):
                self._due[entry.topology_id] = now + PLACE_AGAIN_S
                return
        stays = start is row.start and self._is_pinned(entry)
        reshape = None if stays else row.reshape
        plan = admission.apply_reshape(entry.plan, reshape) if reshape is not None else entry.plan
        wait_s: float | None = None
        if entry.assignment is not None:
            # The spouts stay paused until all workers know the new placements, but no longer than this.
            wait_s = float(self.config["nimbus.task.launch.secs"])
        else:
            # It has never run, so no worker has to learn about new placements.
            status, _ = lifecycle.step(row.name, status, row.resume, TopologyEvent.MOVED)
        moving = wait_s is not None
        row = msgspec.structs.replace(row, status=status, remaining_s=wait_s, reshape=None, moving=moving, start=start)
        # The old assignment stays until the new one is written, so that a failed write changes nothing.
        new = TopologyEntry(row, plan, entry.assignment)
        schedule = self._schedule(new, rebalance=not stays)
        failure = str(self._savepoints.failure(entry)) if stays else schedule.shortage
        if schedule.shortage:  # another topology has taken the resources during the wait
            new = replace(new, plan=entry.plan)
            schedule = self._schedule(new, rebalance=False)
        if moving and not schedule.slots:
            self._due[entry.topology_id] = now + PLACE_AGAIN_S
            self._missing[entry.topology_id] = schedule.missing
            return
        self._write(entry, assignments.with_new_status(self._scheduled(new, schedule), self.epoch))
        if wait_s is not None:
            self._due[entry.topology_id] = now + wait_s
        self._missing[entry.topology_id] = schedule.missing
        if failure:
            self._tell_scaling(entry, f"{NOT_REBALANCED}: {failure}")

    def _rescale(self, entry: TopologyEntry, following: Successor, now: float) -> None:
        """Take the next step towards other numbers of tasks. If that is impossible, continue with the old ones."""
        try:
            if entry.awaits_savepoint:
                self._await_savepoint(entry, now)
            elif self._registry.awaits():
                self._due[entry.topology_id] = now + PLACE_AGAIN_S
            else:
                new = TopologyEntry(following.row, Plan.decode(following.plan))
                rescaling.check(entry.plan, new.plan, self._positions(entry), following.row.start)
                if entry.slots:
                    self._capacity.check(new, views.workers_wanted_by(new))
                self._hand_over(entry, following)
        except Refused as error:
            self._write(entry, rescaling.cancelled(entry, self.epoch))
            self._tell_scaling(entry, f"keeps its tasks: {error}")

    def _await_savepoint(self, entry: TopologyEntry, now: float) -> None:
        """Store the savepoint of a rescaling if it is complete. Raises Refused if there is no progress."""
        can_checkpoint = self._statistics_of[entry.topology_id].can_checkpoint(entry)
        found = self._savepoints.answer(entry, self._last_checkpoint(entry), can_checkpoint, now).checkpoint
        if found is not None:
            self._write(entry, rescaling.with_savepoint(entry, found, self.epoch))
        self._due[entry.topology_id] = now + (PLACE_AGAIN_S if found is None else rescaling.SETTLE_S)

    def _autoscale(self, entry: TopologyEntry, now: float, wall: float) -> None:
        autoscaler = self._autoscalers[entry.topology_id]
        if autoscaler.is_due(entry, now) and entry.supervisors.isdisjoint(self._capacity.drained):
            statistics = self.handle(GetStatistics(entry.topology_id), now, wall)
            assert isinstance(statistics, Statistics)
            line = autoscaler.look(
                entry, statistics, len(self._capacity.usable(entry, leaving=True)),
                lambda request, tasks: self._rebalance(request, now, wall, tasks), now,
            )  # fmt: skip
            if line:
                self._tell_scaling(entry, line)

    def _tell_scaling(self, entry: TopologyEntry, text: str) -> None:
        self._statistics_of[entry.topology_id].scaling = text
        self.news.scaling(entry, text)

    def _hand_over(self, old: TopologyEntry, following: Successor) -> None:
        """Remove `old` and place its successor in a single write, so that no crash can lose the spouts' positions."""
        plan = Plan.decode(following.plan)
        reached = self._positions(old)
        in_savepoint = following.row.start is not None and plan.has_state
        unsaved = {} if in_savepoint else self._statistics_of[old.topology_id].tallies(old)
        tallies = inherited(summed([old.row.tallies, unsaved]))
        start, positions = handed_on(old.plan, following, reached)
        if old.is_rescaling:
            row = msgspec.structs.replace(following.row, positions=positions)
        else:
            row = versions.taking_over(following.row, reached, positions)
        new = TopologyEntry(msgspec.structs.replace(row, start=start, tallies=tallies), plan)
        schedule = self._schedule(new, rebalance=False)
        new = self._scheduled(new, schedule)
        self._store.write(self.epoch, [*changes(old, None), *changes(None, new)])
        if old.is_rescaling:
            self._statistics_of[new.topology_id] = self._statistics_of[old.topology_id].rescaled(old.plan, plan)
        self._update_memory(old, None)
        self._update_memory(None, new)
        # If there are too few slots, it is placed as soon as there are more.
        self._missing[new.topology_id] = schedule.missing
        self.news.replaced(old, new)

    # Scheduling.

    def _reschedule(self, entry: TopologyEntry) -> None:
        """Place executors that have no slot. Running ones are not touched."""
        schedule = self._schedule(entry, rebalance=False)
        new = self._scheduled(entry, schedule)
        if new is not entry:
            self._write(entry, new)
        self._missing[entry.topology_id] = schedule.missing
        self._statistics_of[entry.topology_id].shortage = schedule.shortage

    def _schedule(self, entry: TopologyEntry, *, rebalance: bool) -> Schedule:
        if not rebalance and self._is_pinned(entry):
            return assignments.place_pinned(entry, self._capacity.usable(entry))
        return self._capacity.schedule(entry, rebalance=rebalance)

    def _is_pinned(self, entry: TopologyEntry) -> bool:
        return assignments.is_pinned(entry, self._last_checkpoint(entry))

    def _hosts_awaited(self, entry: TopologyEntry) -> list[str]:
        """The supervisors that are down, and have the only copy of some of its state."""
        down = [name for name in sorted(entry.supervisors) if not self._registry.liveness.alive(name)]
        return down if self._is_pinned(entry) else []

    def _scheduled(self, entry: TopologyEntry, schedule: Schedule) -> TopologyEntry:
        reached = self._reported_positions.get(entry.topology_id, {})
        last = self._last_checkpoint(entry)
        return assignments.with_schedule(entry, schedule, self._registry, reached, self.epoch, last)

    def _last_checkpoint(self, entry: TopologyEntry) -> Checkpoint | None:
        """The newest checkpoint of a topology, or the savepoint from which it has started since."""
        last, start = self._checkpoints.get(entry.topology_id, TopologyCheckpoints()).last, entry.row.start
        return start if last is None or (start is not None and start.number >= last.number) else last

    def _write(self, old: TopologyEntry | None, new: TopologyEntry | None, *also: Change) -> None:
        """Store a decision, then act on it. Raises StoreError, and then the decision has no effect."""
        # This raises if another Nimbus leads by now, so only one of them can decide.
        self._store.write(self.epoch, [*changes(old, new), *also])
        self._update_memory(old, new)

    def _update_memory(self, old: TopologyEntry | None, new: TopologyEntry | None) -> None:
        """Update the memory to match what was written."""
        known = old or new
        assert known is not None
        topology_id = known.topology_id
        self.news.moved(old, new)
        # Notify the supervisors that have lost tasks, and those that got some.
        for before, after in ((old, new), (new, old)):
            if before is not None and (after is None or before.assignment != after.assignment):
                self._to_notify |= before.supervisors
        if new is None:
            for by_id in (
                self._entries, self._statistics_of, self._missing, self._reported_positions, self._due,
                self._heard_since, self._checkpoints, self._autoscalers,
            ):  # fmt: skip
                by_id.pop(topology_id, None)
            self._savepoints.forget(topology_id)
            self._registry.changed = True
            return
        self._entries[topology_id] = new
        self._statistics_of.setdefault(topology_id, self._new_statistics()).keep_only(new.slots)
        if new.row.remaining_s is None:
            self._due.pop(topology_id, None)
        # Other topologies may be waiting for the slots or resources that are free now.
        if old is not None and (old.slots - new.slots or (old.plan.resources and old.where != new.where)):
            self._registry.changed = True

    def _wait_is_over(self, entry: TopologyEntry, now: float) -> bool:
        """Whether everything that the wait is for has happened, so that it need not last until it is due."""
        if entry.assignment is None:
            return True
        # A savepoint ends when its client requests that, or PAUSE_S after the client's last request.
        if entry.row.status is TopologyStatus.SAVING:
            return False
        statistics = self._statistics_of[entry.topology_id]
        if entry.row.moving:
            return statistics.moved(entry)
        if entry.awaits_savepoint:
            return self._savepoints.result(entry, now) is not None and statistics.has_paused(entry)
        heard_s = {name: now - since for name, since in self._heard_since.get(entry.topology_id, {}).items()}
        # Timers and ticks go on after the last savepoint, but no checkpoint lets sinks write their results.
        has_settled = min(heard_s.values(), default=0.0) >= rescaling.SETTLE_S
        if savepoints.ends_with_savepoint(entry) and has_settled and statistics.has_written(entry):
            return True
        if not statistics.paused_and_empty(entry, heard_s):
            return False
        # `quiet` needs reports of all workers. So do not wait for it if some of them are gone.
        running = statistics.running(entry)
        missing = running < len(entry.slots) if entry.row.status is TopologyStatus.KILLED else not running
        return statistics.quiet or missing

    def _save_waits(self, now: float) -> None:
        """Store the remaining times of delayed actions, so that they continue after a restart."""
        if not self._due:
            self._saved_at = now
        if now < self._saved_at + SAVE_WAITS_S:
            return
        self._saved_at = now
        for topology_id, due in sorted(self._due.items()):
            entry = self._entries[topology_id]
            row = msgspec.structs.replace(entry.row, remaining_s=max(0.0, due - now))
            self._attempt(topology_id, partial(self._write, entry, replace(entry, row=row)))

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
        self._attempt("drain", partial(self._drains.hear, beat))
        self._check_known_assignments(beat)
        for entry in self._entries.values():
            if beat.supervisor in entry.supervisors:
                self._hear_workers(beat, entry, restarted, now, wall)
                self._autoscale(self._entries[entry.topology_id], now, wall)
        if self._registry.changed:
            self._advance(now)  # so that this answer already contains the assignments for a new supervisor
        # This answer contains everything that a push would announce.
        self._to_notify.discard(beat.supervisor)
        wanted = {i: entry for i, entry in sorted(self._entries.items()) if beat.supervisor in entry.supervisors}
        changed = tuple([
            entry.assignment
            for topology_id, entry in wanted.items()
            if entry.assignment is not None
            and beat.known.get(topology_id) != (entry.assignment.epoch, entry.assignment.version)
        ])
        alive = self._registry.liveness.alive
        lacking = self._bundles.to_ask_for(beat.supervisor, wanted.values(), alive, now) if self._require_bundle else ()
        done = self._savepoints.complete({i: (e, self._last_checkpoint(e)) for i, e in wanted.items()}, now)
        state = self._savepoints.wanted(beat.supervisor)
        # The supervisor stops the workers of every topology that is not in this list. Those of topologies that cannot
        # be read must keep running.
        known = tuple(sorted([*wanted, *[i for i in beat.known if f"topology/{i}" in self.damaged]]))
        checks = self._load_checks.hear(beat, now)
        ended = tuple(sorted(beat.known.keys() - self._entries.keys() - {*known}))
        return HeartbeatReply(changed, known, self.epoch, self._store.cluster_id, lacking, done, state, checks, ended)

    def _check_known_assignments(self, beat: SupervisorHeartbeat) -> None:
        """Rewrite assignments of which a supervisor has a later version."""
        for topology_id, known in beat.known.items():
            if (entry := self._entries.get(topology_id)) is None:
                continue
            new = assignments.above_known_version(entry, known, self.epoch)
            if new is not entry:
                self._attempt(topology_id, partial(self._write, entry, new))

    def _replace_forgotten_workers(self, beat: SupervisorHeartbeat, wall: float) -> None:
        """Make a new version of what a supervisor has forgotten, because it has a new disk under its old id.

        Nobody there knows any more which generation its last workers had entered, or which fencing tokens they had.
        """
        for topology_id, entry in list(self._entries.items()):
            if beat.supervisor not in entry.supervisors or topology_id in beat.known:
                continue
            if entry.plan.has_state:
                self._begin_generation(entry, self._last_checkpoint(entry), wall)
            elif entry.assignment is not None:
                new = replace(entry, assignment=assignments.newer(entry.assignment, self.epoch))
                self._attempt(topology_id, partial(self._write, entry, new))

    def _begin_generation(self, entry: TopologyEntry, checkpoint: Checkpoint | None, wall: float) -> None:
        new = assignments.with_new_generation(entry, checkpoint, self.epoch)
        if self._attempt(entry.topology_id, partial(self._write, entry, new)):
            # `rainband checkpoints` shows why no checkpoint followed for a while.
            self._checkpoints.setdefault(entry.topology_id, TopologyCheckpoints()).restarted(wall)

    def _hear_workers(self, beat: SupervisorHeartbeat, entry: TopologyEntry, restarted: bool, now: float, wall: float
    ) -> None:
        statistics = self._statistics_of[entry.topology_id]
        own = {slot for slot in entry.slots if slot.supervisor == beat.supervisor}
        reported = set()
        for worker in beat.workers:
            slot = Slot(beat.supervisor, worker.port)
            if worker.topology_id == entry.topology_id and slot in own:
                statistics.hear(slot, worker, now)
                self._savepoints.hear(worker, now)
                self._reported_positions.setdefault(entry.topology_id, {}).update(worker.positions)
                reported.add(slot)
            if entry.plan.has_state and worker.topology_id == entry.topology_id and slot in own:
                self._hear_state(entry.topology_id, slot, worker, wall)
        self.news.rows_lost(entry, statistics.take_lost())
        statistics.silence(own - reported)
        statistics.observe(entry)
        if (level := statistics.end_level) is not None and self._entries[entry.topology_id] is entry:
            self._attempt(entry.topology_id, partial(self._write, entry, ending.notified(entry, level, self.epoch)))
        if (since := self._heard_since.get(entry.topology_id)) is not None:
            since[beat.supervisor] = now if restarted else since.get(beat.supervisor, now)
        self.worker_questions.hear(entry.topology_id, beat.answers.get(entry.topology_id, ()))

    def _hear_state(self, topology_id: str, slot: Slot, worker: WorkerHeartbeat, wall: float) -> None:
        """Process a worker's part of a checkpoint, or its request for a new generation."""
        # Look the entry up again, because an earlier worker of this heartbeat may have started a new generation.
        entry, known = self._entries[topology_id], self._checkpoints.setdefault(topology_id, TopologyCheckpoints())
        assert entry.assignment is not None
        part = worker.part if self._savepoints.may_follow(entry) else None
        if worker.ended_generation == entry.assignment.generation:
            last = known.before_damage() if worker.is_damaged else None
            self._begin_generation(entry, last or self._last_checkpoint(entry), wall)
        elif (checkpoint := known.completed_by(slot, part, entry.assignment, wall)) is not None:
            change = Put(f"checkpoint/{topology_id}", msgspec.msgpack.encode(checkpoint))
            if self._attempt(topology_id, partial(self._store.write, self.epoch, [change])):  # valid from now on
                known.written(checkpoint)
                self._to_notify |= entry.supervisors
            else:
                known.not_written(self.troubles[topology_id])
