"""Any database that SQLAlchemy supports: a polled query, a table that is written, and lookups."""

from rainband.connectors.common_options import READ_TABLE, SECRET, WRITTEN_TABLE
from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits, if_url_is_postgres, unless_driver_parses, unless_url_is_other
from rainband.connectors.value_forms import IN_DIGITS, IN_POSTGRES

POSTGRES_URL = Option("Address", "Such as `postgresql://ann@localhost/shop`.")
SQLITE_URL = Option("Database file", "`sqlite:///` followed by its absolute path, such as `sqlite:////data/shop.db`.")
DATABASE_URL = Option("Address", "Such as `mysql://ann@localhost/shop`.")

POSTGRES = Connector(
    title="PostgreSQL",
    description="Reads a table once, to look rows up in it. Later changes are not seen.",
    sink_description="Writes rows to a table.",
    sink="rainband.sinks:SqlSink",
    table="rainband.tables:SqlTable",
    named="table",
    takes_deletions=True,
    json_form="either",
    is_database=True,
    value_form=IN_POSTGRES,
    _traits=Traits(store="database", has_infinity=unless_url_is_other, gives_json_as_text=unless_driver_parses),
    source_options={"url": POSTGRES_URL, "secret": SECRET, "table": READ_TABLE},
    sink_options={"url": POSTGRES_URL, "secret": SECRET, "table": WRITTEN_TABLE},
)
SQLITE = Connector(
    title="SQLite",
    description="Reads a table in a database file once, to look rows up in it.",
    sink_description="Writes rows to a table in a database file. It needs no server.",
    sink="rainband.sinks:SqlSink",
    table="rainband.tables:SqlTable",
    named="table",
    takes_deletions=True,
    json_form="either",
    is_database=True,
    value_form=IN_DIGITS,
    _traits=Traits(store="database", gives_json_as_text=unless_driver_parses),
    source_options={"url": SQLITE_URL, "table": READ_TABLE},
    sink_options={"url": SQLITE_URL, "table": WRITTEN_TABLE},
)
ANY_DATABASE = Connector(
    title="Any database",
    description="Runs a query on MariaDB, PostgreSQL or SQLite: once, or repeatedly for new rows.",
    sink_description="Writes rows to a table in MariaDB, or any database that SQLAlchemy supports.",
    spout="rainband.sources:SqlSpout",
    sink="rainband.sinks:SqlSink",
    table="rainband.tables:SqlTable",
    named="table",
    takes_deletions=True,
    has_schema=True,
    json_form="either",
    value_form=IN_POSTGRES,
    _traits=Traits(store="database", has_infinity=if_url_is_postgres, gives_json_as_text=unless_driver_parses),
    source_options={
        "url": DATABASE_URL,
        "secret": SECRET,
        "query": Option("Query", "Such as `SELECT * FROM orders`."),
        "growing": Option(
            "Increasing column", "With an id or a time here, it keeps polling for newer rows. Deletes are not seen."
        ),
    },
    sink_options={"url": DATABASE_URL, "secret": SECRET, "table": WRITTEN_TABLE},
)
