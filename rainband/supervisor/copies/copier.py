"""Decides which state files to send to the partner, and holds each part back from Nimbus until they are there. Pure.

    a worker offers part 7              it waits, and its new files are sent
    the partner has synced them         part 7 passes, and names both hosts
    part 8 has waited for a second      it passes with this host alone, and so do the next ones, at once
    a copy takes under a second again   parts wait again

An idle topology takes no further checkpoint. So a part that has passed alone gains the partner once that has its files,
and the next heartbeat tells Nimbus.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Set
from dataclasses import dataclass, field
from enum import Enum, auto
from math import inf
from typing import NamedTuple

from msgspec.structs import replace

from rainband.records.checkpoints import CheckpointPart
from rainband.records.copies import Partner
from rainband.records.heartbeats import HeartbeatReply

WAIT_S = 1.0
RETRY_S = 1.0
CHECK_S = 5.0  # even an idle topology must notice that its partner has lost the copies


class Standing(Enum):
    """How well the partner keeps up with one topology. Parts wait only while it is CURRENT."""

    CURRENT = auto()
    INCOMPLETE = auto()  # it is new, has failed or has lost files, and must get all files of the newest parts
    SLOW = auto()  # it has missed the limit, and must meet it again


class Offer(NamedTuple):
    """A worker's part, and when it arrived."""

    part: CheckpointPart
    at: float


class Passed(NamedTuple):
    """A part that may go on to Nimbus."""

    topology_id: str
    port: int
    part: CheckpointPart


class Transfer(NamedTuple):
    """One exchange with the partner. As many of the `missing` files are sent as fit into a request.

    `awaited` are all files of the parts that were the newest when it began. The first of those came at `offered_at`.
    """

    partner: Partner
    topology_id: str
    missing: tuple[str, ...]
    obsolete: tuple[str, ...]
    awaited: frozenset[str]
    offered_at: float


@dataclass
class CopiedRun:
    """The parts of one topology by port, and what the partner has of their files."""

    offers: dict[int, Offer] = field(default_factory=dict)
    waiting_since: dict[int, float] = field(default_factory=dict)  # for the offers that have not passed yet
    passed: dict[int, CheckpointPart] = field(default_factory=dict)
    held: frozenset[str] | None = None  # None until the partner has said
    standing: Standing = Standing.CURRENT
    in_use: dict[int, set[str]] = field(default_factory=dict)  # by number, the files of parts that Nimbus may need
    is_confirmed: bool = False  # Nimbus has confirmed one of these parts, so it needs none that we have not seen
    has_news: bool = False  # files may have appeared or gone since the last look
    check_at: float = 0.0

    def is_copied(self, part: CheckpointPart) -> bool:
        return self.held is not None and name_files([part]) <= self.held

    def confirm(self, number: int) -> None:
        """Forget the parts before this complete checkpoint, and with them the workers that have left."""
        if number not in self.in_use:
            return
        self.is_confirmed = True
        self.in_use = {later: names for later, names in self.in_use.items() if later >= number}
        for port in [port for port, offer in self.offers.items() if offer.part.number < number]:
            del self.offers[port]
            self.waiting_since.pop(port, None)
            self.passed.pop(port, None)

    def forget_partner(self) -> None:
        self.held = None
        self.standing = Standing.INCOMPLETE


class Copier:
    """The copier of `supervisor`. `list_files` returns the names of the complete state files of a topology.

    `trouble` says why the partner does not take the files. Only one transfer is in progress at a time.
    """

    def __init__(self, supervisor: str, list_files: Callable[[str], Set[str]]) -> None:
        self.partner: Partner | None = None
        self.trouble = ""
        self._supervisor = supervisor
        self._list_files = list_files
        self._runs: dict[str, CopiedRun] = {}  # by topology id, in the order of their turns
        self._is_sending = False
        self._retry_at = -inf

    def follow(self, reply: HeartbeatReply) -> None:
        """Process Nimbus's answer to a heartbeat."""
        self._runs = {topology_id: run for topology_id, run in self._runs.items() if topology_id in reply.wanted}
        if reply.partner != self.partner:
            self.partner = reply.partner
            self.trouble = ""
            self._retry_at = -inf
            for run in self._runs.values():
                run.forget_partner()
        for topology_id, run in self._runs.items():
            run.has_news = True
            if topology_id in reply.checkpoints:
                run.confirm(reply.checkpoints[topology_id])

    # Parts

    def offer(self, topology_id: str, port: int, part: CheckpointPart, now: float) -> None:
        """Take the newest part of a worker, which may be a known one."""
        run = self._runs.setdefault(topology_id, CopiedRun())
        if port in run.offers and run.offers[port].part == part:
            return
        run.offers[port] = Offer(part, now)
        run.waiting_since.setdefault(port, now)
        run.in_use.setdefault(part.number, set()).update(name_files([part]))
        run.has_news = True

    def pass_parts(self, now: float) -> list[Passed]:
        """End the waits that are over, and return their parts."""
        passed = []
        for topology_id, run in self._runs.items():
            for port, since in list(run.waiting_since.items()):
                part = run.offers[port].part
                if self._awaits_copy(run, part):
                    if now < since + WAIT_S:
                        continue
                    run.standing = Standing.SLOW
                del run.waiting_since[port]
                run.passed[port] = replace(part, took_s=part.took_s + now - run.offers[port].at)
                passed.append(Passed(topology_id, port, self._with_hosts(run, run.passed[port])))
        return passed

    def find_passed(self, topology_id: str, port: int) -> CheckpointPart | None:
        """Return the newest part of a worker that Nimbus may know of, with the hosts that have its files now."""
        run = self._runs.get(topology_id)
        if run is None or port not in run.passed:
            return None
        return self._with_hosts(run, run.passed[port])

    def _awaits_copy(self, run: CopiedRun, part: CheckpointPart) -> bool:
        if self.partner is None or self.trouble or run.standing is not Standing.CURRENT:
            return False
        return not run.is_copied(part)

    def _with_hosts(self, run: CopiedRun, part: CheckpointPart) -> CheckpointPart:
        if self.partner is not None and run.is_copied(part):
            return replace(part, hosts=(self._supervisor, self.partner.supervisor))
        return replace(part, hosts=(self._supervisor,))

    @property
    def due_at(self) -> float:
        """When the next wait ends. Retries and checks need no alarm, because heartbeats cause passes anyway."""
        return min([since for run in self._runs.values() for since in run.waiting_since.values()], default=inf) + WAIT_S

    # Transfers

    def begin_transfer(self, now: float) -> Transfer | None:
        """Return the next transfer, if there is one. A call of `finish` or `fail` must follow."""
        if self.partner is None or self._is_sending or now < self._retry_at:
            return None
        for topology_id, run in list(self._runs.items()):
            if run.has_news and (transfer := self._plan(self.partner, topology_id, run, now)) is not None:
                self._runs[topology_id] = self._runs.pop(topology_id)  # the others come first next time
                self._is_sending = True
                return transfer
        return None

    def _plan(self, partner: Partner, topology_id: str, run: CopiedRun, now: float) -> Transfer | None:
        run.has_news = False
        awaited = name_files([offer.part for offer in run.offers.values()])
        offered_at = min([offer.at for offer in run.offers.values()], default=now)
        if run.held is None:
            return Transfer(partner, topology_id, (), (), awaited, offered_at)
        here = self._list_files(topology_id)
        missing = here - run.held
        # Files that no part names yet, such as a resting mirror, go in between, so that no later part waits for them.
        missing = (missing & awaited) or missing
        obsolete: Set[str] = frozenset()
        if run.is_confirmed:
            # A file in use that has vanished here is just what its copy is for.
            obsolete = run.held.difference(here, *run.in_use.values())
        if not missing and not obsolete and now < run.check_at:
            return None
        return Transfer(partner, topology_id, tuple(sorted(missing)), tuple(sorted(obsolete)), awaited, offered_at)

    def finish(self, transfer: Transfer, held: Iterable[str], now: float) -> None:
        """Record which files the partner has after a transfer."""
        self._is_sending = False
        run = self._runs.get(transfer.topology_id)
        if run is None or transfer.partner != self.partner:
            return
        before, run.held = run.held, frozenset(held)
        run.has_news = True
        run.check_at = now + CHECK_S
        is_complete = transfer.awaited <= run.held
        if transfer.missing or is_complete:  # a mere listing says nothing about its disk
            self.trouble = ""
        if is_complete:
            if run.standing is Standing.INCOMPLETE or now < transfer.offered_at + WAIT_S:
                run.standing = Standing.CURRENT
        elif before is not None and not before.difference(transfer.obsolete) <= run.held:
            run.standing = Standing.INCOMPLETE

    def fail(self, transfer: Transfer, reason: str, now: float) -> None:
        """Record that a transfer has failed."""
        self._is_sending = False
        if transfer.partner != self.partner:
            return
        self.trouble = reason
        self._retry_at = now + RETRY_S
        for run in self._runs.values():
            run.forget_partner()
            run.has_news = True


def name_files(parts: Iterable[CheckpointPart]) -> frozenset[str]:
    """Return the names of the files of these parts, without their folder."""
    return frozenset([path.rpartition("/")[2] for part in parts for path in part.files])
