"""The job as a bare loop that saves nothing. Its figures are the floor that the broker and the benchmark impose."""

import sys
from collections import Counter

from confluent_kafka import Consumer, Producer
from msgspec import Struct
from msgspec.json import Decoder, encode

BATCH_ROWS, GATHER_S = 16_384, 0.01


class Order(Struct, gc=False):
    customer: str
    cents: int


servers, source, results = sys.argv[1:]
reading = {"group.id": results, "auto.offset.reset": "earliest", "enable.auto.commit": False}
# By default, a full queue stops fetching for a second, which is longer than it takes to empty it.
consumer = Consumer({"bootstrap.servers": servers, "fetch.queue.backoff.ms": 20, **reading})
consumer.subscribe([source])
producer = Producer({"bootstrap.servers": servers, "linger.ms": 1, "queue.buffering.max.messages": 0})
decode = Decoder(Order).decode
totals: Counter[str] = Counter()
while True:
    messages = consumer.consume(BATCH_ROWS, GATHER_S)
    if not messages and (first := consumer.poll(1)) is not None:
        messages = [first]
    for message in messages:
        order = decode(message.value())
        totals[order.customer] = total = totals[order.customer] + order.cents
        producer.produce(results, encode({"customer": order.customer, "cents": total}), order.customer)
    producer.poll(0)
