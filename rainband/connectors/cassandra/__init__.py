"""Apache Cassandra: a table that is written, and lookups."""

from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits, always
from rainband.connectors.value_forms import IN_DIGITS

PLACE = {
    "url": Option("Address", "Such as cassandra://host/keyspace."),
    "table": Option("Table", "It must exist, and have the same primary key."),
}
CONNECTOR = Connector(
    title="Cassandra",
    description="Looks rows up by their key.",
    sink_description="Keeps the latest row of each key in a table.",
    sink="rainband.sinks:CassandraSink",
    table="rainband.tables:CassandraTable",
    named="table",
    takes_deletions=True,
    needs_key=True,
    json_form="either",
    value_form=IN_DIGITS,
    _traits=Traits(store="cells", gives_json_as_text=always),
    source_options={**PLACE, "cache_s": Option("Seconds to keep a row", "How long a result is cached.")},
    sink_options=PLACE,
)
