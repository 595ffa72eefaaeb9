"""The interface of an election, and the pure decisions about which Nimbus leads.

Candidates wait in a queue. The first one leads, for as long as its lease lasts on its own clock:

    0 s     the leader renews its place in the queue. The others would wait 9 s before they replace it
    7.2 s   no other renewal has succeeded, so it stops leading
    9 s     the next candidate leads

The lease starts when a renewal is *sent*, and not with its answer. The others start counting later, so they never
replace a leader that still relies on its lease. The difference allows for clocks that run at different speeds, and for
servers that notice a renewal up to half a tick late.
"""
from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Protocol

from rainband.nimbus.store.interface import FIRST_FORMAT, FORMAT

NODE = re.compile(r"([0-9a-f]{32})-(\d{10})\Z")
# Releases up to 0.4.0 accept only such names, and take all data of a node for its address. So a candidate announces the
# newest format that it reads within its identity: this mark, and two digits.
FORMAT_MARK = "f0f0f0f0f0"
RESTART_S = 60.0
MARGIN_S = 1.0
MARGIN_SHARE = 0.2


@dataclass(frozen=True, slots=True)
class ElectionStatus:
    """The state of the election. `leader` and `members` are addresses ('' and () if unknown), the leader's first.

    `trouble` is the reason why nothing is known: the service that holds the election does not answer.
    """

    leads: bool
    leader: str = ""
    members: tuple[str, ...] = ()
    trouble: str = ""


class Election(Protocol):
    """One Nimbus's side of the election. Thread-safe."""

    def stand(self, address: str, wake: Callable[[], None]) -> None:
        """Become a candidate, reachable at `address`. Calls `wake` from another thread whenever something changes."""

    def standing(self, now: float) -> ElectionStatus:
        """The status at monotonic time `now`, without waiting. Raises an error if this Nimbus can never lead."""

    def resign(self) -> None:
        """Stop leading, and join the queue again at its end."""

    def close(self) -> None:
        """Leave the election, so that the next candidate leads at once."""


class OnlyCandidate:
    """Wins without an election, because no other Nimbus can use the state: it is locked or in this process's memory."""

    def __init__(self) -> None:
        self._address = ""

    def stand(self, address: str, wake: Callable[[], None]) -> None:
        self._address = address

    def standing(self, now: float) -> ElectionStatus:
        return ElectionStatus(True, self._address, (self._address,))

    def resign(self) -> None:
        """Do nothing, because no other Nimbus could lead."""

    def close(self) -> None:
        """Do nothing."""


class LeaderLease:
    """Leadership that ends by itself. `session_s` is granted by the other side, and 0 until that is known."""

    def __init__(self) -> None:
        self.session_s = 0.0
        self.until = float("-inf")

    def renewed(self, sent_at: float) -> None:
        """Extend the lease, because the renewal sent at `sent_at` was accepted."""
        self.until = max(self.until, sent_at + lease_length_s(self.session_s)) if self.session_s else float("-inf")

    def end(self) -> None:
        self.until = float("-inf")

    def held(self, now: float) -> bool:
        return now < self.until


def lease_length_s(session_s: float) -> float:
    """How long a candidate may rely on a renewal if the others wait `session_s` before they replace it."""
    return max(0.0, session_s - max(MARGIN_S, MARGIN_SHARE * session_s))


@dataclass(frozen=True, slots=True, order=True)
class Candidate:
    """A place in the queue. `node` is its stored name, and `identity` the process that created it."""

    number: int
    node: str
    identity: str

    @property
    def format(self) -> int:
        """The newest format of the store that it reads."""
        if not self.identity.startswith(FORMAT_MARK):
            return FIRST_FORMAT
        return int(self.identity.removeprefix(FORMAT_MARK)[:2], 16)


def identity_from(random_hex: str) -> str:
    """An identity that announces the format of this release."""
    return f"{FORMAT_MARK}{FORMAT:02x}{random_hex}"[:32]


class CandidateFormats:
    """`common` is the newest format that all candidates read. One that has just left may be restarting, and counts."""

    def __init__(self) -> None:
        self.common = FIRST_FORMAT
        self._present: dict[str, int] = {}
        self._left: dict[str, tuple[int, float]] = {}  # the format, and until when it counts

    def see(self, addresses: Mapping[Candidate, str], now: float) -> None:
        """Record the current candidates, in the order of the queue."""
        left = self._left | {address: (format, now + RESTART_S) for address, format in self._present.items()}
        self._present = {address: candidate.format for candidate, address in addresses.items()}
        self._left = {address: one for address, one in left.items() if address not in self._present and now < one[1]}
        formats = [candidate.format for candidate in addresses] + [format for format, _ in self._left.values()]
        self.common = min(formats, default=FIRST_FORMAT)


def queue_of(nodes: Iterable[str]) -> list[Candidate]:
    """The candidates in order. Ignores nodes with other names."""
    found = ((node, NODE.match(node)) for node in nodes)
    return sorted(Candidate(int(match[2]), node, match[1]) for node, match in found if match)


def places_of(identity: str, queue: Iterable[Candidate]) -> tuple[Candidate | None, list[Candidate]]:
    """The place of `identity`, and any further ones. If an answer was lost, it may have created more than one."""
    own = [candidate for candidate in queue if candidate.identity == identity]
    return (own[0], own[1:]) if own else (None, [])
