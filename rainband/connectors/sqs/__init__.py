"""Amazon SQS."""

from rainband.connectors.common_options import MESSAGES
from rainband.connectors.description import Connector, Option
from rainband.connectors.value_forms import EXACT

OPTIONS = {
    "queue": Option("Queue", "Its name, its URL or its ARN."),
    "region": Option("Region", "Such as eu-west-1."),
    "secret": Option("Secret with the access key", "Leave it empty to use the role or the profile of the host."),
    "format": MESSAGES,
}

CONNECTOR = Connector(
    title="SQS",
    description="Reads messages from a queue.",
    sink_description="Sends each row as a message to a queue.",
    spout="rainband.sources:SqsSpout",
    sink="rainband.sinks:SqsSink",
    named="queue",
    value_form=EXACT,
    source_options=OPTIONS,
    sink_options=OPTIONS,
)
