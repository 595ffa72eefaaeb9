"""Runs a job with one task for each step and with several, on the virtual clock, and compares the results.

A truck's rows are in order within one partition of the source, and no job depends on the order across trucks. So one
result is right, whatever the number of tasks. The order of a plain sink's rows is not compared.
"""

import os
from dataclasses import dataclass
from random import Random

from kit.refusals import refusals_of
from rainband import LocalCluster, Refused, Sink, State, StatefulBolt
from rainband.nimbus.autoscaling.sizing import task_limits
from rainband.sources import Reader, Source, SourceSpout
from rainband.topology.plan import Plan

LONG = bool(os.environ.get("RAINBAND_LONG"))
FIELDS = ["truck", "site", "seq", "at", "v"]
TRUCKS = 12
SITES = 5
PARTITIONS = 3
PATIENT_S = 10_000  # as a lateness, it makes no row late
TWO_WORKERS = {"topology.workers": 2}
WRITTEN = {}
READABLE = {"rows": None}  # of each partition, or None for all


def make_rows(seed, count=120, trucks=TRUCKS):
    dice = Random(seed)
    return [
        {"truck": dice.randrange(trucks), "site": dice.randrange(SITES), "seq": n, "at": n, "v": dice.randrange(1000)}
        for n in range(count)
    ]


class LogReader(Reader):
    def __init__(self, rows, position):
        self.rows = rows
        self.position = position or 0

    def read(self, limit):
        rows = self.rows[: READABLE["rows"]][self.position : self.position + min(limit, 16)]
        self.position += len(rows)
        self.ended = self.position == len(self.rows)
        return rows


class Log(Source):
    """Like a topic whose producer chooses the partition by the truck."""

    ends = True

    def __init__(self, rows):
        self.rows = rows

    def partitions(self):
        return [str(number) for number in range(PARTITIONS)]

    def task_of(self, partition, tasks):
        return int(partition) % tasks

    def open(self, partition, position):
        return LogReader([row for row in self.rows if row["truck"] % PARTITIONS == int(partition)], position)


def log_of(rows):
    return SourceSpout(Log(rows), outputs=FIELDS, event_time="at")


class Table(Sink):
    """With a key, the last row of each key wins."""

    def __init__(self, *key):
        self.key = key

    def write(self, tups, batch):
        for number, tup in enumerate(tups):
            row = dict(tup)
            WRITTEN[tuple(row[name] for name in self.key) if self.key else (batch, number)] = row


def mix(*numbers):
    """Return a number that depends on the order of the numbers."""
    total = 7
    for number in numbers:
        total = (total * 31 + int(number)) % 1_000_003
    return total


class History(StatefulBolt):
    seen = State(0)

    def execute(self, tup):
        self.seen = mix(self.seen, tup["v"])


@dataclass
class Outcome:
    result: object
    problems: list


def order_problems(topology):
    """Return what a submit says about the order of rows."""
    texts = [*refusals_of(topology), *topology.warnings]
    return [text for text in texts if "overtake each other" in text or "out of order" in text]


def list_bolts(plan):
    return [name for name, bolt in plan.components.items() if bolt.kind == "bolt" and bolt.sink_key is None]


def choose_as_autoscaler(plan, tasks):
    """Return a rebalance that gives `tasks` to each bolt for which the autoscaler would allow that."""
    bolts = [plan.components[name] for name in list_bolts(plan)]
    return {bolt.id: tasks for bolt in bolts if bolt.tasks < tasks <= task_limits(plan, bolt)[1]}


def plan_of(running):
    return Plan.decode(running.summary().plan)


def rebalance(running, executors):
    """Return the reason for which the rebalance is refused, as a list, which is empty if it is done."""
    try:
        running.rebalance(parallelism=executors)
    except Refused as refusal:
        if "overtake each other" not in str(refusal):
            raise
        return [str(refusal)]
    return []


def make_cluster(seed):
    return LocalCluster(virtual_clock=True, seed=seed, burst=4, check_values=False, raise_errors=True)


def run(topology, seed, executors=None):
    """Run a job that reads a `Log`. With `executors`, rebalance it after its first rows."""
    WRITTEN.clear()
    READABLE["rows"] = 0  # the other sources come first, because no order holds across sources
    if refusals := refusals_of(topology):
        return Outcome(None, refusals)
    problems = order_problems(topology)
    with make_cluster(seed) as cluster:
        running = cluster.submit(topology)
        cluster.advance(0.3)
        if executors:
            READABLE["rows"] = 4
            cluster.advance(1)
            problems += rebalance(running, executors)
        READABLE["rows"] = None
        cluster.advance(1.5)  # cheaper than polling
        running.wait_drained(900)
        result = sorted(repr(sorted(row.items())) for row in WRITTEN.values())
        if "history" in topology.components:
            result += sorted(map(repr, running.scan("history")))
    return Outcome(result, problems)
