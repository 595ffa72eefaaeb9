"""MQTT brokers."""

from rainband.connectors.common_options import SECRET
from rainband.connectors.description import Connector, Option
from rainband.connectors.value_forms import EXACT

URL = Option("Address", "Such as `mqtt://localhost`.")

CONNECTOR = Connector(
    title="MQTT",
    description="Subscribes to topics on a broker.",
    sink_description="Publishes each row to a topic.",
    spout="rainband.sources:MqttSpout",
    sink="rainband.sinks:MqttSink",
    named="topic",
    value_form=EXACT,
    source_options={
        "url": URL,
        "secret": SECRET,
        "topic": Option("Topic", "It may have the wildcards `+` and `#`."),
    },
    sink_options={
        "url": URL,
        "secret": SECRET,
        "topic": Option("Topic", "`{name}` stands for the value of a column."),
    },
)
