"""Runs a StatefulBolt with side inputs, whose other tuples wait until it says that it has what it needs from those.

    order 1, order 2 arrive      they are kept here, and the watermark of the task stands still
    the first model arrives      `sides_are_ready` returns True, so order 1 and order 2 are executed
    their tree is complete       the watermark moves again

The tuples that wait must not stay in the inbox or keep their trees. They would use up the credit and the pending limit
that the side input needs, and no savepoint could be taken.
"""

from __future__ import annotations

from typing import Any

from rainband.acker.tree import Tree
from rainband.checkpoints.files import CAUGHT_UP, ORDERED
from rainband.checkpoints.snapshot import Restoring, Snapshot
from rainband.state.rows import ABSENT
from rainband.topology.tuples import Tuple
from rainband.watermarks.progress import BEGINNING
from rainband.worker.tasks.other_timers import OtherTimersTask
from rainband.worker.tasks.transactions import TransactionTask

KEPT_MAX = 50_000  # with so many tuples in one task, the spouts that feed no side input pause
ASK_S = 1.0


class SideInputTask(OtherTimersTask):
    """`kept` are the tuples that wait. Once it `is_ready`, they are executed as part of `kept_tree`."""

    def __init__(self, *parts: Any) -> None:
        OtherTimersTask.__init__(self, *parts)
        self.sides = frozenset([side.address for side in self.waits.sides])
        self.is_ready = not self.sides or "sides_are_ready" not in self.waits.callbacks
        self.kept: list[Tuple] = []
        self.kept_tree: Tree | None = None
        self.ask_at = BEGINNING

    @property
    def is_complete(self) -> bool:
        return super().is_complete and not self.kept

    @property
    def is_full(self) -> bool:
        return not self.is_ready and len(self.kept) + len(self.ordered) >= KEPT_MAX

    def is_side(self, tup: Tuple) -> bool:
        return (tup.component, tup.stream) in self.sides

    def hear_side(self, index: int, watermark: float, has_caught_up: bool) -> None:
        """Take note of how far a side input has come."""
        side = self.waits.sides[index]
        if watermark > side.timers.clock:
            side.timers.clock, self.ask_at = watermark, BEGINNING
        if has_caught_up and not side.has_caught_up:
            side.has_caught_up, self.ask_at = True, BEGINNING
            # It counts as work, so that a checkpoint saves it.
            self.other_work += 1
            self.executed += 1

    def look(self, now: float, is_active: bool) -> float:
        self.follow_watermark()
        look_at = super().look(now, is_active)
        return look_at if self.is_ready or self.ask_at <= now else min(look_at, self.ask_at)

    def has_other_due(self) -> bool:
        return (not self.is_ready and self.ask_at <= self.run_queue.now) or super().has_other_due()

    def advance(self, watermark: float) -> None:
        self.given_watermark = watermark
        self.follow_watermark()

    def follow_watermark(self) -> None:
        if self.given_watermark > self.input_watermark and self.may_advance():
            super().advance(self.given_watermark)

    def may_advance(self) -> bool:
        """Whether no tuple that has waited would become late."""
        if self.kept_tree is not None:
            assert self.due_trees is not None
            if self.due_trees.pending.get(self.kept_tree.root) is None:
                self.kept_tree = None
        return self.is_ready and self.kept_tree is None

    def execute_some(self, limit: int) -> int:
        if not self.is_ready:
            self.keep_input()
            self.ask()
        done = super().execute_some(limit)
        if not self.is_ready and done:
            self.ask_at, self.other_due = BEGINNING, True
        return done

    def keep_input(self) -> None:
        """Leave only the tuples of side inputs in the batch. With `in_order`, the others wait anyway."""
        if self.in_order:
            return
        rest, self.batch, self.position = self.batch[self.position :] + self.take_inbox(), [], 0
        for tup in rest:
            if self.is_side(tup):
                self.batch.append(tup)
            else:
                self.kept.append(tup)
                self.other_work += 1
                self.executed += 1
                self.finish_tuple(tup)

    def ask(self) -> None:
        """Ask the bolt whether it is ready, and if so put the tuples that have waited behind those of side inputs."""
        now = self.run_queue.now
        if now < self.ask_at:
            return
        self.ask_at = now + ASK_S
        self.call.begin(ABSENT, self.call.time)
        try:
            self.is_ready = bool(self.waits.callbacks["sides_are_ready"]())
        except BaseException as error:
            self.report_error(error, None)
        self.call.rollback()
        if self.is_ready and self.kept:
            assert self.due_trees is not None
            tree = self.kept_tree = self.due_trees.begin(self.output_watermark(), now)
            tree.count += len(self.kept)
            for tup in self.kept:
                tup._anchor = tree
            self.batch, self.position, self.kept = self.batch[self.position :] + self.kept, 0, []
            self.run_queue.release(tree)

    def accept(self, tup: Tuple) -> None:
        if self.in_order and self.is_side(tup):  # the watermark says nothing about it
            TransactionTask.accept(self, tup)
        else:
            super().accept(tup)

    # Checkpoints

    def waiting_tuples(self) -> list[Tuple]:
        return self.kept + super().waiting_tuples()

    def take_snapshot(self, snapshot: Snapshot) -> None:
        super().take_snapshot(snapshot)
        snapshot.save(
            self.task, CAUGHT_UP, [(at, True) for at, side in enumerate(self.waits.sides) if side.has_caught_up]
        )

    def restore(self, part: str, rows: list[Any], restoring: Restoring) -> None:
        if part == CAUGHT_UP:
            for index, _ in rows:
                if index < len(self.waits.sides):
                    self.waits.sides[index].has_caught_up = True
        elif part == ORDERED and self.sides:
            for tup in restoring.tuples(rows):
                if self.is_side(tup):
                    self.inbox.append(tup)
                    self.wake()
                elif self.in_order or self.is_ready:
                    self.put_in_order(tup)
                else:
                    self.kept.append(tup)
        else:
            super().restore(part, rows, restoring)
