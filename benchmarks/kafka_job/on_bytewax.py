"""The job on bytewax at its cheapest: no recovery, orjson on large batches, and a fold that does not sort."""

import operator
import sys
from datetime import UTC, datetime, timedelta

import bytewax.operators as op
import orjson
from bytewax.connectors.kafka import KafkaSink, KafkaSinkMessage, KafkaSource, KafkaSourceMessage
from bytewax.dataflow import Dataflow
from bytewax.operators.windowing import EventClock, TumblingWindower, fold_window
from bytewax.run import cli_main

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def decode(messages: list[KafkaSourceMessage]) -> list[tuple[str, tuple[datetime, int]]]:
    return [
        (order["item"], (datetime.fromtimestamp(message.timestamp[1] / 1000, UTC), order["cents"]))
        for message in messages
        for order in [orjson.loads(message.value)]
    ]


def encode(result: tuple[str, tuple[int, int]]) -> KafkaSinkMessage:
    item, (window, cents) = result
    return KafkaSinkMessage(item, orjson.dumps({"item": item, "minute": window * 60, "cents": cents}))


servers, source, results = sys.argv[1:]
flow = Dataflow("sales")
orders = op.flat_map_batch("decode", op.input("in", flow, KafkaSource([servers], [source], batch_size=10_000)), decode)
# The system's time stands still, or rows of a backlog would become late while another partition is read.
clock = EventClock(operator.itemgetter(0), timedelta(seconds=5), lambda: EPOCH, lambda _: None)
minutes = TumblingWindower(timedelta(minutes=1), EPOCH)
sums = fold_window("sum", orders, clock, minutes, int, lambda cents, row: cents + row[1], operator.add, ordered=False)
op.output("out", op.map("encode", sums.down, encode), KafkaSink([servers], results))
cli_main(flow)
