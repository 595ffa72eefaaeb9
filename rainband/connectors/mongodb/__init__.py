"""MongoDB: change capture, a collection that is written, and lookups."""

from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits
from rainband.connectors.value_forms import EXACT

ADDRESS = {
    "url": Option("Address", "Such as mongodb://host:27017/shop. It ends with the database."),
    "secret": Option("Secret", "The name of a secret with the address, if that has a password."),
    "collection": Option("Collection", "By default, the name of this table."),
}

CONNECTOR = Connector(
    title="MongoDB",
    description="Follows a collection and its changes, or looks documents up.",
    sink_description="Writes each row as a document to a collection.",
    spout="rainband.sources:MongoChanges",
    sink="rainband.sinks:MongoSink",
    table="rainband.tables:MongoTable",
    named="collection",
    takes_deletions=True,
    gives_changes=True,
    json_form="values",
    value_form=EXACT,
    _traits=Traits(store="documents"),
    source_options=ADDRESS,
    sink_options={**ADDRESS, "cut_times": Option("Cut times", "Allow times to be truncated to milliseconds.")},
)
