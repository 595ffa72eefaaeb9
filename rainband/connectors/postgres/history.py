"""Decides whether a position belongs to the log that a server has now. Pure.

An LSN alone does not say so: after a failover or a restore, the server writes other changes at the same LSNs. Another
server has another identifier, and a promoted standby another timeline. A copy of the disk has neither. So a position
also names the last transaction before it, and a reader first checks that the server sends just that one again.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import NamedTuple

from rainband.connectors.postgres.pgoutput import lsn_text
from rainband.sources.capture.changes import Transaction


class Timeline(NamedTuple):
    """`start` is where it left its parent. It tells apart two servers that were promoted from the same one."""

    system: str
    number: int
    start: int


class Log(NamedTuple):
    """What a server says about its log. `timelines` has those that it has followed, the current one last."""

    timelines: list[Timeline]
    end: int

    def objection(self, known: Timeline | None, lsn: int) -> str:
        """Why a position on the timeline `known` is not in this log, or ""."""
        current, place = self.timelines[-1], lsn_text(lsn)
        if known is not None and known != current:
            if known.system != current.system:
                return f"the position {place} belongs to another server, with the system identifier {known.system}"
            if known not in self.timelines:
                return f"the position {place} is on a timeline {known.number} that this server has never followed"
            if (fork := self.timelines[self.timelines.index(known) + 1].start) < lsn:
                left = f"the server left the timeline {known.number} at {lsn_text(fork)}"
                return f"{left}, before the position {place}, possibly after a failover that has lost changes"
        return f"the position {place} is beyond the log, possibly after a restore" if lsn > self.end else ""


class Mark(NamedTuple):
    """A transaction that the server has sent. Without `xid`, it is only the place where reading began."""

    lsn: int
    xid: int = 0
    time: float = 0.0


class Marks:
    """Follows the transactions from the mark `last` of a position at `lsn`. The slot is at `at_slot`.

    The server must send from `start`. It cannot send a mark that is behind the slot, and need not: only a server that
    had that transaction was told to advance the slot beyond it.
    """

    def __init__(self, last: Mark, lsn: int, at_slot: int) -> None:
        self.last = last
        self.lsn = lsn
        self.start = max(last.lsn, at_slot)
        self.is_awaited = bool(last.xid) and last.lsn >= at_slot
        self.differs = False
        self.later: deque[Mark] = deque()

    def note(self, transactions: Iterable[Transaction]) -> None:
        for mark in [Mark(each.lsn, each.xid, each.time) for each in transactions]:
            if mark.lsn == self.last.lsn and self.last in (mark, Mark(mark.lsn)):
                self.last, self.is_awaited = mark, False
            elif self.is_awaited or mark.lsn < self.lsn:
                self.differs = True
            else:
                self.later.append(mark)

    def is_same_log(self, sent_to: int) -> bool | None:
        """The verdict when the server has sent all before `sent_to`, or None if it must send more."""
        if self.differs or (self.is_awaited and sent_to > self.last.lsn):
            return False
        return True if not self.is_awaited and max(sent_to, self.start) >= self.lsn else None

    def last_up_to(self, lsn: int) -> Mark:
        while self.later and self.later[0].lsn <= lsn:
            self.last = self.later.popleft()
        return self.last
