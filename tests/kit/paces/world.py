"""The seeded rows of two sources, the spouts that read them at some pace, and the sink that keeps the results."""

import asyncio
import os
from collections import defaultdict
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from math import ceil
from random import Random

from kit.paces.catalog import TICK_S, TROUBLE_FROM, TROUBLE_UNTIL
from rainband import Bolt, ReliableSpout, Sink, Tuple
from rainband.sources import Reader, Source, SourceSpout

SEED = int(os.environ.get("RAINBAND_PACE_SEED", "1"))
NOON = 1_772_625_600
LATENESS_S = 10
SPAN_S = 206
KEYS = 6
PARTITIONS = ("p0", "p1")
FIELDS = ("k", "n", "s", "t")
OUTAGE = "the server is away"


@dataclass
class Row:
    k: str  # the key
    n: int  # a unique number
    s: float  # seconds since NOON
    t: datetime  # the event time


@cache
def make_logs():
    """Return the pairs (second of arrival, row) of each source and partition.

    No two rows have the same time, and each arrives less than LATENESS_S after it. A key stays in its partition, and
    may take a break. Both sources are quiet for longer than `idle_s` once, and `b` ends before `a`.
    """
    dice = Random(SEED)
    logs = {(source, partition): [] for source in "ab" for partition in PARTITIONS}
    number = 0
    for source, offset_s, every_s, span_s in [("a", 0, 1.25, SPAN_S), ("b", 0.125, 2, SPAN_S - 20)]:
        breaks = [(dice.randrange(70), dice.randrange(25, 40)) for _ in range(KEYS)]
        quarters = 0
        while (second := quarters / 4 + offset_s) < span_s:
            quarters += 1 + int(dice.expovariate(1 / (4 * every_s)))
            key = dice.randrange(KEYS)
            shift_s, break_s = breaks[key]
            has_break = key >= len(PARTITIONS) and (second + shift_s) % 70 < break_s
            if not has_break and not 126 <= second < 168:
                number += 1
                arrival = ceil((second + 2 * dice.random()) / TICK_S) * TICK_S
                row = {"k": f"k{key}", "n": number, "s": second, "t": datetime.fromtimestamp(NOON + second, UTC)}
                logs[source, PARTITIONS[key % len(PARTITIONS)]].append((arrival, row))
    return {place: sorted(log, key=lambda pair: pair[0]) for place, log in logs.items()}


def list_arrivals(source):
    """Return the pairs (second of arrival, row) of all partitions, in the order of arrival."""
    return sorted(
        [pair for partition in PARTITIONS for pair in make_logs()[source, partition]], key=lambda pair: pair[0]
    )


class World:
    """The servers behind the spouts, and the tables behind the sinks. Tasks find it as `World.current`."""

    current = None

    def __init__(self, pace):
        self.pace = pace
        self.cluster = None
        self.results = defaultdict(list)
        self.returned = set()  # the sources that have given a row from TROUBLE_FROM on
        self.final_until = {}  # by feature: the second of its last result before all have
        self.reached_at = {}  # when the job first reached each source after its outage
        last_at = max(pace.schedule(*place, log[-1][0]) for place, log in make_logs().items())
        self.ends_at = last_at + TICK_S
        World.current = self

    def find_fault(self, source, partition=""):
        is_hit = source in self.pace.down or f"{source}.{partition}" in self.pace.down
        return self.pace.fault if is_hit and TROUBLE_FROM <= self.cluster.now < TROUBLE_UNTIL else ""

    def fetch(self, source, partition, position):
        """Return the rows that can be read now. Raises ConnectionError."""
        pace = self.pace
        now = self.cluster.now
        fault = self.find_fault(source, partition)
        if fault == "raises":
            raise ConnectionError(OUTAGE)
        is_back = source in pace.down and now >= TROUBLE_UNTIL
        if fault or (is_back and now < self.reached_at.setdefault(source, now) + pace.refill_s):
            return []
        log = make_logs()[source, partition][position : position + pace.batch_rows]
        rows = [row for arrival, row in log if pace.schedule(source, partition, arrival) <= now]
        if rows and now >= TROUBLE_FROM:
            self.returned.add(source)
        return rows

    def has_ended(self, source, partition, position):
        may_end = source in self.pace.ends_early or self.cluster.now >= self.ends_at
        return may_end and position == len(make_logs()[source, partition])


class Log(Source):
    ends = True

    def __init__(self, name):
        self.name = name

    def partitions(self):
        world = World.current
        return None if self.name == "b" and world.cluster.now < world.pace.b_opens_at else PARTITIONS

    def open(self, partition, position):
        return LogReader(self.name, partition, position or 0)


class LogReader(Reader):
    def __init__(self, source, partition, position):
        self.place = (source, partition)
        self.position = position

    def read(self, limit):
        world = World.current
        rows = world.fetch(*self.place, self.position)[:limit]
        self.position += len(rows)
        self.outage_reason = OUTAGE if world.find_fault(*self.place) == "reports" else ""
        self.has_unread = bool(world.fetch(*self.place, self.position))
        self.ended = world.has_ended(*self.place, self.position)
        return rows

    def lag(self):
        return None if World.current.find_fault(*self.place) else int(self.has_unread)


class LogSpout(SourceSpout):
    """It reads as the built-in sources do, and is also the spout of the SQL connector."""

    def __init__(self, name: str, of=None, event_time=None):
        super().__init__(Log(name), of=of, event_time=event_time)


class PlainSpout(ReliableSpout):
    """A user's spout, which names its partitions, and reads one of them in each call."""

    outputs = FIELDS
    event_time = "t"

    def __init__(self, name):
        self.name = name

    def open(self, context):
        self.context = context
        self.positions = dict.fromkeys(PARTITIONS, 0)

    def position(self):
        return dict(self.positions)

    def seek(self, position):
        self.positions.update(position)

    def next_tuple(self):
        world = World.current
        self.context.report_outage(OUTAGE if world.find_fault(self.name) == "reports" else None)
        for partition in sorted(self.positions, key=self.positions.get):
            if rows := world.fetch(self.name, partition, self.positions[partition]):
                for row in rows:
                    self.positions[partition] += 1
                    self.emit(list(row.values()), message_id=row["n"], partition=partition)
                return
        if all(world.has_ended(self.name, *place) for place in self.positions.items()):
            self.finish()


class AsyncSpout(PlainSpout):
    async def open(self, context):
        await asyncio.sleep(World.current.pace.b_opens_at if self.name == "b" else 0)
        super().open(context)

    async def next_tuple(self):
        world = World.current
        if world.find_fault(self.name) == "hangs":
            await asyncio.sleep(min(45, TROUBLE_UNTIL - world.cluster.now))
            raise TimeoutError(OUTAGE)
        super().next_tuple()


def make_spout(name, pace):
    if pace.spout == "source":
        return LogSpout(name, of=Row, event_time="t")
    return PlainSpout(name) if pace.spout == "plain" else AsyncSpout(name)


def simplify(value):
    """Return a result without what differs only in form. A row becomes its number, and a time its second."""
    if isinstance(value, Row):
        return value.n
    if isinstance(value, datetime):
        return simplify(value.timestamp())
    if isinstance(value, float):
        return round(value - NOON if value > NOON / 2 else value, 3)
    if isinstance(value, Tuple):
        return simplify(value.values)
    if isinstance(value, dict):
        return simplify(list(value.values()))
    return tuple(map(simplify, value)) if isinstance(value, list | tuple) else value


class ResultTimes(Bolt):
    """Notes how far the results of a feature have come before the last source returns from a silence."""

    def __init__(self, feature, waited_s):
        self.feature = feature
        self.waited_s = waited_s

    def execute(self, tup):
        world = World.current
        if len(world.returned) < 2:
            second = tup.time - NOON + self.waited_s
            world.final_until[self.feature] = max(second, world.final_until.get(self.feature, 0))


class Results(Sink):
    """Keeps pairs (feature, text). With a `name`, as in SQL, it keeps the rows of that feature instead."""

    def __init__(self, name: str = ""):
        self.name = name

    def write(self, tups, batch):
        for tup in tups:
            feature, text = (self.name, repr(simplify(tup))) if self.name else tup.values
            World.current.results[feature].append(text)
