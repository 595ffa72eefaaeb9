"""Proves that all tuples from a topology's spouts have been processed, from heartbeats of different moments. Pure.

    worker a: idle, sent 90 frames to b        worker b: idle, received 90 frames from a       no tuple is left
    worker a: idle, sent 90 frames to b        worker b: idle, received 88 frames from a       2 frames are in transit

Every spout must have finished or be paused, with no pending trees. Then all tracked tuples are finished. Untracked
tuples may still be queued or in transit between workers, which no single heartbeat shows. But frames between two
processes are numbered and arrive in order, and heartbeats say how many were sent and received per peer. That allows two
proofs:

- Every worker is idle, and between any two of them as many frames were received as sent. This is the usual case.
- Bolts that emit in ticks may never let that happen. So there are rounds. A round ends when every worker was idle once,
  after it had received everything sent until the previous round. In each round, tuples from spouts advance by at least
  one hop. After as many rounds as the graph has levels they are processed, whatever ticks have sent since. This does
  not work with cycles.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set

from rainband.nimbus.entries import TopologyEntry
from rainband.records.heartbeats import LinkCount, WorkerHeartbeat, WorkerState
from rainband.records.placement import Slot

Sent = dict[Slot, int]


class QuiescenceProof:
    """Checks the newest heartbeats of all workers whenever some have arrived.

    `still(beat, version, spouts)` says whether the spouts of that worker emit no more rows, and have none pending.
    """

    def __init__(self, still: Callable[[WorkerHeartbeat, int, Set[str]], bool] | None = None) -> None:
        self._still = still or is_quiet
        self._key: object = None
        self._rounds = 0
        self._marks: dict[Slot, Sent] = {}
        self._reached: dict[Slot, Sent] = {}
        self._turns: dict[Slot, int] = {}

    def check(self, entry: TopologyEntry, beats: Mapping[Slot, WorkerHeartbeat], turns: Mapping[Slot, int]) -> bool:
        """Whether it is proved. `beats` has each slot with a worker. `turns` grows with each heartbeat of a slot."""
        assignment = entry.assignment
        if assignment is None or not beats or beats.keys() != entry.slots:
            return self._begin(None)
        if not all(self.is_still(entry, beat) for beat in beats.values()):
            return self._begin(None)
        # A replayed dead letter is new input, for which the rounds so far prove nothing.
        processes = sorted((slot, beat.incarnation, count_replayed(beat)) for slot, beat in beats.items())
        key = (assignment.version, processes)
        if key != self._key:
            self._begin(key)
        addresses = {slot: assignment.address(slot) for slot in beats}
        sent = {slot: sent_by(slot, beats, addresses) for slot in beats}
        received = {slot: received_by(slot, beats, addresses) for slot in beats}
        if all(beat.idle for beat in beats.values()) and is_complete(sent, received):
            return True
        self._take_turns(beats, turns, sent, received)
        cyclic = any(source.cyclic for component in entry.plan.components.values() for source in component.inputs)
        return not cyclic and self._rounds >= entry.plan.levels

    def is_still(self, entry: TopologyEntry, beat: WorkerHeartbeat) -> bool:
        """Whether this worker allows a proof."""
        return entry.assignment is not None and self._still(beat, entry.assignment.version, entry.spouts)

    def give_up(self) -> None:
        """Forget the rounds so far, because a worker is missing or not still."""
        self._begin(None)

    def _begin(self, key: object) -> bool:
        self._key = key
        self._rounds = 0
        self._marks, self._reached, self._turns = {}, {}, {}
        return False

    def _take_turns(
        self,
        beats: Mapping[Slot, WorkerHeartbeat],
        turns: Mapping[Slot, int],
        sent: Mapping[Slot, Sent | None],
        received: Mapping[Slot, Sent],
    ) -> None:
        """Record the workers that complete this round. When all have, start the next round."""
        for slot, beat in beats.items():
            out = sent[slot]
            if slot in self._reached or not beat.idle or out is None or turns[slot] <= self._turns.get(slot, -1):
                continue
            if all(received[slot].get(peer, 0) >= marks.get(slot, 0) for peer, marks in self._marks.items()):
                self._reached[slot] = out
                self._turns[slot] = turns[slot]
        if len(self._reached) == len(beats):
            self._rounds += 1
            self._marks, self._reached = self._reached, {}


def is_quiet(beat: WorkerHeartbeat, version: int, spouts: Set[str]) -> bool:
    """Whether its spouts emit no more rows under the current assignment, and have none pending."""
    if beat.state is not WorkerState.RUNNING or beat.version < version or beat.pending:
        return False
    return beat.paused or all(count.finished for count in beat.tasks if count.component in spouts)


def facts_of(beat: WorkerHeartbeat) -> tuple[object, ...]:
    """The fields of a heartbeat on which a proof depends, and whether bolts wait for a proof."""
    spouts = beat.pending, beat.paused, beat.exhausted, [(count.finished, count.awaits_end) for count in beat.tasks]
    return beat.incarnation, beat.state, beat.version, beat.idle, beat.links, spouts, count_replayed(beat)


def count_replayed(beat: WorkerHeartbeat) -> int:
    """Count the dead letters that a worker has replayed."""
    return sum([count.letters_replayed for count in beat.tasks])


def sent_by(slot: Slot, beats: Mapping[Slot, WorkerHeartbeat], addresses: Mapping[Slot, str]) -> Sent | None:
    """The frames sent to each worker, or None if it is still connected to a process that no longer exists."""
    counts = links_of(beats[slot])
    found: Sent = {}
    for peer, beat in beats.items():
        count = counts.get(addresses[peer])
        if peer == slot or count is None or count.sent == 0:
            continue
        if count.peer != beat.incarnation:
            return None
        found[peer] = count.sent
    return found


def received_by(slot: Slot, beats: Mapping[Slot, WorkerHeartbeat], addresses: Mapping[Slot, str]) -> Sent:
    """The frames received from the current process of each worker."""
    counts = links_of(beats[slot])
    found: Sent = {}
    for peer, beat in beats.items():
        count = counts.get(addresses[peer])
        if count is not None and count.peer == beat.incarnation:
            found[peer] = count.received
    return found


def is_complete(sent: Mapping[Slot, Sent | None], received: Mapping[Slot, Sent]) -> bool:
    """Whether each worker has received exactly what was sent to it."""
    for slot, taken in received.items():
        for peer, out in sent.items():
            if out is None or (peer != slot and out.get(slot, 0) != taken.get(peer, 0)):
                return False
    return True


def links_of(beat: WorkerHeartbeat) -> dict[str, LinkCount]:
    return {count.address: count for count in beat.links}
