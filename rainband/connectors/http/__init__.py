"""HTTP: rows that are posted to a job, and rows that it posts."""

from rainband.connectors.common_options import TOKEN
from rainband.connectors.description import Connector, Option
from rainband.connectors.value_forms import EXACT

WEBHOOK = Connector(
    title="Webhook",
    description="Receives rows that other programs send by HTTP POST.",
    spout="rainband.sources:WebhookSpout",
    source_options={
        "port": Option("Port"),
        "host": Option("Listen on", "Any address but loopback needs a secret."),
        "secret": Option("Secret", "The name of a secret with the token that senders must present."),
    },
)
HTTP = Connector(
    title="HTTP",
    description="Posts the rows to a web server, in batches.",
    sink="rainband.sinks:HttpSink",
    value_form=EXACT,
    sink_options={"url": Option("Address", "Such as `https://host/rows`."), "secret": TOKEN},
)
