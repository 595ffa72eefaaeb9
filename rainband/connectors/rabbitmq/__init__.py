"""RabbitMQ."""

from rainband.connectors.common_options import SECRET
from rainband.connectors.description import Connector, Option
from rainband.connectors.value_forms import EXACT

OPTIONS = {"url": Option("Address", "Such as `amqp://localhost`."), "secret": SECRET, "queue": Option("Queue")}

CONNECTOR = Connector(
    title="RabbitMQ",
    description="Reads messages from a queue.",
    sink_description="Publishes each row as a message.",
    spout="rainband.sources:RabbitSpout",
    sink="rainband.sinks:RabbitSink",
    named="queue",
    value_form=EXACT,
    source_options=OPTIONS,
    sink_options=OPTIONS,
)
