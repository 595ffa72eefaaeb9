"""Apache Pulsar."""

from rainband.connectors.common_options import MESSAGES, SECRET
from rainband.connectors.description import Connector, Option
from rainband.connectors.value_forms import EXACT

OPTIONS = {
    "url": Option("Address", "Such as `pulsar://localhost:6650`."),
    "secret": SECRET,
    "topic": Option("Topic", "Its name, or `persistent://TENANT/NAMESPACE/NAME`."),
}

CONNECTOR = Connector(
    title="Pulsar",
    description="Reads messages from a topic, through a subscription.",
    sink_description="Sends each row as a message to a topic.",
    spout="rainband.sources:PulsarSpout",
    sink="rainband.sinks:PulsarSink",
    named="topic",
    value_form=EXACT,
    source_options={
        **OPTIONS,
        "subscription": Option("Subscription", "It is created if it does not exist. Give each job its own."),
        "format": MESSAGES,
    },
    sink_options={**OPTIONS, "format": MESSAGES},
)
