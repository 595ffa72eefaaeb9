"""The running total from Kafka to Kafka. The result of an order is the first committed total that includes it.

The benchmark shares two cores with the job and the broker, so it must stay light. Its producer sends larger batches
when the broker is slow: many small requests would queue up there for seconds. A delay begins when the broker has stored
the order, so the time in that queue is left out.
"""

from __future__ import annotations

import shutil
import tempfile
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from msgspec import Struct
from msgspec.json import Decoder
from servers.kafka import KafkaBroker

from benchmarks.peers.processes import Group, cpu_seconds
from benchmarks.results import WrongCount
from benchmarks.steady.traffic import Figures, Traffic

CUSTOMERS, PARTITIONS, CENTS = 1000, 4, 250


class Order(Struct, gc=False):
    id: int


class Total(Struct, gc=False):
    customer: str
    cents: int
    diff: int = 1  # Pathway retracts the old total first


decode_order = Decoder(Order).decode
decode_total = Decoder(Total).decode


class Orders(Traffic):
    """Customers order in turn, and always for the same amount. So a total says which orders it includes."""

    partitions = PARTITIONS
    grace_s = 1.0  # for the job to stop

    def __init__(self, servers: str, source: str, results: str) -> None:
        super().__init__()
        self.servers = servers
        self.source = source
        self.producer = Producer({"bootstrap.servers": servers, "max.in.flight": self.partitions, "log_level": 0})
        reading = {"group.id": "check", "isolation.level": "read_committed", "enable.auto.commit": False}
        self.consumer = Consumer({"bootstrap.servers": servers, "fetch.wait.max.ms": 5, **reading})
        self.consumer.assign([TopicPartition(results, 0, 0)])
        self.counted: Counter[int] = Counter()
        self.wrong: list[object] = []

    def send(self, rows: range) -> None:
        for row in rows:
            customer = f"c{row % CUSTOMERS}"
            self.producer.produce(self.source, f'{{"id":{row},"customer":"{customer}","cents":{CENTS}}}', customer)
        self.producer.poll(0)

    def stored_at(self, rows: range) -> list[float]:
        """Reads the broker's timestamps from the topic, after the rate has been measured."""
        settings = {"group.id": "times", "enable.auto.commit": False, "fetch.wait.max.ms": 10, "log_level": 0}
        since_ms = int(self.sent_at[rows.start] * 1000)
        times: dict[int, float] = {}
        with closing(Consumer({"bootstrap.servers": self.servers, **settings})) as consumer:
            starts = [TopicPartition(self.source, number, since_ms) for number in range(self.partitions)]
            consumer.assign(consumer.offsets_for_times(starts, 30))
            while len(times) < len(rows):
                for message in consumer.consume(10_000, 0.02):
                    if not message.error() and (row := decode_order(message.value()).id) in rows:
                        times[row] = (message.timestamp()[1] + 0.5) / 1000  # which is cut to whole milliseconds
        return [times[row] for row in rows]

    def receive(self) -> list[int]:
        return self.read_topic(0.1)

    def read_topic(self, timeout_s: float) -> list[int]:
        first = self.consumer.poll(timeout_s)
        rows: list[int] = []
        for message in [first, *self.consumer.consume(10_000, 0)] if first else []:
            if message.error():
                continue
            total = decode_total(message.value())
            if total.diff == -1:
                continue
            customer, (orders, rest) = int(total.customer[1:]), divmod(total.cents, CENTS)
            if rest or customer + CUSTOMERS * (orders - 1) >= len(self.sent_at):
                self.wrong.append(total)
            elif orders > self.counted[customer]:
                rows += [customer + CUSTOMERS * order for order in range(self.counted[customer], orders)]
                self.counted[customer] = orders
        return rows


def run(
    broker: KafkaBroker,
    program: str,
    before: Sequence[str],
    after: Sequence[str],
    seconds: float,
    traffic: Callable[[str, str, str], Orders] = Orders,
    environment: Mapping[str, str] | None = None,
) -> Figures:
    """Measure the command `before` SERVERS SOURCE RESULTS `after`, beside a copy of `program`. Raises WrongCount."""
    home = Path(tempfile.mkdtemp(dir=broker.directory))
    shutil.copy(Path(__file__).with_name(program), home)
    source, results = [f"{name}-{home.name}".replace("_", "-") for name in ("orders", "totals")]
    broker.create_topic(results, 1)
    orders = traffic(broker.servers, source, results)
    broker.create_topic(source, orders.partitions, {"message.timestamp.type": "LogAppendTime"})
    job = Group([*before, broker.servers, source, results, *after], home / "log", env=environment, cwd=home)
    try:
        figures = orders.measure(lambda: cpu_seconds([job.pid], descendants=True), seconds)
    except WrongCount as error:
        raise WrongCount(f"{program}: {error}: {orders.wrong[:3]} {job.log.read_text()[-1000:]}") from None
    finally:
        job.stop(orders.grace_s)
        orders.consumer.close()
    if orders.wrong:
        raise WrongCount(f"{program} has written wrong totals, such as {orders.wrong[0]}")
    return figures
