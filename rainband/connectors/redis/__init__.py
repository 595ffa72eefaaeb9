"""Redis: streams, hashes and lookups."""

from rainband.connectors.common_options import SECRET
from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits, always
from rainband.connectors.value_forms import IN_DIGITS

OPTIONS = {"url": Option("Address", "Such as `redis://localhost/0`."), "secret": SECRET, "stream": Option("Stream")}

CONNECTOR = Connector(
    title="Redis",
    description="Reads a stream, or looks up hashes.",
    sink_description="Adds the rows to a stream, or with a key keeps them as hashes.",
    spout="rainband.sources:RedisStreamSpout",
    sink="rainband.sinks:RedisSink",
    table="rainband.tables:RedisTable",
    named="stream",
    for_sink={"stream": "name"},
    takes_deletions=True,
    needs_key=True,
    json_form="either",
    value_form=IN_DIGITS,
    _traits=Traits(store="cells", gives_json_as_text=always),
    source_options=OPTIONS,
    sink_options=OPTIONS,
)
