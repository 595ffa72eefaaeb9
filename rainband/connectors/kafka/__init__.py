"""Apache Kafka."""

from rainband.connectors.common_options import MESSAGES
from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits
from rainband.connectors.value_forms import EXACT

BROKERS = Option("Brokers", "Such as `localhost:9092`. Separate multiple entries with commas.")

CONNECTOR = Connector(
    title="Kafka",
    description="Reads messages from a topic.",
    sink_description="Writes each row as a message to a topic.",
    spout="rainband.sources:KafkaSpout",
    sink="rainband.sinks:KafkaSink",
    named="topic",
    takes_deletions=True,
    value_form=EXACT,
    _traits=Traits(has_message_keys=True, collects_batches=True),
    source_options={
        "servers": BROKERS,
        "topic": Option("Topic"),
        "format": MESSAGES,
        "start": Option(
            "Begin at",
            "`earliest`, `latest`, or the `committed` offsets of a group. It applies only to the first start.",
        ),
    },
    sink_options={"servers": BROKERS, "topic": Option("Topic"), "format": MESSAGES},
)
