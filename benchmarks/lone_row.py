"""Instructions for a row that arrives alone. valgrind counts them, so a busy machine gives the same figures.

The engine of `rainband local` reads 100 rows a second of virtual time. Kafka's client is replaced by a list, and the
sink discards its rows, so only the work of rainband and DuckDB is counted.
"""

from __future__ import annotations

import ctypes
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from random import Random
from statistics import median
from threading import get_ident
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest.mock import MagicMock, Mock, patch

from confluent_kafka import KafkaError, Message

from benchmarks.results import Result, WrongCount
from rainband import Topology, Tuple
from rainband.connectors.kafka.source import offsets as watching
from rainband.connectors.kafka.source import source
from rainband.core.clock import VirtualClock
from rainband.local.engine import Engine, RunOptions
from rainband.sinks import KafkaSink
from rainband.sources import KafkaSpout
from rainband.streams import StreamBuilder
from rainband.topology.secrets import Secrets

ROWS, WARM_UP_ROWS = 200, 300
GAP_S, PASS_S = 0.01, 0.0001
SERVERS = "127.0.0.1:1"
COUNTER = """#include <valgrind/callgrind.h>
void start(void) { CALLGRIND_START_INSTRUMENTATION; }
void stop(void) { CALLGRIND_DUMP_STATS; CALLGRIND_STOP_INSTRUMENTATION; }
"""
SCRIPT = f"""
    CREATE TABLE orders (customer TEXT, cents BIGINT) WITH (connector = 'kafka', servers = '{SERVERS}', topic = 'in');
    CREATE TABLE totals (customer TEXT PRIMARY KEY, cents BIGINT)
    WITH (connector = 'kafka', servers = '{SERVERS}', topic = 'out');
    INSERT INTO totals SELECT customer, sum(cents) FROM orders GROUP BY customer"""


class Case(NamedTuple):
    delivery: str
    partitions: int = 4
    idle_steps: int = 0
    is_sql: bool = False


CASES = {
    "at-least-once": Case("at-least-once"),
    "at-least-once-partitions": Case("at-least-once", partitions=64),
    "at-least-once-steps": Case("at-least-once", idle_steps=20),
    "exactly-once": Case("exactly-once"),
    "exactly-once-partitions": Case("exactly-once", partitions=64),
    "exactly-once-steps": Case("exactly-once", idle_steps=20),
    "sql": Case("exactly-once", is_sql=True),
    "sql-partitions": Case("exactly-once", partitions=64, is_sql=True),
}


def topology_of(case: Case) -> Topology:
    if case.is_sql:
        from rainband.sql import Query  # streams should not pay for loading DuckDB

        topology = Query(SCRIPT).topology("totals")
    else:
        builder = StreamBuilder("totals")
        orders = builder.source(KafkaSpout("in", servers=SERVERS, outputs=["customer", "cents"]))
        sink = KafkaSink("out", servers=SERVERS, key=["customer"])
        orders.key_by("customer").sum("cents").to("totals", sink, fields=["customer", "cents"])
        if case.idle_steps:
            refunds: Any = orders.filter(lambda order: order["cents"] < 0)
            for number in range(case.idle_steps):
                refunds = refunds.key_by(str).count(name=f"idle{number}")
        topology = builder.create_topology()
    return topology.with_config({"topology.sink.delivery": case.delivery})


class Topic:
    """Takes the place of the `Waiter` of a Kafka source. As in Kafka, the next fetch reports a partition's end."""

    def __init__(self, partitions: int) -> None:
        self.ends = [0] * partitions
        self.messages = [self.end_of(number) for number in range(partitions)]
        self.is_waiting = False
        self.random = Random(0)
        self.last = 0

    def __call__(self, consumer: object, wake: Callable[[], None]) -> Topic:
        self.wake = wake
        return self

    def end_of(self, partition: int) -> Message:
        error = KafkaError(KafkaError._PARTITION_EOF)
        return Message(topic="in", partition=partition, offset=self.ends[partition], error=error)

    def append(self, number: int) -> None:
        partition, value = self.random.randrange(len(self.ends)), b'{"customer":"c%d","cents":1}' % number
        stamp = (1, 10 * number)
        message = Message(topic="in", partition=partition, offset=self.ends[partition], value=value, timestamp=stamp)
        self.ends[partition] += 1
        self.messages += [message] if partition == self.last else [message, self.end_of(self.last)]
        self.last = partition
        if self.is_waiting:
            self.begin()

    def begin(self) -> None:
        self.is_waiting = not self.messages
        if self.messages:
            self.wake()

    def call_soon(self, function: Callable[[], None]) -> None:
        """Do nothing: the source only asks for messages behind open transactions, and this topic has none."""

    def take(self, limit: int) -> list[Message]:
        taken, self.messages = self.messages[:limit], self.messages[limit:]
        return taken

    def stop(self, *partition: object) -> None:
        self.is_waiting = False

    forget = close = stop


class Job:
    """Makes the passes that the thread of a LocalCluster would make."""

    def __init__(self, case: Case, topic: Topic) -> None:
        self.topic = topic
        self.clock = VirtualClock(1.0)
        options = RunOptions(virtual=False, raise_errors=False, check_values="sample", record=False)
        self.engine = Engine(self.clock, 0, options, 1, 1, {}, Secrets({}))
        self.engine.loop.thread = get_ident()
        self.engine.submit(topology_of(case))
        self.due_at = self.engine.step(self.clock.now())
        (self.worker,) = self.engine.running_workers()

    def feed(self, numbers: range) -> None:
        for number in numbers:
            self.topic.append(number)
            self.run(GAP_S)

    def run(self, seconds: float) -> None:
        clock, hub, calls = self.clock, self.engine.hub, self.worker.offloop
        until = clock.time + seconds
        while hub._is_woken or self.due_at <= until:
            clock.time = max(clock.time + PASS_S, 0.0 if hub._is_woken else self.due_at)
            hub._is_woken = False
            self.due_at = self.engine.step(clock.time)
            self.engine.descriptors()
            while calls.calls_in_flight.calls > len(calls.results.calls):  # a write takes no virtual time
                time.sleep(0.002)
        clock.time = max(clock.time, until)


def run(case: Case, start: Callable[[], object], stop: Callable[[], object]) -> None:
    """ROWS rows arrive between `start` and `stop`. Raises WrongCount."""
    topic = Topic(case.partitions)
    written: list[Tuple] = []
    extents = {f"in-{number}": watching.Extent(0, 0, "") for number in range(case.partitions)}
    watcher = SimpleNamespace(ident=1, errors=[], extents=extents, looks=1, problem="", cluster="", starts={})
    watcher.stopped = watcher.join = Mock()
    watcher.is_read_by_others = False
    vars(watcher).update(stops=None, renewals=0, has_failed=False, settings={"bootstrap.servers": "broker"})

    def write(sink: KafkaSink, tups: Sequence[Tuple], batch: str) -> None:
        written.extend(tups)

    with (
        patch("confluent_kafka.Consumer", return_value=MagicMock(close=lambda: None)),
        patch.multiple(source, Waiter=topic, Watcher=Mock(return_value=watcher)),
        patch.multiple(KafkaSink, write=write, prepare=lambda sink, context: None, cleanup=lambda sink: None),
        patch.object(KafkaSink, "has_cheap_commits", return_value=True),
    ):
        job = Job(case, topic)
        job.feed(range(WARM_UP_ROWS))
        start()
        job.feed(range(WARM_UP_ROWS, WARM_UP_ROWS + ROWS))
        stop()
        job.run(3.0)
        job.engine.finish()
    if len(written) != WARM_UP_ROWS + ROWS:
        raise WrongCount(f"{len(written)} of {WARM_UP_ROWS + ROWS} totals were written")


def instructions(name: str, counter: Path) -> int:
    counts = counter.with_name(name)
    valgrind = ["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", f"--callgrind-out-file={counts}"]
    environment = os.environ | {"PYTHONHASHSEED": "0", "PYTHONPATH": os.pathsep.join(sys.path)}
    subprocess.run([*valgrind, sys.executable, "-P", __file__, name, str(counter)], env=environment, check=True)
    (total,) = re.findall(r"^totals: (\d+)", Path(f"{counts}.1").read_text(), re.MULTILINE)
    return int(total) // ROWS


def compare(rounds: int, only: str = "") -> Result:
    """`only` names some of the CASES, with commas. One round is enough."""
    names = only.split(",") if only else list(CASES)
    if unknown := sorted(set(names) - CASES.keys()):
        raise SystemExit(f"error: there is no case {unknown[0]}. Choose from {', '.join(CASES)}")
    if not (shutil.which("valgrind") and shutil.which("cc")):
        raise SystemExit("error: this benchmark needs valgrind and a C compiler. Install both")
    with tempfile.TemporaryDirectory(prefix="rainband-bench-") as directory:
        counter = Path(directory, "counter.so")
        subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", counter], input=COUNTER, text=True, check=True)
        return {name: median(instructions(name, counter) for _ in range(rounds)) for name in names}


if __name__ == "__main__":
    library = ctypes.CDLL(sys.argv[2])
    run(CASES[sys.argv[1]], library.start, library.stop)
