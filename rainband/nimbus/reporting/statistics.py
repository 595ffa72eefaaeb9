"""Adds up the reports of workers. A restarted Nimbus continues from the totals that it has saved with the history.

    worker 1 on a:6700 reports acked = 100 and dies, and worker 2 takes its place and reports acked = 20
    -> the slot's last 100 move into `RetiredTotals`, and the total is 120

A worker reports sums since it started. The newest report of each slot is stored unchanged. When another process takes
over the slot, or a task leaves it, its last sums are added to `RetiredTotals`. So totals never fall.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass
from math import inf

import msgspec

from rainband.legacy_texts import with_code
from rainband.metrics.diagnosis import diagnose
from rainband.metrics.standstill import standstill
from rainband.metrics.sums import lasting, plus, without_histograms
from rainband.metrics.trends import LATELY_S, Lately, trends_of
from rainband.nimbus.deploys.rescaling import renumbered
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.reporting.crash_loops import CrashLoop
from rainband.nimbus.reporting.error_log import ErrorLog
from rainband.nimbus.reporting.plan_traits import terms_of
from rainband.nimbus.reporting.rates import Rates
from rainband.nimbus.reporting.recent_reports import RecentReports
from rainband.nimbus.reporting.retired_totals import RetiredTotals, edges_with, streams_with
from rainband.nimbus.reporting.tallies import with_tallies
from rainband.nimbus.workers.end_of_input import EndOfInput
from rainband.nimbus.workers.prober import Prober
from rainband.nimbus.workers.quiescence import QuiescenceProof, facts_of
from rainband.records.heartbeats import EdgeCount, ErrorRecord, StreamCount, TaskCount, WorkerHeartbeat, WorkerState
from rainband.records.history import SavedTotals
from rainband.records.placement import Slot, TopologyStatus
from rainband.records.statistics import Statistics
from rainband.records.tallies import Tally, summed, tallies_of
from rainband.topology.plan import Plan

ABSENT_S = 3.0
STUCK_S = 10.0  # workers report once a second, unless a call blocks them
GAP_S = 5.0  # between two reports of a worker whose loop runs
NO_WORKER = 0  # the incarnation in a report that the supervisor wrote for a missing worker


@dataclass(frozen=True, slots=True)
class AbandonedSlot:
    """The last report of a slot that was given up, although its process may still run, and the restarts counted for
    it.
    """

    beat: WorkerHeartbeat
    restarts: int


@dataclass(slots=True)
class NewestHeartbeat:
    """The newest report of a slot. `present`: the supervisor's last heartbeat contained it. `turn` grows with each
    report. It came `at` this time. The worker has been running and reporting without a gap since `steady_since`.
    """

    beat: WorkerHeartbeat
    present: bool
    turn: int
    recent: RecentReports
    at: float = 0.0
    steady_since: float = 0.0


class TopologyStatistics:
    """The reports of one topology's workers.

    With `each_error`, every error is stored separately (see ErrorLog). `end_level` is the level of the bolts to notify
    now that all their input has been executed.
    """

    def __init__(self, each_error: bool = False, errors: Iterable[ErrorRecord] = ()) -> None:
        self._heard: dict[Slot, NewestHeartbeat] = {}
        self._retired: dict[Slot, int] = {}
        self._left: dict[Slot, AbandonedSlot] = {}
        self._displaced: dict[Slot, WorkerHeartbeat] = {}
        self._again: set[Slot] = set()
        self._retired_totals = RetiredTotals(SavedTotals())
        self._crash_loop = CrashLoop()
        self._restarts = 0
        self._replaced: Counter[Slot] = Counter()
        self._awaited: dict[Slot, float] = {}
        self._errors = ErrorLog(each_error)
        self._errors.add(errors)
        self._seeking: set[int] = set()
        self._has_checkpoints = False
        self._lost: list[tuple[Slot, int]] = []
        self._turn = 0
        self._rest = QuiescenceProof()
        self.shortage = ""  # of the last try to place it
        self._quiet = False
        self._active: Slot | None = None
        self._decided: TopologyEntry | None = None  # for which `observe` has nothing to do, until a report has news
        self._given_up_before: dict[str, int] = {}
        self._heard_at = -inf  # of the last report
        self._forget_at = -inf  # what its predecessor has given up
        self._ending = EndOfInput()
        self.end_level: int | None = None
        self.scaling = ""
        self.prober = Prober()

    def saved(self) -> SavedTotals:
        """The totals for a later Nimbus. It will not know what became of the rows that are pending now."""
        past, beats = self._retired_totals, [(slot, without_pending(heard.beat)) for slot, heard in self._heard.items()]
        sums = tuple(past.tasks.values()), tuple(past.streams.values()), tuple(past.edges.values())
        return SavedTotals(*sums, tuple(beats), tuple(self._seeking))

    def continue_from(self, saved: SavedTotals, slots: Set[Slot], now: float) -> None:
        """Take over the totals of an earlier Nimbus, before any worker has reported."""
        self._retired_totals = RetiredTotals(saved)
        self._seeking.update(saved.seeking)
        for slot, beat in saved.beats:
            self.hear(slot, beat, now)
        self.silence(self._heard)
        self.keep_only(slots)

    def rescaled(self, old: Plan, new: Plan) -> TopologyStatistics:
        """Statistics that count on from these, for a successor with other numbers of tasks."""
        following = TopologyStatistics(self._errors.each, self.errors())
        tasks = renumbered(self._totals().values(), old, new)
        following._retired_totals = RetiredTotals(SavedTotals(tasks, self._streams(), tuple(self._edges())))
        seeking = {old.component_of.get(task) for task in self._seeking}
        following._seeking = {task for task in new.spout_tasks if new.component_of[task] in seeking}
        following._restarts = self._restarts + sum(map(self._restarts_of, self._heard))
        following.scaling = self.scaling
        following.follow(self)
        return following

    def follow(self, earlier: TopologyStatistics) -> None:
        """Remember the recent dead letters of the version before, so that a deploy does not hide them."""
        lately = earlier.lately(earlier._heard_at)
        recent = {name: trend.dead_letters for name, trend in lately.trends.items() if trend.dead_letters}
        self._given_up_before = dict(Counter(lately.given_up_before) + Counter(recent))
        self._forget_at = earlier._heard_at + LATELY_S if recent else earlier._forget_at

    def hear(self, slot: Slot, beat: WorkerHeartbeat, now: float = 0.0) -> None:
        """Process a report from a slot of the assignment.

        A late report of a process that was replaced is ignored. But if that process reports twice in a row, it is
        alive, and the other one's report was the late one.
        """
        self._heard_at = now
        if self._decided is not None and self._may_change_conclusions(slot, beat):
            self._decided = None
        left = self._left.pop(slot, None)
        if self._retired.get(slot) != beat.incarnation:
            self._again.discard(slot)
        # The topology left this slot and came back, and the process is still the same.
        elif left is not None:
            self._take_back(slot, left, beat)
        # This is the second report in a row from a process that seemed to be replaced.
        elif slot in self._again and slot in self._displaced:
            self._replaced[slot] -= 1
            self._take_back(slot, AbandonedSlot(self._displaced[slot], 0), beat)
        else:
            self._again.add(slot)
            return
        self._has_checkpoints = self._has_checkpoints or beat.part is not None
        if beat.errors:
            self._errors.add(tuple(map(with_code, beat.errors)))
            beat = msgspec.structs.replace(beat, errors=())
        last = self._heard.get(slot)
        if last is not None and is_repeated(beat, last.beat):
            last.beat, last.present = beat, True
            self._seeking.update(beat.positions if beat.part is None else ())
            if now >= last.at + STUCK_S:
                last.recent.stand_still()
            return
        self._turn += 1
        continues = last is not None and last.beat.incarnation == beat.incarnation
        if last is not None and last.beat.incarnation != NO_WORKER:
            if beat.incarnation == NO_WORKER:
                # Keep the counters of the last worker, and only record that it is gone.
                beat = msgspec.structs.replace(
                    last.beat, state=beat.state, restarts=beat.restarts, note=beat.note, failures=beat.failures
                )
            elif last.beat.incarnation != beat.incarnation:
                if self._has_checkpoints and last.beat.pid == beat.pid:
                    last.beat = without_pending(last.beat)  # its spouts continue, and will emit those rows again
                self._crash_loop.add(now, slot, self._fold(slot))
                self._replaced[slot] += 1
                self._displaced[slot] = last.beat
            elif beat.tasks and beat.uptime_s < last.beat.uptime_s:
                # The process has gone back to a checkpoint. It counts from zero, and emits its pending rows again.
                self._retired_totals.add(without_pending(last.beat))
                continues = False
            elif [count.task for count in beat.tasks] != [count.task for count in last.beat.tasks]:
                # The process no longer reports tasks that have left it, so keep their counts here.
                staying = {count.task for count in beat.tasks}
                self._retired_totals.add_tasks(count for count in last.beat.tasks if count.task not in staying)
        steady_since = now
        if last is not None and continues:
            if last.beat.state is WorkerState.RUNNING and now < last.at + GAP_S:
                steady_since = last.steady_since
            recent = last.recent
            recent.hear(beat)
        else:
            recent = RecentReports(beat)
        self._heard[slot] = NewestHeartbeat(beat, True, self._turn, recent, now, steady_since)
        self._seeking.update(beat.positions if beat.part is None else beat.part.positions)

    def silent_s(self, now: float) -> dict[str, float]:
        """The running workers whose supervisor only repeats an old report, by address, with its age in seconds.

        Such a worker is in a call that does not return.
        """
        ages = {
            f"{heard.beat.host}:{slot.port}": now - heard.at
            for slot, heard in sorted(self._heard.items())
            if heard.present and heard.beat.state is WorkerState.RUNNING
        }
        return {worker: age_s for worker, age_s in ages.items() if age_s >= STUCK_S}

    def steady(self, now: float, seconds: float) -> dict[Slot, WorkerHeartbeat]:
        """The workers that have been running and reporting for so long, up to now."""
        return {
            slot: heard.beat
            for slot, heard in self._heard.items()
            if heard.beat.state is WorkerState.RUNNING and heard.steady_since + seconds <= now < heard.at + GAP_S
        }

    def take_lost(self) -> list[tuple[Slot, int]]:
        """The rows lost with dead workers since the last call, by slot. No spout will read them again."""
        lost, self._lost = self._lost, []
        return lost

    def silence(self, slots: Iterable[Slot]) -> None:
        """Record that a supervisor has reported without a worker in these slots."""
        for slot in slots:
            if slot in self._heard:
                self._heard[slot].present = False
                self._decided = None

    def keep_only(self, slots: Set[Slot]) -> None:
        """Forget all other slots, which the topology has left, but keep their sums."""
        for slot in self._heard.keys() - slots:
            restarts = self._restarts_of(slot)
            self._left[slot] = AbandonedSlot(self._heard[slot].beat, restarts)
            self._restarts += restarts
            del self._replaced[slot]
            self._displaced.pop(slot, None)
            self._fold(slot)

    def overdue(self, slots: Iterable[Slot], now: float, launch_s: float) -> list[Slot]:
        """The slots without any report for `launch_s` since the first call for them."""
        self._awaited = {slot: self._awaited.get(slot, now) for slot in slots if slot not in self._heard}
        return sorted(slot for slot, since in self._awaited.items() if now >= since + launch_s)

    def observe(self, entry: TopologyEntry) -> None:
        """Update the conclusions after new reports have arrived.

        This follows each report, so it looks at all workers only while a topology comes to rest. Before that, one
        worker that is still active decides. Afterwards, reports without news change nothing.
        """
        if entry is self._decided:
            return
        if self._active is None or self._active not in entry.slots or not self._is_active(entry, self._active):
            self._active = next((slot for slot in entry.slots if self._is_active(entry, slot)), None)
        if self._active is not None:
            self._rest.give_up()
            self._ending.rest.give_up()
            self._quiet, self.end_level, self._decided = False, None, entry
            return
        beats = {slot: beat for slot in entry.slots if (beat := self.beat(slot)) is not None}
        turns = {slot: self._heard[slot].turn for slot in beats}
        self._quiet = self._rest.check(entry, beats, turns)
        self.end_level = self._ending.look(entry, beats, turns)
        awaits_end = any(count.awaits_end for beat in beats.values() for count in beat.tasks)
        is_ending = awaits_end and entry.row.status is TopologyStatus.ACTIVE
        self._decided = entry if self._quiet and not is_ending else None

    def _may_change_conclusions(self, slot: Slot, beat: WorkerHeartbeat) -> bool:
        if self._active is not None:
            return slot == self._active
        return (known := self.beat(slot)) is None or facts_of(known) != facts_of(beat)

    def _is_active(self, entry: TopologyEntry, slot: Slot) -> bool:
        """Whether this slot alone rules out both that the topology is quiet, and that its input has ended."""
        beat = self.beat(slot)
        return beat is None or not (self._rest.is_still(entry, beat) or self._ending.rest.is_still(entry, beat))

    def beat(self, slot: Slot) -> WorkerHeartbeat | None:
        """The newest report of a worker that its supervisor still has."""
        heard = self._heard.get(slot)
        return heard.beat if heard is not None and heard.present else None

    def running(self, entry: TopologyEntry) -> int:
        """How many slots have a worker that runs all its tasks: every open and prepare has returned."""
        if entry.assignment is None:
            return 0
        needed: dict[Slot, int] = {}
        for placement in entry.assignment.placements:
            needed[placement.slot] = max(placement.number, needed.get(placement.slot, 0))
        return sum(is_running(self.beat(slot), number) for slot, number in needed.items())

    def write_error(self, entry: TopologyEntry) -> str:
        """Why one of its workers keeps failing to write its state, or ''."""
        beats = filter(None, map(self.beat, sorted(entry.slots)))
        return next((f"a worker on {beat.host} {beat.write_error}" for beat in beats if beat.write_error), "")

    def can_checkpoint(self, entry: TopologyEntry) -> bool:
        has_halted = any(beat.failure for beat in filter(None, map(self.beat, entry.slots)))
        return self.running(entry) == len(entry.slots) and not self.write_error(entry) and not has_halted

    def moved(self, entry: TopologyEntry) -> bool:
        """Whether every worker is running and knows the current assignment."""
        assert entry.assignment is not None
        version = entry.assignment.version
        return all(is_running(self.beat(slot), version) for slot in entry.slots)

    def has_written(self, entry: TopologyEntry) -> bool:
        """Whether the sinks have written all checkpoints that were complete before the current assignment."""
        counts = [count for slot in entry.slots if (beat := self.beat(slot)) is not None for count in beat.tasks]
        return self.moved(entry) and not any(count.call_s or count.retrying for count in counts)

    def staged(self, entry: TopologyEntry) -> list[str]:
        """The tables for which sinks have staged rows that they could not commit yet, each with the reason."""
        counts = [count for slot in entry.slots if (beat := self.beat(slot)) is not None for count in beat.tasks]
        return sorted({count.staged for count in counts if count.staged})

    def has_paused(self, entry: TopologyEntry) -> bool:
        """Whether the spouts of all running workers may be closed. Those that cannot seek first need their acks."""
        beats = filter(None, map(self.beat, entry.slots))
        return all(beat.paused for beat in beats if beat.state is WorkerState.RUNNING)

    @property
    def quiet(self) -> bool:
        """Whether the spouts have finished or are paused, and all their tuples were processed, by `QuiescenceProof`."""
        return self._quiet

    def exhausted(self) -> bool:
        """Whether the spouts will emit nothing more."""
        return all(heard.beat.exhausted for heard in self._heard.values())

    def finished(self, entry: TopologyEntry) -> bool:
        """Whether all spouts have finished, all their tuples were processed, and no bolt waits for its watermark or
        `on_end`.
        """
        beats = [self.beat(slot) for slot in entry.slots]
        counts = [count for beat in beats if beat is not None for count in beat.tasks]
        finished = all(count.finished for count in counts if entry.plan.has_state or is_spout(entry, count))
        return self._quiet and finished and not any(count.awaits_end for count in counts)

    def paused_and_empty(self, entry: TopologyEntry, heard_s: Mapping[str, float]) -> bool:
        """Whether the wait of a kill or rebalance can end: spouts are paused, and no worker has pending rows.

        `heard_s` says how long each supervisor has been reporting, since the wait began or since its own start. If one
        has not reported, the state of its workers is unknown. One that has just started may still be looking for them.
        """
        assert entry.assignment is not None
        for slot in entry.slots:
            if slot.supervisor not in heard_s:
                return False
            beat = self.beat(slot)
            if beat is None:
                if heard_s[slot.supervisor] < ABSENT_S:
                    return False
            elif beat.state is WorkerState.STARTING:
                return False
            elif beat.state is WorkerState.RUNNING and (
                beat.version < entry.assignment.version or not beat.paused or beat.pending
            ):
                return False
        return True

    def errors(self, component: str | None = None) -> tuple[ErrorRecord, ...]:
        """The newest errors (see ErrorLog)."""
        held = [more for heard in self._heard.values() if heard.present for more in heard.beat.held_errors]
        return self._errors.newest(component, held)

    def statistics(self, entry: TopologyEntry, *, missing: int, wanted: int, uptime_s: float) -> Statistics:
        present = [self._heard[slot] for slot in sorted(entry.slots) if self.beat(slot) is not None]
        totals = self._totals()
        spouts = [count for count in totals.values() if is_spout(entry, count)]
        acked, failed, pending = (sum(getattr(c, name) for c in spouts) for name in ("acked", "failed", "pending"))
        counters = Counter(self._retired_totals.counters)
        for heard in self._heard.values():
            counters.update(heard.beat.counters)
        # Trees that were started, have no verdict and are not pending belonged to the dead process of a spout.
        orphans = {count.task: count.tracked - count.acked - count.failed - count.pending for count in spouts}
        lost = sum(max(0, number) for task, number in orphans.items() if task not in self._seeking)
        if again := sum(max(0, number) for task, number in orphans.items() if task in self._seeking):
            counters["read_again"] = again
        own = [count for count in totals.values() if not count.component.startswith("__")]
        rates = Rates(entry, own, [(slot, heard.recent) for slot, heard in self._heard.items() if heard.present])
        found = Statistics(
            name=entry.row.name,
            topology_id=entry.topology_id,
            status=entry.shown_status,
            emitted=acked + failed + pending + lost,
            acked=acked,
            failed=failed,
            timed_out=sum(count.timed_out for count in spouts),
            replayed=sum(count.replayed for count in spouts),
            pending=pending,
            retrying=sum(count.retrying for count in own),
            executed=sum(count.executed for count in own if not is_spout(entry, count)),
            transferred=sum(count.transferred for count in own),
            errors=sum(count.errors for count in own),
            lost=lost,
            drained=self.finished(entry),
            complete_s=sum((count.complete_s for count in spouts), 0.0),
            uptime_s=uptime_s,
            workers_wanted=wanted,
            workers_running=self.running(entry),
            slots_missing=missing,
            shortage=self.shortage if missing else "",
            restarts=self._restarts + sum(self._restarts_of(slot) for slot in self._heard),
            workers=tuple([without_histograms(heard.beat) for heard in present]),
            counters=dict(sorted(counters.items())),
            streams=self._streams(),
            scaling=self.scaling,
            probe=self.prober.result,
            edges=rates.edges(self._edges()),
            **rates.fields(),
        )
        found = with_tallies(found, summed([entry.row.tallies, self.tallies(entry, own)]), entry.plan)
        still = standstill(found.components) if found.status is TopologyStatus.ACTIVE and not found.drained else ""
        has_budget = entry.plan.config.get("topology.state.memory.mb") is not None
        diagnosis = diagnose(found, has_budget, terms_of(entry.plan))
        return msgspec.structs.replace(found, diagnosis=diagnosis, standstill=still)

    def tallies(self, entry: TopologyEntry, totals: Iterable[TaskCount] | None = None) -> dict[str, Tally]:
        """The rows that were given up, without those in the topology's row (see `tallies.py`)."""
        assignment = entry.assignment
        if assignment is None or not entry.plan.has_state:
            return tallies_of(self._totals().values() if totals is None else totals)
        beats = [heard.beat for heard in self._heard.values() if heard.beat.generation == assignment.generation]
        return summed([assignment.tallies, *[tallies_of(beat.tasks) for beat in beats]])

    def lately(self, now: float) -> Lately:
        trends = trends_of(heard.recent.trends for heard in self._heard.values() if heard.present)
        before = self._given_up_before if now < self._forget_at else {}
        return Lately(trends, self._crash_loop.in_a_row(now, self._heard), self._crash_loop.lost(now), before)

    def _restarts_of(self, slot: Slot) -> int:
        """How often the worker of a slot was restarted. The supervisor also counts, but from zero after its restart."""
        return max(self._replaced[slot], self._heard[slot].beat.restarts)

    def _fold(self, slot: Slot) -> int:
        """Move the counts of a slot into the past. Returns how many rows were lost with its worker."""
        last = self._heard.pop(slot)
        self._retired[slot] = last.beat.incarnation
        self._retired_totals.add(last.beat)
        # A spout that reports positions reads its rows again after a restart, so they are not lost.
        if lost := sum(count.pending for count in last.beat.tasks if count.task not in self._seeking):
            self._lost.append((slot, lost))
        return lost

    def _take_back(self, slot: Slot, left: AbandonedSlot, beat: WorkerHeartbeat) -> None:
        """Continue the counts of a slot that came back before its process learned that it was given up."""
        del self._retired[slot]
        self._again.discard(slot)
        self._restarts -= left.restarts
        self._retired_totals.take_back(left.beat, beat)

    def _totals(self) -> dict[int, TaskCount]:
        totals = dict(self._retired_totals.tasks)
        for heard in self._heard.values():
            # Rows that were pending or queued in a dead worker no longer exist, so only its sums count.
            lives = heard.present and heard.beat.state is not WorkerState.CRASHED
            for count in heard.beat.tasks:
                totals[count.task] = plus(totals.get(count.task), count if lives else lasting(count))
        return totals

    def _streams(self) -> tuple[StreamCount, ...]:
        sums = self._retired_totals.streams
        for heard in self._heard.values():
            sums = streams_with(sums, heard.beat)
        return tuple([count for (component, _), count in sorted(sums.items()) if not component.startswith("__")])

    def _edges(self) -> list[EdgeCount]:
        sums = self._retired_totals.edges
        for heard in self._heard.values():
            sums = edges_with(sums, heard.beat)
        return [count for _, count in sorted(sums.items())]


def is_repeated(beat: WorkerHeartbeat, last: WorkerHeartbeat) -> bool:
    """Whether the supervisor has sent the worker's last report again.

    It writes its own observations and the newest part into each copy, and the positions of spouts take turns in them.
    """
    if beat.uptime_s != last.uptime_s:
        return False
    names = "memory_left_bytes", "blocked_by", "over_memory", "positions", "part"
    added = {name: getattr(last, name) for name in names}
    return msgspec.structs.replace(beat, **added) == last


def without_pending(beat: WorkerHeartbeat) -> WorkerHeartbeat:
    """The report as if the pending rows had not been emitted yet."""
    if not any(task.pending for task in beat.tasks):
        return beat
    tasks = [msgspec.structs.replace(task, tracked=task.tracked - task.pending, pending=0) for task in beat.tasks]
    return msgspec.structs.replace(beat, tasks=tuple(tasks))


def is_running(beat: WorkerHeartbeat | None, number: int) -> bool:
    return beat is not None and beat.state == WorkerState.RUNNING and beat.version >= number


def is_spout(entry: TopologyEntry, count: TaskCount) -> bool:
    return kind_of(entry, count.component) == "spout"


def kind_of(entry: TopologyEntry, component: str) -> str:
    known = entry.plan.components.get(component)
    return known.kind if known is not None else ""
