"""Google Pub/Sub."""

from rainband.connectors.common_options import MESSAGES
from rainband.connectors.description import Connector, Option
from rainband.connectors.value_forms import EXACT

OPTIONS = {
    "secret": Option("Secret with the key", "A service account's JSON key. Leave it empty to use that of the host."),
    "format": MESSAGES,
}

CONNECTOR = Connector(
    title="Pub/Sub",
    description="Reads messages from a subscription.",
    sink_description="Publishes each row as a message to a topic.",
    spout="rainband.sources:PubSubSpout",
    sink="rainband.sinks:PubSubSink",
    value_form=EXACT,
    source_options={
        "subscription": Option("Subscription", "Such as `projects/shop/subscriptions/billing`."),
        **OPTIONS,
    },
    sink_options={"topic": Option("Topic", "Such as `projects/shop/topics/orders`."), **OPTIONS},
)
