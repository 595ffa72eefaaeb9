"""Tracks the process at a peer's address, as a state machine with one transition table.

    ABSENT       no process is known there. If we need one, we say hello until one answers
    CALLED       a process there said hello. We address it by its own number and wait for its answer
    CONNECTED    the peer has answered us, and frames are exchanged
    DOUBTED      frames are sent, but no receipts return. The next hello asks whether the peer is still there
    CHALLENGED   frames are exchanged, but another process at the address said hello, and we wait for its answer

Only `ANSWERED` makes a process our peer. A hello alone does not. It may arrive after the death of its sender, and must
not displace the successor. An example, for a process that gets a hello and was not looking for a peer:

    peer = PeerAtAddress()
    peer.happens(PeerEvent.CALLED, 22)     # CALLED: process 22 says hello
    peer.hello()                           # (22, True): our hello goes to 22 and asks for an answer
    peer.happens(PeerEvent.ANSWERED, 22)   # CONNECTED with 22
    peer.happens(PeerEvent.CALLED, 33)     # CHALLENGED: 22 stays the peer until 33 has answered
    peer.happens(PeerEvent.CALLER_SILENT)  # CONNECTED with 22: the hello of 33 was outdated

No clock or socket is used here: `now` is monotonic seconds. A process is identified by its incarnation, which is not 0.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

HELLO_S: Final = 0.1
HELLO_S_MAX: Final = 2.0
NEVER: Final = float("inf")


class PeerState(Enum):
    ABSENT = "ABSENT"
    CALLED = "CALLED"
    CONNECTED = "CONNECTED"
    DOUBTED = "DOUBTED"
    CHALLENGED = "CHALLENGED"


class PeerEvent(Enum):
    """The possible events. CALLED and ANSWERED come with the number of a process."""

    CALLED = "a process that is not our peer says hello"
    CALLER_SILENT = "that process does not answer us, or our peer has spoken since"
    ANSWERED = "a process answers us, by our own number"
    SILENT = "our peer sends no receipts"
    GREETED = "the network has taken our hello"
    ENDED = "our peer is dead, or we may no longer talk to it"


TRANSITIONS: Final[dict[PeerState, dict[PeerEvent, PeerState]]] = {
    PeerState.ABSENT: {
        PeerEvent.CALLED: PeerState.CALLED,
        PeerEvent.ANSWERED: PeerState.CONNECTED,
        PeerEvent.GREETED: PeerState.ABSENT,
        PeerEvent.ENDED: PeerState.ABSENT,
    },
    PeerState.CALLED: {
        PeerEvent.CALLED: PeerState.CALLED,
        PeerEvent.CALLER_SILENT: PeerState.ABSENT,
        PeerEvent.ANSWERED: PeerState.CONNECTED,
        PeerEvent.GREETED: PeerState.CALLED,
        PeerEvent.ENDED: PeerState.ABSENT,
    },
    PeerState.CONNECTED: {
        PeerEvent.CALLED: PeerState.CHALLENGED,
        PeerEvent.ANSWERED: PeerState.CONNECTED,
        PeerEvent.SILENT: PeerState.DOUBTED,
        PeerEvent.GREETED: PeerState.CONNECTED,
        PeerEvent.ENDED: PeerState.ABSENT,
    },
    PeerState.DOUBTED: {
        PeerEvent.CALLED: PeerState.CHALLENGED,
        PeerEvent.ANSWERED: PeerState.CONNECTED,
        PeerEvent.SILENT: PeerState.DOUBTED,
        PeerEvent.GREETED: PeerState.CONNECTED,
        PeerEvent.ENDED: PeerState.ABSENT,
    },
    PeerState.CHALLENGED: {
        PeerEvent.CALLED: PeerState.CHALLENGED,
        PeerEvent.CALLER_SILENT: PeerState.CONNECTED,
        PeerEvent.ANSWERED: PeerState.CONNECTED,
        PeerEvent.SILENT: PeerState.CHALLENGED,
        PeerEvent.GREETED: PeerState.CHALLENGED,
        PeerEvent.ENDED: PeerState.ABSENT,
    },
}


class PeerAtAddress:
    """The processes at one address, as far as they are known.

    `incarnation` is our peer, and `caller` another process that said hello there, or 0. `wanted`: we have messages to
    send. While `hello_due`, the next flush sends a hello. It is repeated at `hello_at`, at growing intervals.
    """

    def __init__(self) -> None:
        self.state = PeerState.ABSENT
        self.incarnation = 0
        self.caller = 0
        self.wanted = False
        self.hello_due = False
        self.hello_at = NEVER
        self.hello_wait = HELLO_S

    def happens(self, event: PeerEvent, process: int = 0) -> None:
        """Follow the transition table. Raises AssertionError for an event that it does not list, which is a bug."""
        after = TRANSITIONS[self.state].get(event)
        if after is None:
            raise AssertionError(f"{event.name} cannot happen while the peer is {self.state.name}")
        self.state = after
        if event is PeerEvent.CALLED:
            self.caller = process
        elif event is not PeerEvent.SILENT and event is not PeerEvent.GREETED:
            self.caller = 0
        if event is PeerEvent.ANSWERED:
            self.incarnation = process
            self.hello_at = NEVER
            self.hello_wait = HELLO_S
        elif event is PeerEvent.ENDED:
            self.incarnation = 0

    def hello(self) -> tuple[int, bool]:
        """The process that the next hello addresses (0: any process there), and whether it asks for an answer."""
        return self.caller or self.incarnation, self.state is not PeerState.CONNECTED

    def greeted(self, now: float) -> None:
        """Record that the network has taken our hello. If we still need an answer, schedule the next one."""
        self.hello_due = False
        self.happens(PeerEvent.GREETED)
        # An answer is still missing, because the hello or the answer may have been lost.
        if self.caller or (self.wanted and not self.incarnation):
            self.hello_at = now + self.hello_wait
            self.hello_wait = min(self.hello_wait * 2.0, HELLO_S_MAX)

    def repeat_hello(self) -> bool:
        """Repeat the hello. Returns whether to give up, because the caller has not answered for a long time."""
        self.hello_at = NEVER
        self.hello_due = True
        return self.hello_wait >= HELLO_S_MAX and (self.caller != 0 or not self.wanted)
