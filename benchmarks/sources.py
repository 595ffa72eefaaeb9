"""CPU per row of the sources, as a multiple of a bare loop that uses the same library.

The spout runs in this process, in a topology with state whose bolt takes only its dead letters.
"""

from __future__ import annotations

import csv
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from statistics import median
from typing import Any

import msgspec
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from benchmarks.kafka_job.measure import KafkaBroker
from rainband import LocalCluster, Spout, StatefulBolt, TopologyBuilder, Tuple
from rainband.sources import FileSpout, KafkaSpout

ROWS = 500_000
PARTITIONS = 4
ROUNDS_MAX = 5


@dataclass
class Trip:
    zone: str
    fare: float
    pickup: datetime
    tip: float | None = None


class Nothing(StatefulBolt):
    def execute(self, tup: Tuple) -> None:
        pass


def compare(rounds: int) -> dict[str, Any]:
    with tempfile.TemporaryDirectory(prefix="rainband-sources-") as folder:
        path = Path(folder) / "trips.csv"
        lines = (f"zone{n % 263},{n % 9000 / 100},2026-03-04 10:{n % 60:02}:00,{n % 4 or ''}\n" for n in range(ROWS))
        path.write_text("zone,fare,pickup,tip\n" + "".join(lines))
        results = {"file_spout_csv": ratio(FileSpout(path, of=Trip), lambda: bare_csv(path), rounds)}
        broker = KafkaBroker(Path(tempfile.mkdtemp(dir=folder)))
        broker.start()
        try:
            fill(broker)
            spout = KafkaSpout("orders", servers=broker.servers, outputs=["id", "item", "cents"])
            return results | {"kafka_spout_json": ratio(spout, lambda: bare_kafka(broker.servers), rounds)}
        finally:
            broker.kill()


def ratio(spout: Spout, bare: Callable[[], None], rounds: int) -> dict[str, float]:
    pairs = [(cpu_us(lambda: run(spout)), cpu_us(bare)) for _ in range(min(rounds, ROUNDS_MAX))]
    return {
        "cpu_us_per_row": round(median(ours for ours, _ in pairs), 2),
        "of_the_bare_loop": round(median(ours / loop for ours, loop in pairs), 2),
    }


def cpu_us(work: Callable[[], None]) -> float:
    began = time.process_time()
    work()
    return (time.process_time() - began) * 1e6 / ROWS


def run(spout: Spout) -> None:
    builder = TopologyBuilder("sources")
    builder.set_spout("rows", spout)
    builder.set_bolt("nothing", Nothing()).global_grouping("rows", stream="dead_letters")
    with LocalCluster(check_values=False) as cluster:
        running = cluster.submit(builder.create_topology())
        while (now := running.statistics()).acked < ROWS and not now.errors:
            time.sleep(0.25)
        if now.acked != ROWS:
            raise RuntimeError(f"{now.acked:,} of {ROWS:,} rows were read: {running.errors()}")


def bare_csv(path: Path) -> None:
    with path.open(newline="") as file:
        next(file)
        for zone, fare, pickup, tip in csv.reader(file):
            Trip(zone, float(fare), datetime.fromisoformat(pickup), float(tip) if tip else None)


def fill(broker: KafkaBroker) -> None:
    broker.create_topic("orders", PARTITIONS)
    producer = Producer({"bootstrap.servers": broker.servers, "queue.buffering.max.messages": ROWS})
    for n in range(ROWS):
        order = {"id": n, "item": f"item{n % 1000}", "cents": n % 5000}
        producer.produce("orders", msgspec.json.encode(order), partition=n % PARTITIONS)
    producer.flush()


def bare_kafka(servers: str) -> None:
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "bare", "enable.auto.commit": False})
    consumer.assign([TopicPartition("orders", number, OFFSET_BEGINNING) for number in range(PARTITIONS)])
    count = 0
    while count < ROWS:
        orders = [msgspec.json.decode(message.value()) for message in consumer.consume(1000, 0.1)]
        count += len([(order["id"], order["item"], order["cents"]) for order in orders])
    consumer.close()
