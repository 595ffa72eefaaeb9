"""ActiveMQ Classic and Artemis, over STOMP."""

from rainband.connectors.common_options import MESSAGES, SECRET
from rainband.connectors.description import Connector, Option
from rainband.connectors.value_forms import EXACT

OPTIONS = {
    "url": Option("Address", "Such as `stomp://localhost:61613`."),
    "secret": SECRET,
    "queue": Option("Queue"),
    "format": MESSAGES,
}

CONNECTOR = Connector(
    title="ActiveMQ",
    description="Reads messages from a queue, over STOMP.",
    sink_description="Sends each row as a message to a queue, over STOMP.",
    spout="rainband.sources:StompSpout",
    sink="rainband.sinks:StompSink",
    named="queue",
    value_form=EXACT,
    source_options=OPTIONS,
    sink_options=OPTIONS,
)
