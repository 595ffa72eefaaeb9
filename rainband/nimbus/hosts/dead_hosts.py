"""Finds dead hosts before their lease expires: their heartbeats have stopped, and all their worker ports refuse. Pure.

    0 s      the last heartbeat of supervisor b
    1.25 s   the next one is overdue, so Nimbus starts to connect to the ports of b's workers. All refuse
    3.25 s   they have refused every time, while other supervisors were heard: b is dead

Only a refusal proves that no process is there, because the kernel accepts connections for a busy or frozen worker.
Timeouts, resets and all other errors are silence, for which the lease applies.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf

from rainband.nimbus.topologies import KnownTopologies

OVERDUE_BEATS = 1.25
WITNESS_BEATS = 2.0
REFUSED_S = 2.0
CHECK_S = 0.25
RECHECK_S = 1.0  # after a port did not refuse. Each connection takes a place in the backlog of a frozen worker
CHECKS_MAX = 64  # in flight


@dataclass(frozen=True, slots=True)
class PortCheck:
    """Asks the shell whether all these ports refuse connections."""

    supervisor: str
    host: str
    ports: tuple[int, ...]
    began_at: float


@dataclass(slots=True)
class Suspect:
    """A supervisor whose heartbeat has been overdue `since` this time."""

    since: float
    check_at: float
    refused_at: float = inf  # the first of an unbroken series of refusals


class DeadHosts:
    """The shell runs the checks that are `due`, and reports each as `finished`."""

    def __init__(self, topologies: KnownTopologies) -> None:
        self._topologies = topologies
        self._registry = topologies.registry
        self._suspects: dict[str, Suspect] = {}
        self._in_flight: set[str] = set()
        self.deadline = inf  # for the next call of `due`

    def hear(self, supervisor: str) -> None:
        self._suspects.pop(supervisor, None)

    def due(self, now: float) -> list[PortCheck]:
        """The checks to begin now."""
        if not self._has_witness(now):
            self._suspects, self.deadline = {}, inf
            return []
        liveness = self._registry.liveness
        overdue_s = OVERDUE_BEATS * self._registry.beat_s
        silent = sorted({*liveness.silent_since(now - overdue_s), *self._registry.spared})
        self._suspects = {
            name: self._suspects.get(name) or Suspect(now, now) for name in silent if self._topologies.on(name)
        }
        self.deadline = now + CHECK_S if silent else liveness.oldest() + overdue_s
        checks = []
        for name, suspect in sorted(self._suspects.items(), key=lambda item: item[1].check_at):
            if now >= suspect.check_at and name not in self._in_flight and len(self._in_flight) < CHECKS_MAX:
                self._in_flight.add(name)
                checks.append(self._check_of(name, now))
        return checks

    def finished(self, check: PortCheck, all_refused: bool, now: float) -> bool:
        """Record the result of a check. Returns whether its host is dead."""
        self._in_flight.discard(check.supervisor)
        suspect = self._suspects.get(check.supervisor)
        if suspect is None or check.began_at < suspect.since:
            return False
        suspect.check_at = check.began_at + (CHECK_S if all_refused else RECHECK_S)
        suspect.refused_at = min(suspect.refused_at, now) if all_refused else inf
        return check.began_at >= suspect.refused_at + REFUSED_S and self._has_witness(now)

    def _has_witness(self, now: float) -> bool:
        """Whether some supervisor is heard. Otherwise a firewall in front of this Nimbus may be what refuses."""
        registry = self._registry
        return registry.has_heard and now < registry.heard_at + WITNESS_BEATS * registry.beat_s

    def _check_of(self, name: str, now: float) -> PortCheck:
        entries = [known.entry for known in self._topologies.on(name)]
        slots = sorted([slot for entry in entries for slot in entry.slots_by_supervisor[name]])
        hosts, _ = self._registry.addresses(slots, entries[0].assignment)
        return PortCheck(name, hosts[name], tuple([slot.port for slot in slots]), now)
