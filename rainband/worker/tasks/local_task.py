"""`LocalTask`, which combines a task of this worker with the user's instance and its runner."""

from __future__ import annotations

from typing import Any

from rainband.groupings.choosers import LocalOrShuffle
from rainband.records.heartbeats import TaskCount
from rainband.state.files import LETTERS, SPOUT, UNREAD
from rainband.topology.context import TopologyContext
from rainband.topology.mailbox import Mailbox
from rainband.worker.flow.outputs import OutputStream
from rainband.worker.letters.store import LetterStore
from rainband.worker.tasks.bolts import BoltTask
from rainband.worker.tasks.feeding import SpoutFeed, without_notes
from rainband.worker.tasks.replay import ReplayingSpout
from rainband.worker.tasks.saving import Cut, Restoring
from rainband.worker.tasks.spouts import SpoutTask


class LocalTask:
    """One task of this worker, with the user's instance and its runner."""

    def __init__(self, task: int, component: str, instance: Any, context: TopologyContext) -> None:
        self.task = task
        self.component = component
        self.instance = instance
        self.context = context
        self.bolt: BoltTask | None = None
        self.spout: SpoutTask | None = None
        self.reliable: ReplayingSpout | None = None
        self.mailbox: Mailbox | None = None
        self.outputs: dict[str, OutputStream] = {}
        self.routes: list[tuple[str, LocalOrShuffle]] = []
        self.tick_s: float | None = None
        self.tick_due = 0.0
        self.opened = False
        self.saved: tuple[object, bool] | None = None  # the state from which a spout that is not open yet will continue

    @property
    def runner(self) -> BoltTask | SpoutTask:
        runner = self.bolt or self.spout
        assert runner is not None
        return runner

    @property
    def letters(self) -> LetterStore:
        return self.runner.emitter.setup.letters

    @property
    def feed(self) -> SpoutFeed | None:
        return None if self.reliable is None else self.reliable.feed

    def seek(self, stored: object) -> Any:
        """Call `seek` of its spout with a stored position."""
        position, notes = without_notes(stored)
        if self.feed is not None:
            self.feed.stored_notes = notes
        return self.instance.seek(position)

    def reading_state(self) -> tuple[object, bool] | None:
        """For a checkpoint: the position of its spout, and whether it has finished. None before it was opened."""
        if not self.opened:
            return self.saved
        if self.reliable is not None:
            return self.reliable.reading_state()
        return None, self.spout is not None and self.spout.finished

    @property
    def drained(self) -> bool:
        """Whether this task emits nothing more unless it receives something."""
        if self.bolt is not None:
            return self.is_executed and not self.awaits_end
        spout = self.spout
        if spout is None:
            return True
        finished = self.reliable.drained if self.reliable is not None else spout.finished
        if self.awaits_checkpoint:
            return False
        return finished and not spout.emitter.pending and not spout.acked_ids and not spout.failed_ids

    @property
    def awaits_checkpoint(self) -> bool:
        """Whether it is a spout that has emitted rows that are not in a checkpoint yet."""
        if self.spout is None:
            return False
        emitter = self.spout.emitter  # an unfinished checkpoint does not matter if it has no new rows
        return bool(emitter.ids_since_cut) or any(emitter.ids_by_checkpoint.values())

    @property
    def is_executed(self) -> bool:
        """Whether its bolt has no input left, and no tuples or timers that wait for their time."""
        bolt = self.bolt
        return bolt is not None and bolt.idle and bolt.is_complete

    @property
    def awaits_end(self) -> bool:
        """Whether it is a bolt whose `on_end` has not been called yet, or a sink that has staged batches."""
        bolt = self.bolt
        return bolt is not None and (bolt.waits_for_end or (not bolt.ended and hasattr(self.instance, "on_end")))

    @property
    def exhausted(self) -> bool:
        """Whether its spout emits nothing more by itself: it has finished, and no row waits for a retry."""
        if self.reliable is not None:
            return self.reliable.finished and not self.reliable.unfinished.retries
        return self.spout is None or self.spout.finished

    def report(self, now: float, errors: int = 0) -> TaskCount:
        """Its exact counters since the worker started."""
        emitter, user = self.runner.emitter, self.context.metrics
        letters = self.letters
        counts = self.runner.report(now)
        counts.update(dead_letters=letters.dead_letters, late=letters.late, late_by_s=letters.late_by_s)
        counts.update(evicted=letters.evicted, letters_replayed=letters.replayed)
        if self.spout is not None:
            counts["late_by_s"] = self.spout.emitter.event_clock.disorder_s
        if self.reliable is not None and self.spout is not None:
            rows, trees = self.reliable.unfinished, self.reliable.letters.trees_of(self.spout)
            counts.update(replayed=rows.replayed, retrying=len(rows.retries), finished=self.reliable.drained)
            for name, of_letters in trees._asdict().items():
                counts[name] -= of_letters
            counts["pending"] -= trees.tracked - trees.acked - trees.failed
        counts["finished"] = counts.get("finished", self.is_executed) and not self.awaits_checkpoint
        counts["outage"] = counts.get("outage") or user.outage
        for name in ("executed", "acked") if self.spout is None else ("tracked", "acked"):
            counts[name] = counts.get(name, 0) + (user.more_executed if self.spout is None else user.more_emitted)
        return TaskCount(
            self.task,
            self.component,
            emitted=emitter.emitted + user.more_emitted,
            transferred=emitter.transferred,
            errors=errors,
            counters=user.counters(),
            gauges=user.gauges(),
            histograms=user.histograms(),
            awaits_end=self.awaits_end,
            **counts,
        )

    # Checkpoints: see saving.py

    @property
    def can_seek(self) -> bool:
        """Whether it is a spout that can return to a position."""
        return self.reliable is not None and self.reliable.position is not None

    @property
    def survives(self) -> bool:
        """Whether the next generation continues with the same instance, because it is a spout that cannot seek."""
        return self.spout is not None and self.opened and not self.can_seek

    @property
    def may_still_emit(self) -> bool:
        """Whether a paused spout may still emit rows that it cannot read again."""
        return self.owes_replays or (self.spout is not None and self.spout.busy and not self.can_seek)

    @property
    def owes_replays(self) -> bool:
        """Whether rows wait for a replay that would be lost with this task, because its spout cannot seek."""
        reliable = self.reliable
        if reliable is None or self.can_seek or self.spout is None:
            return False
        return bool(reliable.unfinished.retries or self.spout.failed_ids)

    @property
    def is_unsettled(self) -> bool:
        """Whether closing it now would lose rows or make its source repeat some, because its spout cannot seek."""
        spout = self.spout
        if spout is None or self.can_seek:
            return False
        return spout.is_acking or self.owes_replays or self.awaits_checkpoint

    def work_done(self) -> int:
        """A number that grows whenever there is something new to save."""
        return self.runner.work_done() + self.letters.version

    def cut(self, cut: Cut) -> None:
        if changes := self.letters.cut(cut.number, cut.whole):
            cut.save(self.task, LETTERS, changes)
        if self.bolt is not None:
            self.bolt.cut(cut)
        if self.spout is not None:
            emitter = self.spout.emitter
            # The ids and the position must be of the same moment. Otherwise a row could be acked and then be lost.
            emitter.cut(cut.number)
            if self.feed is not None:
                self.feed.cut(cut.number)
            reading = self.reading_state()
            if reading is not None:
                if reading[0] is not None:
                    cut.positions[self.task] = isinstance(reading[0], dict)
                cut.save(self.task, SPOUT, [(*reading, emitter.event_clock.saved(cut.now, cut.wall))])

    def confirm(self, number: int) -> None:
        self.letters.confirm(number)
        self.runner.confirm(number)
        if self.feed is not None:
            self.feed.confirm(number)

    def restore(self, part: str, rows: list[Any], restoring: Restoring) -> None:
        if part == LETTERS:
            self.letters.restore(rows)
        elif part == UNREAD:
            self.letters.restore_unsaved(rows)
        elif self.bolt is not None:
            self.bolt.restore(part, rows, restoring)
        elif self.spout is not None:
            position, finished, clock = rows[0]
            restoring.seek(self, position, finished)
            own = self.reliable.current_position() if self.reliable and self.opened and self.can_seek else None
            self.spout.emitter.event_clock.restore(clock, restoring.now, restoring.wall, own)

    def take_over(self, survivor: LocalTask, restoring: Restoring) -> None:
        """Continue a spout that cannot seek: it emits all rows again that the checkpoint does not cover."""
        old, new = survivor.spout, self.spout
        assert old is not None
        assert new is not None
        old.retire(new)
        covered = old.emitter.take_covered(restoring.number)
        new.emitter.tracked += len(covered)
        new.acked += len(covered)
        new.acked_ids = [*old.acked_ids, *[name for name in covered if name is not None]]
        uncovered = old.emitter.uncovered()
        if survivor.reliable is not None and self.reliable is not None:
            self.reliable.take_over(survivor.reliable, uncovered, restoring.now)
            if survivor.feed is not None:
                survivor.feed.attach(self.reliable, self.context)
            return
        new.finished, new.calls_left = old.finished, old.calls_left
        if new.repeats:  # the rows may come back in any order, so event time has to wait for them
            new.emitter.event_clock.wait_for({*old.emitter.event_clock.awaited, *uncovered} - {None}, restoring.now)
        new.failed_ids.extend(old.failed_ids)
        new.failure_reasons.extend(old.failure_reasons)
        # The spout has sent these rows, but all workers have returned to a moment before.
        for name in uncovered:
            new.repeat_lost(name)
