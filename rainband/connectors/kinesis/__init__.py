"""Amazon Kinesis."""

from rainband.connectors.description import Connector, Option
from rainband.connectors.value_forms import EXACT

PLACE = {
    "stream": Option("Stream", "Its name or its ARN."),
    "region": Option("Region", "Such as eu-west-1."),
    "secret": Option("Secret with the access key", "Leave it empty to use the role or the profile of the host."),
}
CONNECTOR = Connector(
    title="Kinesis",
    description="Reads records from a stream.",
    sink_description="Writes each row as a record to a stream.",
    spout="rainband.sources:KinesisSpout",
    sink="rainband.sinks:KinesisSink",
    named="stream",
    value_form=EXACT,
    source_options={**PLACE, "start": Option("Begin at", "earliest, latest, or a time such as 2026-03-01T12:00Z.")},
    sink_options=PLACE,
)
