"""Generated rows, for trying a job without a server."""

from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits

CONNECTOR = Connector(
    title="Generated rows",
    description="Generates orders or other rows. It needs no server.",
    spout="rainband.sources:GeneratedSpout",
    _traits=Traits(generates_rows=True),
    source_options={
        "example": Option("Rows", "A column's name and type determine its values."),
        "rate": Option("Rows per second"),
        "rows": Option("Stop after this many rows", "Leave it empty to never stop."),
    },
)
