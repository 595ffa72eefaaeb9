"""Finds out whether the queues of all workers are empty of old tuples. If so, bolts hold the tuples still pending.

    A asks B and C to answer when all tuples that wait in their inboxes right now have been executed.
    B answers at once, C when its slow bolt has executed its inbox. So A knows that no old tuple waits in a queue.

A worker asks only while its trees complete more slowly than they should.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Final, Protocol

import msgspec

from rainband.core.durations import double_delay
from rainband.errors import WireError
from rainband.messaging.links.frames import BACKLOG

SOON_S = 0.001
LATER_S = 0.05
NEVER = float("inf")
encode: Final = msgspec.msgpack.Encoder().encode
decode: Final = msgspec.msgpack.Decoder(tuple[int, bool]).decode


class QueuedTask(Protocol):
    """A bolt task: the number of tuples passed to calls so far, the number in its queue, and until when it waits for
    more.
    """

    due_at: float

    @property
    def begun(self) -> int: ...

    @property
    def unbegun(self) -> int: ...


class Backlog:
    """The tuples that wait for these bolts at the time of creation."""

    def __init__(self, bolts: Iterable[QueuedTask]) -> None:
        self._left = [(bolt, bolt.begun + bolt.unbegun) for bolt in bolts if bolt.unbegun]

    @property
    def executed(self) -> bool:
        """Whether all of them have been executed. Bolts that wait for a fuller batch do not count, because they need
        more input.
        """
        self._left = [(bolt, upto) for bolt, upto in self._left if bolt.begun < upto and bolt.due_at == NEVER]
        return not self._left


class Backlogs:
    """Asks all workers about their backlogs in rounds, and answers for this one.

    During a round, `look_at` is the next time to check. The first check comes after SOON_S, later ones less often.
    """

    def __init__(self, bolts: Callable[[], Iterable[QueuedTask]], send: Callable[[str, int, bytes], None]) -> None:
        """`send` takes the address of a peer, the kind of a message, and the message."""
        self._bolts = bolts
        self._send_to = send
        self._number = 0
        self._own: Backlog | None = None
        self._awaited: set[str] = set()
        self._asked: dict[str, tuple[int, Backlog]] = {}
        self._pause_s = SOON_S
        self.look_at = NEVER

    def executed(self, peers: Collection[str], now: float, bypassed: frozenset[str] = frozenset()) -> bool:
        """Whether a round has ended, that is, all tuples that waited at its start were executed. Starts a round if
        there is none. It does not wait for `bypassed` peers, which get no further tuples.
        """
        if self._own is None:
            self._number += 1
            self._own = Backlog(self._bolts())
            asked = [peer for peer in peers if peer not in bypassed]
            self._awaited = set(asked)
            for peer in asked:
                self._send(peer, self._number, False)
        over = self._awaited <= bypassed and self._own.executed
        if over:
            self._own = None
        self._pause_s = SOON_S if over else double_delay(self._pause_s, LATER_S)
        self.look_at = now + self._pause_s
        return over

    def drop(self) -> None:
        """Cancel the round, because the answer is not needed any more."""
        self._own = None
        self._pause_s = SOON_S
        self.look_at = NEVER

    def restart(self) -> None:
        """Start again after a peer was replaced or tasks have moved, because the old counts are no longer valid."""
        self.drop()
        self._asked = {peer: (number, Backlog(self._bolts())) for peer, (number, _) in self._asked.items()}

    def hear(self, sender: str, payload: bytes, now: float) -> None:
        """Process a question or an answer. Raises WireError if it is neither."""
        try:
            number, answered = decode(payload)
        except msgspec.DecodeError as error:
            raise WireError(f"bad question: {error}") from None
        if not answered:
            self._asked[sender] = (number, Backlog(self._bolts()))
            self.answer()
        # Ignore answers to earlier rounds.
        elif number == self._number:
            self._awaited.discard(sender)
            self.look_at = now

    def answer(self) -> None:
        """Answer the questions about backlogs that have been executed."""
        for peer, (number, backlog) in list(self._asked.items()):
            if backlog.executed:
                del self._asked[peer]
                self._send(peer, number, True)

    def _send(self, peer: str, number: int, answered: bool) -> None:
        self._send_to(peer, BACKLOG, encode((number, answered)))
