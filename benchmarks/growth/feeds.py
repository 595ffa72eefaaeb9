"""How the rows reach a job: as a backlog, from Kafka, or as a trickle after a backlog."""

from __future__ import annotations

import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import msgspec
from confluent_kafka import Producer
from servers.kafka import KafkaBroker

from rainband import Spout
from rainband.sources import Deletions, IterableSpout, KafkaSpout, PushSource
from rainband.streams import KeyedStream, Stream, StreamBuilder

MIDNIGHT = 1_700_006_400
BATCH_ROWS = 250  # so that SQL sees many batches
TRICKLE_ROWS, TRICKLE_PER_S = 200, 100
REST_S = 1.25  # longer than the interval of checkpoints, so that the backlog is saved


@dataclass(frozen=True)
class Row:
    id: int
    number: int
    moment: datetime
    op: str


class Changes(IterableSpout[Row]):
    def as_table(self, is_only_reader: bool) -> tuple[Changes, Deletions]:
        return self, Deletions(op_field="op")


class Backlog:
    """Gives a job its sources, whose rows are all there from the start. `size` is N or 10 N."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.builder = StreamBuilder("growth", {"topology.batch.size": BATCH_ROWS})

    def stream(
        self,
        count: int | None = None,
        *,
        keys: int | None = None,
        second: Callable[[int], float] = float,
        is_timed: bool = True,
        op: str = "insert",
    ) -> Stream[Row]:
        """Add a source of `count` rows. By default, each has a key of its own, and is a second after the last."""
        rows = [
            Row(number % (keys or self.size), number, datetime.fromtimestamp(MIDNIGHT + second(number), UTC), op)
            for number in range(count or self.size)
        ]
        name = self.builder.unused_name("rows")
        self.builder.set_spout(name, self.make_spout(rows, "moment" if is_timed else None))
        return self.builder.stream(name, of=Row)

    def keyed(self, count: int | None = None, **options: Any) -> KeyedStream[Any, Row]:
        return self.stream(count, **options).key_by("id")

    def make_spout(self, rows: list[Row], event_time: str | None) -> Spout:
        kind = IterableSpout if rows[0].op == "insert" else Changes
        return kind(lambda: rows, of=Row, event_time=event_time, repeatable=True)

    def measure(self, run_to_end: Callable[[], None]) -> float:
        """Return the CPU seconds per row of the job, which has just been submitted."""
        began_s = time.process_time()
        run_to_end()
        return (time.process_time() - began_s) / self.size


class KafkaBacklog(Backlog):
    """Each source is a topic with four partitions."""

    broker: KafkaBroker
    topics: list[str]

    @classmethod
    def create_topics(cls) -> None:
        """Create those of the next job. Only the process that has started the broker can do so."""
        cls.topics = [uuid.uuid4().hex for _ in range(2)]
        for topic in cls.topics:
            cls.broker.create_topic(topic, 4)

    def make_spout(self, rows: list[Row], event_time: str | None) -> Spout:
        topic, servers = self.topics.pop(), self.broker.servers
        producer = Producer({"bootstrap.servers": servers, "queue.buffering.max.messages": 0, "log_level": 0})
        for row in rows:
            producer.produce(topic, msgspec.json.encode(row), key=str(row.id))
        producer.flush()
        return KafkaSpout(topic, servers=servers, of=Row, event_time=event_time, end=time.time() + 0.01)


class Trickle(Backlog):
    """The last rows of each source arrive slowly, once the job has taken all others. Only these are measured."""

    def __init__(self, size: int) -> None:
        super().__init__(size)
        self.sources: list[tuple[PushSource[Row], list[Row]]] = []

    def make_spout(self, rows: list[Row], event_time: str | None) -> Spout:
        source = PushSource(of=Row, event_time=event_time, size=len(rows))
        self.sources.append((source, rows))
        return source

    def measure(self, run_to_end: Callable[[], None]) -> float:
        for source, rows in self.sources:
            for row in rows[:-TRICKLE_ROWS]:
                source.put(row)
        wait_for_rest()
        began_s = time.process_time()
        for index in range(-TRICKLE_ROWS, 0):
            for source, rows in self.sources:
                source.put(rows[index])
            time.sleep(1 / TRICKLE_PER_S)
        spent_s = time.process_time() - began_s
        for source, _ in self.sources:
            source.end()
        run_to_end()
        return spent_s / TRICKLE_ROWS


def wait_for_rest() -> None:
    """Wait until this process uses under a tenth of a core."""
    before_s = -REST_S
    while time.process_time() - before_s > REST_S / 10:
        before_s = time.process_time()
        time.sleep(REST_S)
