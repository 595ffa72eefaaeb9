"""Tables of Iceberg and Delta Lake."""

from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits
from rainband.connectors.value_forms import EXACT

SECRET = Option("Secret", "The name of a secret with further settings, one name=value on each line.")
CATALOG = Option("Catalog", "Such as https://catalog.example.com or sqlite:////data/catalog.db.")
PATH = Option("Table", "A folder, or a URL such as s3://lake/orders.")
FOR_READING = {
    "secret": SECRET,
    "follow": Option("Follow commits", "After the current rows, read each later commit."),
    "catch_up": Option("Catch up and end", "Read the commits since the last run, and then end. For scheduled runs."),
}
FOR_WRITING = {
    "secret": SECRET,
    "commit_s": Option("Commit after", "Seconds between commits. Each commit creates files."),
}
ICEBERG = Connector(
    title="Iceberg",
    description="Reads an Apache Iceberg table, and can follow its commits.",
    sink_description="Appends rows to an Apache Iceberg table, or keeps one row for each key.",
    spout="rainband.sources:IcebergSpout",
    sink="rainband.sinks:IcebergSink",
    named="table",
    takes_deletions=True,
    gives_changes=True,
    takes_key=True,
    has_schema=True,
    reads_schema=True,
    json_form="text",
    value_form=EXACT,
    _traits=Traits(store="lake"),
    source_options={
        "table": Option("Table", "With its namespace, such as shop.orders."),
        "url": CATALOG,
        **FOR_READING,
    },
    sink_options={
        "table": Option("Table", "With its namespace, such as shop.orders. It is created if it is missing."),
        "url": CATALOG,
        "warehouse": Option("Warehouse", "Where new tables are stored, such as s3://lake or a folder."),
        **FOR_WRITING,
    },
)
DELTA = Connector(
    title="Delta Lake",
    description="Reads a Delta Lake table, and can follow its commits.",
    sink_description="Appends rows to a Delta Lake table, or keeps one row for each key.",
    spout="rainband.sources:DeltaSpout",
    sink="rainband.sinks:DeltaSink",
    takes_deletions=True,
    gives_changes=True,
    takes_key=True,
    has_schema=True,
    reads_schema=True,
    json_form="text",
    value_form=EXACT,
    _traits=Traits(store="lake"),
    source_options={"path": PATH, **FOR_READING},
    sink_options={"path": PATH, **FOR_WRITING},
)
