"""Change capture from MySQL and MariaDB. Their sink and lookups are in `database/`."""

from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits

CONNECTOR = Connector(
    title="MySQL changes",
    description="Follows a table in MySQL or MariaDB: its rows, and then each insert, update and delete.",
    spout="rainband.sources:MySqlChanges",
    named="table",
    gives_changes=True,
    has_schema=True,
    json_form="either",
    _traits=Traits(reads_log=True),
    source_options={
        "url": Option("Address", "Such as `mysql://ann@localhost/shop`. The server must log full rows."),
        "secret": Option("Secret", "The name of a secret with the address, if that has a password."),
        "table": Option("Table", "Its columns, their types and its key are taken from the database."),
    },
)
