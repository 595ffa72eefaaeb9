"""The tuples that a bolt task has taken from its inbox, and how they are divided into calls."""

from __future__ import annotations

from math import inf
from typing import Final, NamedTuple

from mypy_extensions import i64

from rainband.acker.pending import LIMIT_BIT, WHOLE, batch_limit_of
from rainband.acker.tree import Tree, TreeGroup, roots_behind
from rainband.topology.tuples import Tuple
from rainband.worker.failures.single_tries import SingleTries
from rainband.worker.flow.task_runner import TaskRunner
from rainband.worker.rate_limits.throttle import Throttle

# Replaces a tuple in its batch. So the tuple is freed, and its memory used again, while the CPU cache has it.
TAKEN: Final = Tuple.of((), ())


def has_batch_limit(anchor: object) -> bool:
    if isinstance(anchor, TreeGroup):
        return any(has_batch_limit(leaf) for leaf in anchor.leaves())
    return isinstance(anchor, Tree) and anchor.root & LIMIT_BIT != 0


def end_within_limits(batch: list[Tuple], start: i64, end: i64) -> i64:
    """Return where a call must end, so that no row is among more rows than its batch limit allows."""
    roots: set[int] = set()
    limit: int = WHOLE
    previous: object = None
    for position in range(start, end):
        anchor = batch[position]._anchor
        if anchor is previous:
            continue
        previous = anchor
        # Most batches have no limit, and their rows need not be counted.
        if limit == WHOLE and not has_batch_limit(anchor):
            continue
        if limit == WHOLE and position > start:
            return position
        known = len(roots)
        for root in roots_behind(anchor):
            roots.add(root)
            limit = min(limit, batch_limit_of(root))
        if position > start and len(roots) > max(limit, known):
            return position
    return end


class Batching(NamedTuple):
    """A call gets up to `size` tuples, and waits up to `timeout_s` for them. With `mixes_times`, of any event times."""

    size: int = 1
    timeout_s: float = 0.0
    mixes_times: bool = False
    obeys_limits: bool = False  # those of replayed rows: see failures/suspects.py


class InputQueue:
    """The input is `batch[position:]`, followed by the inbox of `task`.

    `full_size` is the size of a full batch, or 1 without batches. At the last turn, `seen` tuples were waiting for a
    fuller batch, the first of them since `since`.
    """

    def __init__(self, task: TaskRunner, batching: Batching, dates_emits: bool) -> None:
        self.task = task
        self.batch: list[Tuple] = []
        self.position: i64 = 0
        self.singles = SingleTries()
        self.batch_size: i64 = batching.size
        self.full_size: i64 = min(self.batch_size, task.credit_limit)  # senders have no credit for more
        self.timeout_s = batching.timeout_s
        self.seen: i64 = 0
        self.since = inf
        self.dates_emits = dates_emits  # whether another bolt may see the time of what this one emits
        self.mixes_times = batching.mixes_times
        self.obeys_limits = batching.obeys_limits
        self.was_cut = False  # by such a limit, so the next tuples have already waited for their batch
        self.is_saturated = False  # it has passed on all the input that it may for now: see Mailbox.count_unread

    def size(self) -> i64:
        """How many tuples have not been given to a call yet."""
        return len(self.batch) - self.position + len(self.task.inbox)

    def has_taken(self) -> bool:
        """Whether tuples are left of those that it has taken from the inbox."""
        return self.position < len(self.batch)

    def taken(self) -> list[Tuple]:
        return self.batch[self.position :]

    def replace(self, tups: list[Tuple]) -> None:
        self.batch = tups
        self.position = 0

    def prepend(self, tups: list[Tuple]) -> None:
        self.replace(tups + self.taken())

    def unexecuted(self) -> list[Tuple]:
        """All input, oldest first."""
        return self.taken() + self.task.inbox

    def try_singly(self, tups: list[Tuple], error: BaseException) -> None:
        """Put back the tuples of a batch that raised, because nobody knows which of them was the cause."""
        self.prepend(tups)
        # Do not report the error yet. If only one tuple is bad, its own error says more.
        self.singles.add(len(tups), error)

    def next_tuples(self, size: i64, throttle: Throttle | None) -> list[Tuple]:
        """The next tuples for one call of `execute_batch`, at most `size`.

        What a call emits has the time of its tuples. So where that time matters, it is the same for all of them,
        unless the bolt dates its emits itself.
        """
        batch = self.batch
        start = self.position
        if throttle is not None and throttle.waiting and start < len(batch):
            size = throttle.size_at(batch, int(start), int(size))
        end = start + size
        if end > len(batch):
            end = len(batch)
        if self.dates_emits and not self.mixes_times and end - start > 1:
            # Input is mostly in order of time, so tuples of the same time are next to each other.
            time = batch[start].time
            same = start + 1
            while same < end and batch[same].time == time:
                same += 1
            end = same
        if self.obeys_limits:
            limited_end = end_within_limits(batch, start, end)
            self.was_cut = limited_end < end
            end = limited_end
        self.position = end
        return batch[start:end]

    def time_of(self, tups: list[Tuple]) -> float:
        """The time of what a call with these tuples emits, unless it gives another one."""
        time = tups[0].time
        if self.mixes_times:
            for tup in tups:
                time = max(time, tup.time)
        return time

    def waits_for_batch(self, call_s: float, throttle: Throttle | None) -> bool:
        """Whether to wait for a fuller batch, until `due_at` of the task.

        Without a timeout it waits too, but only while each pass brings more tuples, and no longer than one call takes.
        This is for databases, where a commit of a few rows costs as much as one of many.
        """
        task, count = self.task, self.size()
        has_waited = self.singles.left > 0 or self.was_cut
        if count < self.full_size and not has_waited and (throttle is None or not throttle.waiting):
            now = task.run_queue.now
            self.since = min(self.since, now)
            if self.timeout_s > 0.0:
                task.due_at = self.since + self.timeout_s
                if now < task.due_at:
                    return True
            # If the last pass brought no more tuples, waiting longer would only delay these. The times may be equal,
            # because on a virtual clock neither a call nor a pass takes any.
            elif count > self.seen and now <= self.since + call_s:
                self.seen = count
                return True
        self.seen = 0
        self.since = task.due_at = inf
        return False
