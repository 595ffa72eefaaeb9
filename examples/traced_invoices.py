"""Continues the OpenTelemetry trace of each Kafka message through two steps, and into the headers of its result.

    pip install opentelemetry-sdk
    rainband local examples/traced_invoices.py

It reads messages such as {"cents": 100} from the topic `orders`, writes to `invoices`, and prints each span.
"""

from functools import cache, wraps

from opentelemetry import propagate
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

from rainband.sinks import KafkaSink
from rainband.sources import KafkaSpout
from rainband.streams import StreamBuilder


@cache
def get_tracer():
    """Return this worker's tracer. In production, use a BatchSpanProcessor with your own exporter."""
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(ConsoleSpanExporter()))
    return provider.get_tracer("invoices")


def traced(step):
    """Run a step in a span whose parent is in the row's headers, and put that span into the result's headers."""

    @wraps(step)
    def run(row):
        headers = dict(row["headers"] or ())
        incoming = {name: value.decode("latin-1") for name, value in headers.items() if value}
        outgoing = {}
        with get_tracer().start_as_current_span(step.__name__, propagate.extract(incoming)):
            result = step(row)
            propagate.inject(outgoing)
        headers |= {name: value.encode() for name, value in outgoing.items()}
        return {**result, "headers": headers}

    return run


@traced
def add_tax(order):
    return {**order, "tax": order["cents"] // 5}


@traced
def add_total(order):
    return {**order, "total": order["cents"] + order["tax"]}


def topology(servers="localhost:9092", orders_topic="orders", invoices_topic="invoices"):
    builder = StreamBuilder("invoices")
    orders = builder.source(KafkaSpout(orders_topic, servers=servers, outputs=["cents"], metadata=["headers"]))
    sink = KafkaSink(invoices_topic, servers=servers, headers=["headers"], omit=["headers"])
    orders.map(add_tax).map(add_total).write(sink)
    return builder.create_topology()
