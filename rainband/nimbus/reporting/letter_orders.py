"""Makes one event of each replay or discard of dead letters, from the workers' answers to its client. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.reporting.timeline import Timeline
from rainband.records.letters import DiscardLetters, DiscardProgress, ReplayLetters, ReplayProgress
from rainband.records.questions import Question, WorkerAnswer

ABANDONED_S = 30.0  # without a question: its client has gone


@dataclass
class LetterOrder:
    """A replay or a discard, whose client last asked at `heard_at`. The counts are by worker."""

    entry: TopologyEntry
    question: ReplayLetters | DiscardLetters
    heard_at: float
    done: dict[str, int] = field(default_factory=dict)
    left: dict[str, int] = field(default_factory=dict)
    finished: set[str] = field(default_factory=set)
    is_recorded: bool = False

    def hear(self, reply: WorkerAnswer) -> None:
        worker = reply.worker
        answer = reply.answer
        if isinstance(answer, ReplayProgress):
            self.done[worker] = answer.done.replayed
            self.left[worker] = answer.done.left
            if answer.is_saved and not answer.waiting:
                self.finished.add(worker)
        elif isinstance(answer, DiscardProgress):
            self.done[worker] = max(answer.count, self.done.get(worker, 0))  # a repeated question finds none left
            if answer.is_saved:
                self.finished.add(worker)


class LetterOrders:
    """The replays and discards in progress. Clients repeat their question until every worker has saved the result."""

    def __init__(self, timeline: Timeline) -> None:
        self._timeline = timeline
        self._orders: dict[str, LetterOrder] = {}

    def hear(self, entry: TopologyEntry, question: Question, replies: Iterable[WorkerAnswer], now: float) -> None:
        """Follow the answers to a question. All but replays and discards are ignored."""
        if isinstance(question, ReplayLetters):
            token = question.replay
        elif isinstance(question, DiscardLetters) and not question.is_dry_run:
            token = question.discard
        else:
            return
        order = self._orders.setdefault(token, LetterOrder(entry, question, now))
        order.heard_at = now
        for reply in replies:
            order.hear(reply)
        if len(order.finished) >= len(entry.slots) > 0:
            self._record(order)

    def expire(self, now: float) -> None:
        """Forget the orders whose clients have gone. One that was interrupted is recorded as far as it got."""
        for token in [token for token, order in self._orders.items() if now > order.heard_at + ABANDONED_S]:
            self._record(self._orders.pop(token))

    def _record(self, order: LetterOrder) -> None:
        done = sum(order.done.values())
        left = sum(order.left.values())
        if order.is_recorded or not (done or left):
            return
        order.is_recorded = True
        if isinstance(order.question, ReplayLetters):
            self._timeline.add_replay(order.entry, order.question.component, done, left)
        else:
            self._timeline.add_discard(order.entry, order.question.component, done, bool(order.question.late_until))
