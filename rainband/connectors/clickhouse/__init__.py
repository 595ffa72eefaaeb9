"""ClickHouse: a table that is written, and lookups."""

from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits, always
from rainband.connectors.value_forms import IN_DIGITS

PLACE = {
    "url": Option("Address", "Such as clickhouse://host:8123/database."),
    "table": Option("Table", "It must exist."),
}
CONNECTOR = Connector(
    title="ClickHouse",
    description="Looks rows up by their key.",
    sink_description="Inserts the rows into a table.",
    sink="rainband.sinks:ClickHouseSink",
    table="rainband.tables:ClickHouseTable",
    named="table",
    takes_deletions=True,
    json_form="either",
    value_form=IN_DIGITS,
    _traits=Traits(store="cells", gives_json_as_text=always),
    source_options={**PLACE, "cache_s": Option("Seconds to keep a row", "How long a result is cached.")},
    sink_options=PLACE,
)
