"""The job on bytewax at its cheapest: without recovery, so a restart reads the topic again from its start."""

import sys

import bytewax.operators as op
import orjson
from bytewax.connectors.kafka import KafkaSink, KafkaSinkMessage, KafkaSource, KafkaSourceMessage
from bytewax.dataflow import Dataflow
from bytewax.run import cli_main


def decode(messages: list[KafkaSourceMessage]) -> list[tuple[str, int]]:
    orders = [orjson.loads(message.value) for message in messages]
    return [(order["customer"], order["cents"]) for order in orders]


def add(total: int | None, cents: int) -> tuple[int, int]:
    total = (total or 0) + cents
    return total, total


def encode(result: tuple[str, int]) -> KafkaSinkMessage:
    customer, cents = result
    return KafkaSinkMessage(customer, orjson.dumps({"customer": customer, "cents": cents}))


servers, source, results = sys.argv[1:]
flow = Dataflow("totals")
orders = op.flat_map_batch("decode", op.input("in", flow, KafkaSource([servers], [source])), decode)
op.output("out", op.map("encode", op.stateful_map("add", orders, add), encode), KafkaSink([servers], results))
cli_main(flow)
