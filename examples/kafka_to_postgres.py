"""Orders from Kafka, added up by item and minute, into PostgreSQL. Each order counts once, whatever dies.

    python examples/kafka_to_postgres.py

starts a broker, a database and the topology, kills workers, and compares the table with what was sent. It needs Java,
Maven, PostgreSQL, and `pip install '.[kafka,postgres]'`. With servers of your own:

    rainband submit examples/kafka_to_postgres.py -- BROKER:9092 postgresql://USER@HOST/DATABASE
"""

from __future__ import annotations

import json
import tempfile
from collections import Counter
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

from rainband import LocalCluster, State, Topology, TopologyBuilder, Tumbling, Tuple, Window, WindowedBolt
from rainband.sinks import SqlSink
from rainband.sources import KafkaSpout

TOPIC, PARTITIONS = "orders", 4
ITEMS = ("tea", "rice", "salt", "jam", "bread")
NOON = datetime(2026, 3, 1, 12, tzinfo=UTC).timestamp()
MINUTES = 10

Sales = dict[tuple[str, datetime], tuple[int, int]]


class PerMinute(WindowedBolt):
    """Orders and turnover of each item in each minute."""

    outputs = ("item", "minute", "orders", "cents")
    window = Tumbling(60)
    lateness_s = 5
    orders = State(0)
    cents = State(0)

    def execute(self, order: Tuple) -> None:
        self.orders += 1
        self.cents += order["cents"]

    def execute_window(self, window: Window) -> None:
        minute = datetime.fromtimestamp(window.start, UTC)
        self.emit([*self.key, minute, self.orders, self.cents])


def topology(servers: str, url: str) -> Topology:
    """From the broker at `servers` to the database at `url`."""
    builder = TopologyBuilder("sales", config={"topology.workers": 2})
    orders = KafkaSpout(TOPIC, servers=servers, outputs=["item", "cents", "at"], event_time="at")
    builder.set_spout("orders", orders, parallelism=2)
    builder.set_bolt("per-minute", PerMinute(), parallelism=2).fields_grouping("orders", ["item"])
    store = SqlSink("sales", url=url, key=["item", "minute"])
    builder.set_bolt("store", store).shuffle_grouping("per-minute")
    return builder.create_topology()


def orders(count: int) -> Iterator[dict[str, str | int | float]]:
    """So many orders of ten minutes, and some of the eleventh, which close the tenth."""
    for n in range(count + count // MINUTES):
        yield {"item": ITEMS[n * n % len(ITEMS)], "cents": n % 500 + 1, "at": NOON + 60 * MINUTES * n / count}


def send(servers: str, count: int) -> Sales:
    """Write the orders to Kafka. Returns what the table must hold in the end."""
    from confluent_kafka import Producer

    number: Counter[tuple[str, datetime]] = Counter()
    cents: Counter[tuple[str, datetime]] = Counter()
    producer = Producer({"bootstrap.servers": servers, "queue.buffering.max.messages": 10_000_000})
    for n, order in enumerate(orders(count)):
        producer.produce(TOPIC, json.dumps(order), partition=n % PARTITIONS)
        minute = float(order["at"]) // 60 * 60
        if minute < NOON + 60 * MINUTES:
            key = str(order["item"]), datetime.fromtimestamp(minute, UTC)
            number[key] += 1
            cents[key] += int(order["cents"])
    producer.flush()
    return {key: (number[key], cents[key]) for key in number}


def stored(url: str) -> Sales:
    """What the table holds; nothing before it is there."""
    import sqlalchemy

    engine = sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection:
        if not sqlalchemy.inspect(connection).has_table("sales"):
            return {}
        rows = connection.execute(sqlalchemy.text("SELECT item, minute, orders, cents FROM sales")).all()
    return {(item, minute.astimezone(UTC)): (number, cents) for item, minute, number, cents in rows}


def run(servers: str, url: str, count: int, kills: int) -> tuple[Sales, Sales]:
    """Let the topology process so many orders while workers are killed. Returns what was sent, and what is stored."""
    truth = send(servers, count)
    with LocalCluster(processes=True) as cluster:
        running = cluster.submit(topology(servers, url))
        for _ in range(kills):
            running.wait_running(60)
            cluster.pause(1.0)
            cluster.kill_worker()
        for _ in range(240):
            found = stored(url)
            if len(found) >= len(truth):
                break
            cluster.pause(0.25)
    return truth, found


def main() -> None:
    from servers.kafka import KafkaBroker
    from servers.postgres import Postgres

    count, kills = 100_000, 3
    with tempfile.TemporaryDirectory() as directory:
        print("starting Kafka and PostgreSQL; the first time Maven fetches the broker")
        broker, postgres = KafkaBroker(Path(directory)), Postgres()
        try:
            broker.start()
            postgres.start()
            broker.create_topic(TOPIC, PARTITIONS)
            print(f"{count:,} orders, and {kills} workers killed on the way")
            truth, found = run(broker.servers, postgres.url, count, kills)
        finally:
            broker.kill()
            postgres.close()
    for (item, minute), (number, cents) in sorted(found.items())[:: len(ITEMS)]:
        print(f"{minute:%H:%M}  {item:6}{number:7,} orders {cents / 100:12,.2f}")
    sent, counted = (sum(number for number, _ in sales.values()) for sales in (truth, found))
    print(f"{sent:,} orders sent, {counted:,} counted: {'equal' if found == truth else 'NOT EQUAL'}")


if __name__ == "__main__":
    main()
