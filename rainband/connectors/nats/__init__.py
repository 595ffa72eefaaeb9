"""NATS JetStream."""

from rainband.connectors.common_options import MESSAGES, SECRET
from rainband.connectors.description import Connector, Option
from rainband.connectors.value_forms import EXACT

SERVER = {"url": Option("Address", "Such as `nats://localhost:4222`."), "secret": SECRET}
CONNECTOR = Connector(
    title="NATS JetStream",
    description="Reads the messages of a stream.",
    sink_description="Publishes each row to a subject that a stream stores.",
    spout="rainband.sources:NatsSpout",
    sink="rainband.sinks:NatsSink",
    named="stream",
    value_form=EXACT,
    source_options={**SERVER, "stream": Option("Stream"), "format": MESSAGES},
    sink_options={
        **SERVER,
        "subject": Option("Subject", "`{name}` stands for the value of a column."),
        "format": MESSAGES,
    },
)
