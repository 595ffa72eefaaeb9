"""Three failed logins, a success and a payment within ten minutes: as a pattern, and as a bolt written by hand."""

from __future__ import annotations

import random

from rainband import State, StatefulBolt, Topology, TopologyBuilder, Tuple
from rainband.patterns import Match, Pattern, PatternBolt
from rainband.sources import IterableSpout

USERS = 5000
KINDS = {"view": 60, "failure": 15, "login": 15, "payment": 10}
WITHIN_S, LATENESS_S = 600, 5
STOLEN = (
    Pattern("failures", lambda event: event["kind"] == "failure", times=3)
    .then("login", lambda event: event["kind"] == "login")
    .then("payment", lambda event: event["kind"] == "payment")
)


class AsPattern(PatternBolt):
    outputs = ("start", "end")
    pattern, within_s, lateness_s = STOLEN, WITHIN_S, LATENESS_S

    def match(self, match: Match[str, Tuple]) -> None:
        self.emit([match.start, match.end])


class ByHand(StatefulBolt):
    """Keeps only the times of recent failures, and the starts of the attempts that have had their login."""

    outputs = ("start", "end")
    in_order, lateness_s = True, LATENESS_S
    failures = State[tuple[float, ...]](())
    logged_in = State[tuple[float, ...]](())

    def execute(self, event: Tuple) -> None:
        kind, at = event["kind"], event.time
        if kind == "failure":
            self.failures = (*[start for start in self.failures if at <= start + WITHIN_S], at)
            self.set_timer(at + WITHIN_S)
        elif kind == "login" and len(self.failures) >= 3:
            self.logged_in += self.failures[:-2]
            self.failures = self.failures[-2:]
        elif kind == "payment" and (starts := [start for start in self.logged_in if at <= start + WITHIN_S]):
            self.emit([starts[0], at])
            self.failures = self.logged_in = ()

    def on_timer(self, at: float, name: str) -> None:
        self.failures = self.logged_in = ()


class Total(StatefulBolt):
    matches = State(0)
    checksum = State(0)

    def execute(self, match: Tuple) -> None:
        self.matches += 1
        self.checksum += round(match["start"] * 100) * round(match["end"] * 100)


def topology(form: str, rows: str) -> Topology:
    """A hundred events in each second, up to four seconds out of order. A user has twelve in ten minutes."""
    dice = random.Random(1)
    kinds = dice.choices(list(KINDS), list(KINDS.values()), k=int(rows))
    events = [(f"user{dice.randrange(USERS)}", kind, (n + dice.randrange(400)) / 100) for n, kind in enumerate(kinds)]
    builder = TopologyBuilder(f"logins-{form}")
    builder.set_spout("events", IterableSpout(events, outputs=["user", "kind", "at"], event_time="at"))
    builder.set_bolt("matches", AsPattern() if form == "pattern" else ByHand()).fields_grouping("events", ["user"])
    builder.set_bolt("total", Total()).global_grouping("matches")
    return builder.create_topology()
