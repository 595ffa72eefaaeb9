"""One definition of a card's features gives live features from Kafka, a training set, and decisions over HTTP.

    python examples/card_decisions.py

starts a broker, runs all three for the same payments, and compares their values. It needs Java, Maven, and
`pip install '.[kafka]'`. With a broker of your own, which has the topics `payments` and `features`:

    rainband local examples/card_decisions.py -- BROKER:9092
"""

from __future__ import annotations

import json
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from dataclasses import asdict, dataclass
from pathlib import Path
from random import Random
from typing import Any

from rainband import LocalCluster, Topology
from rainband.drpc import DRPCClient, LocalDRPC, serve
from rainband.sinks import FileSink, KafkaSink
from rainband.sources import FileSpout, KafkaSpout
from rainband.streams import StreamBuilder

HOUR, DAY = 3600, 86_400
RANGES: dict[int, dict[str, Any]] = {
    HOUR: {"cents_1h": ("cents", "sum")},
    30 * DAY: {"payments_30d": "count", "mean_30d": ("cents", "mean"), "shops_30d": ("shop", "distinct")},
}
START = 1_750_000_000
WAIT_S = 120

Rows = dict[int, dict[str, Any]]  # by the id of their payment


@dataclass
class Payment:
    id: int
    card: str
    shop: str
    cents: int
    at: float


def decide(row: dict[str, Any]) -> dict[str, Any]:
    """`row` has the fields of a payment, and the aggregates that include it."""
    return {**row, "approved": row["cents_1h"] <= 2 * row["mean_30d"]}


def topology(servers: str, prefix: str = "") -> Topology:
    """The live job, for the broker at `servers`. The names of its topics begin with `prefix`."""
    builder = StreamBuilder("risk")
    payments = builder.source(KafkaSpout(f"{prefix}payments", servers=servers, of=Payment, event_time="at"))
    features = payments.key_by("card").rolling(RANGES, lateness_s=5, serves=[serve(decide, of=Payment)])
    features.map(decide).write(KafkaSink(f"{prefix}features", servers=servers))
    return builder.create_topology()


def training(history: str, output: str) -> Topology:
    """The job that turns the file `history` into a training set in the folder `output`."""
    builder = StreamBuilder("training")
    payments = builder.source(FileSpout(history, of=Payment, event_time="at"))
    payments.key_by("card").rolling(RANGES, lateness_s=5).map(decide).write(FileSink(output))
    return builder.create_topology()


def make_payments(count: int) -> list[Payment]:
    """Payments of twenty cards, in less than 30 days."""
    random = Random(7)
    times = sorted(random.sample(range(START, START + 29 * DAY), count))
    return [
        Payment(number, f"card-{random.randrange(20)}", f"shop-{random.randrange(50)}", random.randrange(1, 9000), at)
        for number, at in enumerate(times)
    ]


def send(servers: str, topic: str, payments: Sequence[Payment]) -> None:
    from confluent_kafka import Producer

    producer = Producer({"bootstrap.servers": servers})
    for payment in payments:
        producer.produce(topic, json.dumps(asdict(payment)))
    producer.flush()


def receive(servers: str, topic: str, count: int) -> Rows:
    from confluent_kafka import Consumer, TopicPartition

    with closing(Consumer({"bootstrap.servers": servers, "group.id": "compare"})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        rows = [json.loads(message.value() or b"") for message in consumer.consume(count, timeout=WAIT_S)]
    return {row["id"]: row for row in rows}


def ask(client: DRPCClient, payment: Payment, earlier: int) -> dict[str, Any]:
    """Return the decision, once the `earlier` payments of its card have come through Kafka."""
    until = time.monotonic() + WAIT_S
    while True:
        decision: dict[str, Any] = json.loads(client.execute("decide", json.dumps(asdict(payment)), WAIT_S))
        if decision["payments_30d"] > earlier or time.monotonic() > until:
            return decision
        time.sleep(0.02)


def run_live(servers: str, prefix: str, payments: Sequence[Payment], asked: int) -> tuple[Rows, Rows]:
    """Return the features in Kafka, and the decisions that were made before each of the last `asked` payments."""
    topic, decisions = f"{prefix}payments", {}
    counts = Counter(payment.card for payment in payments[:-asked])
    send(servers, topic, payments[:-asked])
    with LocalDRPC() as drpc, LocalCluster() as cluster:
        cluster.submit(topology(servers, prefix), config={"topology.drpc.servers": [drpc.address]})
        for payment in payments[-asked:]:
            decisions[payment.id] = ask(drpc, payment, counts[payment.card])
            send(servers, topic, [payment])
            counts[payment.card] += 1
        # A later payment moves the watermark past the others.
        send(servers, topic, [Payment(-1, "later", "shop-0", 1, payments[-1].at + HOUR)])
        return receive(servers, f"{prefix}features", len(payments)), decisions


def run_training(folder: Path, payments: Sequence[Payment]) -> Rows:
    history, output = folder / "history.jsonl", folder / "training"
    history.write_text("".join([json.dumps(asdict(payment)) + "\n" for payment in payments]))
    with LocalCluster() as cluster:
        cluster.submit(training(str(history), str(output))).wait_drained(WAIT_S)
    rows = [json.loads(line) for file in output.rglob("[!._]*.json*") for line in file.read_text().splitlines()]
    return {row["id"]: row for row in rows}


def main() -> None:
    from servers.kafka import KafkaBroker

    payments = make_payments(5000)
    with tempfile.TemporaryDirectory() as directory:
        print("starting Kafka; the first time Maven fetches the broker")
        broker = KafkaBroker(Path(directory))
        try:
            broker.start()
            for topic in "payments", "features":
                broker.create_topic(topic, 1)
            features, decisions = run_live(broker.servers, "", payments, asked=100)
        finally:
            broker.kill()
        training_set = run_training(Path(directory), payments)
    print(decisions[payments[-1].id])
    are_equal = features == training_set and all(training_set[number] == row for number, row in decisions.items())
    counts = f"{len(features):,} features, {len(training_set):,} training rows and {len(decisions):,} decisions"
    print(f"{counts}: {'equal' if are_equal else 'NOT EQUAL'}")


if __name__ == "__main__":
    main()
