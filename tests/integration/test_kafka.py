"""KafkaSpout and KafkaSink against a real broker."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from typing import Any, ClassVar

import kafka_to_postgres
import pytest
from confluent_kafka import Consumer, Producer, admin
from servers.kafka import KafkaBroker
from servers.postgres import Postgres

from rainband import LocalCluster, State, StatefulBolt, Topology, TopologyBuilder, Tuple
from rainband.sinks import KafkaSink
from rainband.sources import KafkaSpout
from rainband.topology.tuples import Source

ROWS, KEYS = 3000, 10
topics: Any = admin


class Sum(StatefulBolt):
    """The running total of each key."""

    outputs = ("key", "n", "total")
    total = State(0)

    def execute(self, tup: Tuple) -> None:
        self.total += tup["n"]
        self.emit([*self.key, tup["n"], self.total])


def produce(broker: KafkaBroker, topic: str, rows: Iterable[tuple[int, Any]]) -> None:
    """Send pairs of partition and value."""
    producer = Producer({"bootstrap.servers": broker.servers})
    for partition, value in rows:
        at = value.get("at", 0) if isinstance(value, dict) else 0  # 0: now
        text = value if isinstance(value, str) else json.dumps(value)
        producer.produce(topic, text, partition=partition, timestamp=1000 * at)
    assert producer.flush(30) == 0


def consume(broker: KafkaBroker, topic: str, enough: Callable[[list[Any]], bool]) -> list[Any]:
    """What readers of committed messages see, from the beginning, once that is enough."""
    consumer = Consumer({"bootstrap.servers": broker.servers, "group.id": "test", "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    rows: list[Any] = []
    for _ in range(300):
        rows += [json.loads(message.value() or b"") for message in consumer.consume(500, 0.2) if not message.error()]
        if enough(rows):
            break
    consumer.close()
    return rows


def summed(broker: KafkaBroker, source: str, target: str) -> Topology:
    builder = TopologyBuilder("summed", config={"topology.checkpoint.interval.secs": 0.2})
    builder.set_spout("numbers", KafkaSpout(source, servers=broker.servers, outputs=["key", "n"]), parallelism=2)
    builder.set_bolt("sum", Sum(), parallelism=2).fields_grouping("numbers", ["key"])
    sink = KafkaSink(target, servers=broker.servers, key=["key"])
    builder.set_bolt("sink", sink, parallelism=2).fields_grouping("sum", ["key"])
    return builder.create_topology()


def test_from_topic_to_topic_each_row_counts_once(broker: KafkaBroker) -> None:
    broker.create_topic("numbers", 3)
    broker.create_topic("totals", 2)
    rows = [(n % 3, {"key": f"k{n % KEYS}", "n": n}) for n in range(ROWS)]
    produce(broker, "numbers", [*rows, (1, "{garbage"), (1, {"key": "k0"})])
    with LocalCluster() as cluster:
        running = cluster.submit(summed(broker, "numbers", "totals"))
        found = consume(broker, "totals", lambda seen: len(seen) >= ROWS)
        running.wait_until(lambda now: (now.dead_letters, now.lag) == (2, 0), 60)
    assert sorted(row["n"] for row in found) == list(range(ROWS))
    totals = {key: max(row["total"] for row in found if row["key"] == key) for key in {row["key"] for row in found}}
    assert totals == {f"k{key}": sum(range(key, ROWS, KEYS)) for key in range(KEYS)}


def test_it_begins_where_it_is_told_and_follows_new_partitions(broker: KafkaBroker) -> None:
    broker.create_topic("grows", 1)
    produce(broker, "grows", [(0, {"n": n, "at": n}) for n in range(1, 10)])
    spout = KafkaSpout("grows", servers=broker.servers, outputs=["n"], start=datetime.fromtimestamp(5, UTC))
    spout.follow_s = 0.2
    builder = TopologyBuilder("grows")
    builder.set_spout("rows", spout)
    with LocalCluster(record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_until(lambda _: len(running.emitted("rows")) >= 5, 60)
        client = topics.AdminClient({"bootstrap.servers": broker.servers})
        client.create_partitions([topics.NewPartitions("grows", 2)])["grows"].result()
        while len(client.list_topics("grows", 30).topics["grows"].partitions) < 2:
            pass
        produce(broker, "grows", [(1, {"n": 10})])
        running.wait_until(lambda _: len(running.emitted("rows")) >= 6, 60)
        assert running.emitted("rows") == [(n,) for n in range(5, 11)]


class Watched(KafkaSpout):
    """Notes when it is paused."""

    follow_s = 0.1
    pauses: ClassVar[list[str]] = []

    def deactivate(self) -> None:
        self.pauses.append(self.topic)


def test_a_partition_that_is_found_again_and_again_during_a_pause_is_read_once(broker: KafkaBroker) -> None:
    broker.create_topic("paused", 1)
    produce(broker, "paused", [(0, {"n": 1})])
    builder = TopologyBuilder("paused")
    builder.set_spout("rows", Watched("paused", servers=broker.servers, outputs=["n"]))
    with LocalCluster(record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_until(lambda _: running.emitted("rows") == [(1,)], 60)
        running.deactivate()
        running.wait_until(lambda _: bool(Watched.pauses), 60)
        client = topics.AdminClient({"bootstrap.servers": broker.servers})
        client.create_partitions([topics.NewPartitions("paused", 2)])["paused"].result()
        running.wait_until(lambda _: len(client.list_topics("paused", 30).topics["paused"].partitions) == 2, 60)
        produce(broker, "paused", [(1, {"n": 2})])
        running.wait_until(lambda now: now.lag == 1, 60)
        running.activate()
        now = running.wait_until(lambda _: len(running.emitted("rows")) >= 2, 60)
        assert (running.emitted("rows"), now.errors) == ([(1,), (2,)], 0)


def test_the_example_counts_each_order_once_although_workers_die(broker: KafkaBroker, postgres: Postgres) -> None:
    broker.create_topic(kafka_to_postgres.TOPIC, kafka_to_postgres.PARTITIONS)
    truth, found = kafka_to_postgres.run(broker.servers, postgres.url, count=20_000, kills=2)
    assert found == truth


class Given:
    """What a sink asks its context for."""

    def secret(self, name: str) -> str:
        raise AssertionError(name)


def test_a_batch_that_was_written_is_not_written_again(broker: KafkaBroker) -> None:
    broker.create_topic("batches", 1)

    def sink() -> KafkaSink:
        made = KafkaSink("batches", servers=broker.servers)
        made.prepare(Given())  # type: ignore[arg-type]
        return made

    def row(n: int) -> Tuple:
        return Tuple((n,), Source("numbers", "default", 0, ("n",)))

    first, second = sink(), sink()
    first.write([row(1)], "shop-sink-4-7")
    second.write([row(1)], "shop-sink-4-7")
    second.write([row(2)], "shop-sink-4-8")
    with pytest.raises(Exception, match="fenced"):
        first.write([row(2)], "shop-sink-4-8")
    first.write([row(2)], "shop-sink-4-8")
    first.write([row(3)], "shop-sink-4-10")
    assert consume(broker, "batches", lambda seen: len(seen) >= 3) == [{"n": 1}, {"n": 2}, {"n": 3}]
