"""Carries the markers of probes through this worker.

A marker is not a tuple, so no loop has to look for one. In a queue it is a place: it has passed when the task
has executed as many tuples as were in front of it. Between workers it is a message behind the tuples on their link.
Each component passes a probe on only once, which also ends it on a cycle.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf
from typing import TYPE_CHECKING, Final

import msgspec

from rainband.errors import WireError
from rainband.errors.passwords import without_passwords
from rainband.records.probes import AskProbe, MarkerPassed, ProbeProgress, TaskDelay
from rainband.topology.plan import consumers_of
from rainband.worker.bolts.task import BoltTask
from rainband.worker.checkpointing.protocol import BARRIER
from rainband.worker.flow.flush import Flusher
from rainband.worker.flow.targets import Target

if TYPE_CHECKING:
    from rainband.worker.wiring import Wiring

PROBE: Final = BARRIER + b"\xff" * 8  # the number of no checkpoint
KEPT_S: Final = 60.0  # after the last question


class Marker(msgspec.Struct, frozen=True, array_like=True):
    """It has left `source` at the wall time `left_at`, for the tasks of `target`."""

    token: str
    source: str
    target: str
    left_at: float


@dataclass
class UnsentMarker:
    """It waits behind tuples that have no credit, until each target has been sent so many."""

    marker: Marker
    address: str
    behind: list[tuple[Target, int]]

    @property
    def may_go(self) -> bool:
        return all(not target.overflow or target.sent >= upto for target, upto in self.behind)


class QueuedMarker:
    def __init__(self, marker: Marker, sender: str, bolt: BoltTask) -> None:
        self.marker = marker
        self.sender = sender
        self.bolt = bolt
        self.upto = int(bolt.stats.executed) + bolt.status().unfinished
        self.came_at = bolt.run_queue.now

    @property
    def has_passed(self) -> bool:
        status = self.bolt.status()
        if status.failure or status.writing_since <= self.came_at:
            return False
        return self.bolt.stats.executed >= self.upto or not status.unfinished


@dataclass
class OpenProbe:
    """`passed` has the seconds that markers took, by their source and task, and by the worker that sent them."""

    asked_at: float
    unsent: list[UnsentMarker] = field(default_factory=list)
    queued: list[QueuedMarker] = field(default_factory=list)
    passed: dict[tuple[str, int], dict[str, float]] = field(default_factory=dict)
    forwarded: set[str] = field(default_factory=set)
    has_begun: bool = False


class WorkerProbes:
    """The worker calls `step` only while it `is_busy`."""

    def __init__(self, wiring: Wiring, flusher: Flusher) -> None:
        self.wiring = wiring
        self.flusher = flusher
        self.consumers = consumers_of(wiring.plan.components)
        self.open: dict[str, OpenProbe] = {}
        self.is_busy = False

    def forget(self) -> None:
        """Tasks have moved or died with their markers. The next question sends new ones."""
        self.open.clear()

    def answer(self, question: AskProbe, now: float) -> ProbeProgress:
        probe = self._probe(question.token, now)
        passed = [
            MarkerPassed(source, task, max(seconds.values()))
            for (source, task), seconds in probe.passed.items()
            if seconds.keys() >= self._workers_of(source)
        ]
        delays = [self._delay(bolt, now) for bolt in self.wiring.bolts()]
        return ProbeProgress(question.token, tuple(passed), tuple(filter(None, delays)))

    def receive(self, sender: str, payload: bytes, now: float) -> None:
        """Raises WireError if this is not a marker."""
        try:
            marker = msgspec.msgpack.decode(payload.removeprefix(PROBE), type=Marker)
        except msgspec.DecodeError as error:
            raise WireError(f"bad probe marker: {error}") from None
        if marker.target in self.consumers.get(marker.source, ()):
            self._enqueue(self._probe(marker.token, now), marker, sender)

    def step(self, now: float) -> None:
        """Move all markers as far as they can go."""
        self.open = {token: probe for token, probe in self.open.items() if now < probe.asked_at + KEPT_S}
        for token, probe in self.open.items():
            if not probe.has_begun:
                probe.has_begun = True
                for spout in self.wiring.local_spouts.values():
                    self._forward(probe, token, spout.component)
            while passed := [queued for queued in probe.queued if queued.has_passed]:
                self._pass(probe, passed)
            for unsent in [unsent for unsent in probe.unsent if unsent.may_go]:
                probe.unsent.remove(unsent)
                self.flusher.send_behind_tuples(unsent.address, PROBE + msgspec.msgpack.encode(unsent.marker))
        self.is_busy = any(probe.queued or probe.unsent for probe in self.open.values())

    def _probe(self, token: str, now: float) -> OpenProbe:
        probe = self.open.setdefault(token, OpenProbe(now))
        probe.asked_at, self.is_busy = now, True
        return probe

    def _enqueue(self, probe: OpenProbe, marker: Marker, sender: str) -> None:
        tasks, bolts = self.wiring.plan.tasks[marker.target], self.wiring.bolts()
        probe.queued += [QueuedMarker(marker, sender, bolt) for bolt in bolts if bolt.task in tasks]

    def _pass(self, probe: OpenProbe, passed: list[QueuedMarker]) -> None:
        wall, gone = self.wiring.wall(), set(passed)
        probe.queued = [queued for queued in probe.queued if queued not in gone]
        for queued in passed:
            marker = queued.marker
            seconds = probe.passed.setdefault((marker.source, queued.bolt.task), {})
            seconds[queued.sender] = max(0.0, wall - marker.left_at)
            self._forward(probe, marker.token, marker.target)

    def _forward(self, probe: OpenProbe, token: str, source: str) -> None:
        if source in probe.forwarded:
            return
        probe.forwarded.add(source)
        for name in self.consumers[source]:
            marker = Marker(token, source, name, self.wiring.wall())
            self._enqueue(probe, marker, self.flusher.links.my_address)
            behind: dict[str, list[tuple[Target, int]]] = {}
            for target in [self.wiring.targets[task] for task in self.wiring.plan.tasks[name]]:
                if target.outbox is not None:
                    upto = int(target.sent) + len(target.overflow)
                    behind.setdefault(target.outbox.address, []).append((target, upto))
            probe.unsent += [UnsentMarker(marker, address, targets) for address, targets in behind.items()]

    def _workers_of(self, component: str) -> set[str]:
        return {self.flusher.inbound.address_of[task] for task in self.wiring.plan.tasks[component]}

    def _delay(self, bolt: BoltTask, now: float) -> TaskDelay | None:
        status = bolt.status()
        if status.failure:
            shown = self.wiring.errors.mask.text(status.failure)
            return TaskDelay(bolt.task, f"it is failing and retrying: {without_passwords(shown)}")
        if status.writing_since < inf:
            return TaskDelay(bolt.task, f"a write has not returned for {now - status.writing_since:.1f} s")
        if not (count := status.unfinished):
            return None
        why = f"{count:,} tuples are queued there" if count > 1 else "1 tuple is queued there"
        if bolt.gate.holds:
            why += ", because its memory for state is full until a checkpoint succeeds"
        if (call_s := status.longest_call_s(now)) is not None:
            why += f", and a call has taken {call_s:.1f} s so far"
        edges = [edge for each in self.wiring.edges.values() for edge, _ in each if edge.gate is bolt.gate]
        shut = [edge for edge in edges if edge.credited and edge.full_targets >= edge.threshold]
        return TaskDelay(bolt.task, why, next((one.task for edge in shut for one in edge.targets if one.full), 0))
