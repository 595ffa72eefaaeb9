"""Shares event time between workers. Each reports how far its spouts and waiting bolts have come.

A worker sends its clocks when they have changed, at most every few milliseconds. These messages may arrive in any
order, and those to a peer that died may be lost, because a clock means that everything up to that time *has been
executed*.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

import msgspec

from rainband.errors import WireError
from rainband.state.clocks import BEGINNING, END, BoltClock, Reading, SourceReadings, combine
from rainband.topology.plan import Plan

SEND_S: Final = 0.002
RESTORED: Final = ""  # the tuples restored from a checkpoint: all clocks wait until they have been executed

Message = tuple[list[tuple[int, float, bool, float, float]], dict[str, float]]
"""Readings after the numbers of their sources, and how far bolts want their clocks to go."""
encode: Final = msgspec.msgpack.Encoder().encode
decode: Final = msgspec.msgpack.Decoder(Message).decode


class EventTime:
    """The clocks of one topology, as known to one worker. `here` is the address of this worker.

    `rivals` has, for each spout with event times, all spouts that feed a waiting bolt together with it, and itself.
    """

    def __init__(self, plan: Plan, here: str, send_s: float = SEND_S) -> None:
        self.here = here
        self.names = [*plan.time_sources, RESTORED]
        self.sources: dict[str, SourceReadings] = {name: SourceReadings() for name in self.names}
        self.bolts: dict[str, BoltClock] = {}
        self.rivals: dict[str, set[str]] = {}
        for name, component in sorted(plan.components.items(), key=lambda item: -item[1].level):
            if component.stateful:
                above = [source for source in plan.time_sources if name in plan.downstream(source) and source != name]
                spouts = [source for source in above if plan.components[source].kind == "spout"]
                bolts = [source for source in above if plan.components[source].kind != "spout"]
                self.bolts[name] = BoltClock(spouts, [*bolts, RESTORED], component.lateness_s)
                for spout in spouts:
                    if component.waits and plan.components[spout].dated:
                        self.rivals.setdefault(spout, set()).update(spouts)
        for bolt in self.bolts.values():
            bolt.above = {name: self.bolts[name] for name in bolt.bolts if name != RESTORED}
            for upper in bolt.above.values():
                upper.below.append(bolt)
        self.is_outdated = True
        self.unsent_wants: dict[str, float] = {}
        self.sent: dict[str, Reading] = {}
        self.send_s = send_s
        self.send_at = 0.0

    def place(self, workers_of: Callable[[str], frozenset[str]], workers: Iterable[str]) -> None:
        """Adapt to tasks that have moved. Send all clocks again, because new workers need them too."""
        for name, source in self.sources.items():
            source.expect(workers if name == RESTORED else workers_of(name))
        self.is_outdated = True
        self.sent.clear()
        self.unsent_wants = {name: bolt.wanted for name, bolt in self.bolts.items() if bolt.wanted != BEGINNING}

    def hear(self, worker: str, payload: bytes) -> None:
        """Process a report of another worker."""
        try:
            readings, wants = decode(payload)
            for name, wanted in wants.items():
                self.bolts[name].wanted = max(self.bolts[name].wanted, wanted)
                self.is_outdated = True
            for number, clock, is_idle, last, silent_at in readings:
                if self.sources[self.names[number]].hear(worker, Reading(clock, is_idle, last, silent_at)):
                    self.is_outdated = True
        except (msgspec.DecodeError, ValueError, LookupError) as error:
            raise WireError(f"bad clocks: {error}") from None

    def say(self, readings: Mapping[str, list[Reading]], now: float) -> bytes:
        """Store the clocks of the tasks here. Returns a message for the other workers, or b'' if nothing has changed.
        """
        for name, found in readings.items():
            if self.sources[name].hear(self.here, combine(found)):
                self.is_outdated = True
                if self.has_woken(name):
                    self.send_at = now  # before its rows, whose windows must not be closed by the provisional clock
        if now < self.send_at:
            return b""
        news = [
            (self.names.index(name), *self.sources[name].heard[self.here])
            for name in readings
            if self.sent.get(name) != self.sources[name].heard.get(self.here, Reading(BEGINNING))
        ]
        if not news and not self.unsent_wants:
            return b""
        self.sent.update({name: self.sources[name].heard[self.here] for name in readings})
        self.send_at = now + self.send_s
        wants, self.unsent_wants = self.unsent_wants, {}
        return encode((news, wants))

    def has_woken(self, source: str) -> bool:
        """Whether a task here has rows again, while the other workers still take it for silent."""
        sent, reading = self.sent.get(source), self.sources[source].heard[self.here]
        return sent is not None and (reading.clock < sent.clock or sent.is_idle > reading.is_idle)

    def want(self, component: str, clock: float) -> None:
        """A task here has work to do when its clock follows the provisional one this far."""
        self.bolts[component].wanted = self.unsent_wants[component] = clock
        self.is_outdated = True

    def advance(self, now: float) -> None:
        """Update the clocks of all bolts. In most passes of a worker nothing has changed."""
        if self.is_outdated or any(bolt.moves_by_itself for bolt in self.bolts.values()):
            self.is_outdated = False
            for bolt in self.bolts.values():
                bolt.advance(self.sources, now)

    def slowest_rival(self, spout: str, own: Reading, readings: Mapping[str, list[Reading]]) -> float:
        """The lowest clock of the other tasks that feed its bolts and are not silent. `readings` are those here."""
        others: list[Reading] = []
        for name in self.rivals[spout]:
            source = self.sources[name]
            others += [source.heard.get(worker, Reading(BEGINNING)) for worker in source.workers if worker != self.here]
            others += [reading for reading in readings.get(name, ()) if reading is not own]
        return min([reading.clock for reading in others if not reading.is_idle], default=END)


__all__ = ["BEGINNING", "END", "EventTime", "Reading"]
