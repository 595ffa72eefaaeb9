"""How `PostgresChanges` reads. `catalog` checks the tables and the slot, and `publication` publishes the tables.
`snapshot` reads what they have, `replication` receives what happens to them, and `pgoutput` parses that. `reader` joins
the two. `position` is what is stored, and `history` decides whether the server still has it.
`columns` follows renames.
"""

from rainband.connectors.common_options import READ_TABLE, SECRET
from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits, unless_driver_parses

CONNECTOR = Connector(
    title="PostgreSQL changes",
    description="Follows a table: its rows, and then each insert, update and delete.",
    spout="rainband.sources:PostgresChanges",
    named="table",
    defaults={"fetch_unchanged": True},
    gives_changes=True,
    has_schema=True,
    json_form="either",
    _traits=Traits(gives_json_as_text=unless_driver_parses, reads_log=True, fetches_unchanged=True),
    source_options={
        "url": Option(
            "Address",
            "Such as `postgresql://ann@localhost/shop`. The server must allow logical replication.",
        ),
        "secret": SECRET,
        "table": READ_TABLE,
    },
)
