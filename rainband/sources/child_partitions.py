"""Lets a partition, the *child*, wait until others have ended, its *parents*. Any task may read any of them.

Order. A parent is *done* when it has ended, the bolts have executed its rows, and after that a checkpoint is complete;
without state, when its rows are acked. So no restart puts its rows behind those of the child. Its task notes that with
the position, and tells the other tasks. A child that has a position has begun, and never waits again.

Event time. A waiting child follows the time of its parents. If it stood still, their tasks would be held back for being
too far ahead, and never end. A new child may be found when its task has passed that time already. So a parent that has
ended holds event time back until its children have caught up. That has a limit, because it holds their tasks back too.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from graphlib import CycleError, TopologicalSorter
from math import inf
from typing import NamedTuple

from rainband import Feed, SourceBatch, UsageError

DONE_NOTE = "done "
HOLD_MAX_S = 30.0


class News(NamedTuple):
    """What a task tells about a parent or child that it reads."""

    time: float = -inf
    is_done: bool = False
    has_caught_up: bool = False


class Waits:
    """All but `parents` and `children` are about the partitions of this task. `is_timed`: event time matters."""

    def __init__(self, feed: Feed, is_own: Callable[[str], bool], has_state: bool, is_dated: bool) -> None:
        self.feed = feed
        self.is_own = is_own
        self.has_state = has_state
        self.is_timed = has_state and is_dated
        self.is_used = False
        self.parents: dict[str, list[str]] = {}
        self.children: dict[str, list[str]] = {}
        self.waiting: set[str] = set()
        self.behind: dict[str, float] = {}  # children, with the time that the task had reached when it found them
        self.times: dict[str, float] = {}
        self.draining: list[str] = []
        self.saving: dict[str, int] = {}  # parents, with the number of the batch that must be safe
        self.done: set[str] = set()
        self.holding: dict[str, float] = {}  # ended partitions, and until when at most
        self.heard_of: set[str] = set()

    @property
    def is_busy(self) -> bool:
        return bool(self.waiting or self.draining or self.saving or self.holding)

    def resume(self) -> None:
        notes = [note.removeprefix(DONE_NOTE) for note in self.feed.stored_notes if note.startswith(DONE_NOTE)]
        for name in filter(self.is_own, notes):
            self._note_done(name)

    def relate(self, names: Collection[str], waits: object) -> None:
        """After each listing. Raises UsageError."""
        self.is_used = waits is not None
        if waits is None:
            return
        if not isinstance(waits, Mapping) or any(isinstance(parents, str) for parents in waits.values()):
            raise UsageError(f"waits_for returned {waits!r:.80}", 'Return a dict of lists, such as {"new": ["old"]}')
        listed = set(names)
        parents = {str(child): [name for name in map(str, own) if name in listed] for child, own in waits.items()}
        parents = {child: own for child, own in parents.items() if own and child in listed}
        try:
            TopologicalSorter(parents).prepare()
        except CycleError as error:
            circle = ", ".join(error.args[1][1:])
            raise UsageError(f"the partitions {circle} wait for each other", "Correct waits_for") from None
        self.parents, self.children = parents, {}
        for child, own in parents.items():
            for parent in own:
                self.children.setdefault(parent, []).append(child)
        for name in self.done - listed:
            self.done.remove(name)
            del self.feed.notes[DONE_NOTE + name]
        self.times = {name: time for name, time in self.times.items() if name in listed}

    def wait(self, child: str, task_time: float) -> None:
        self.waiting.add(child)
        self.behind[child] = task_time

    def end(self, name: str) -> bool:
        """A partition has ended. Returns whether it still holds event time, because it may have children."""
        if name in self.children and name not in self.done:
            self._finish([name])
        if self.is_used and self.is_timed:
            self.holding[name] = self.feed.now() + HOLD_MAX_S
        return name in self.holding

    def has_unknown_news(self) -> bool:
        """Whether another task has listed a parent or child that this one has not, and has not told of it before."""
        heard = {name for news in self.feed.heard.values() for name in news}
        unknown, self.heard_of = heard - self.heard_of - self.parents.keys() - self.children.keys(), heard
        return bool(unknown)

    def step(self, ended: Collection[str], unread: set[str], is_listed: bool) -> list[str]:
        """Returns the children that may begin now. `is_listed`: there was a listing after the last end."""
        heard = {name: News(*one) for news in self.feed.heard.values() for name, one in news.items()}
        self._finish([name for name in self.children if name in ended and name not in self.done])
        ready = [child for child in sorted(self.waiting) if self._follow(child, heard)]
        self.waiting.difference_update(ready)
        for name, until in list(self.holding.items()):
            children = [heard.get(child, News()) for child in self.children.get(name, ())]
            if self.feed.now() >= until or (is_listed and all(child.has_caught_up for child in children)):
                del self.holding[name]
                unread.discard(name)
                self.feed.forget(name)
        if own := list(filter(self.is_own, self.parents | self.children)):
            self.feed.tell({name: tuple(self._news(name, name in unread)) for name in own})
        return ready

    def _finish(self, parents: list[str]) -> None:
        """Take ended parents a step towards being done. Nothing is read while some are `draining`."""
        if self.draining and self.feed.is_drained:
            self._save(self.draining)
            self.draining = []
        if new := [name for name in parents if name not in self.saving and name not in self.draining]:
            if self.has_state:  # a checkpoint has the tuples in flight, so it does not show that they were executed
                self.draining += new
                self.feed.drain()
            else:
                self._save(new)
        for name in [name for name, number in self.saving.items() if number <= self.feed.safe]:
            del self.saving[name]
            self._note_done(name)
            self.feed.moved()

    def _save(self, parents: list[str]) -> None:
        self.saving |= dict.fromkeys(parents, self.feed.send(SourceBatch("", [])))
        self.feed.hurry()

    def _note_done(self, name: str) -> None:
        self.done.add(name)
        self.feed.notes[DONE_NOTE + name] = True

    def _follow(self, child: str, heard: Mapping[str, News]) -> bool:
        """Returns whether all its parents are done."""
        parents = [heard.get(name, News()) for name in self.parents.get(child, ())]
        open_times = [parent.time for parent in parents if not parent.is_done]
        time = min(open_times or [parent.time for parent in parents], default=-inf)
        if self.is_timed and time > self.times.get(child, -inf):
            self.times[child] = time
            self.feed.expect(child, time)
        return not open_times

    def _news(self, name: str, is_unread: bool) -> News:
        if name in self.behind and (not is_unread or self.feed.time_of(name) >= self.behind[name]):
            del self.behind[name]
        if self.is_timed:
            self.times[name] = max(self.times.get(name, -inf), self.feed.time_of(name))
        return News(self.times.get(name, -inf), name in self.done, name not in self.behind)
