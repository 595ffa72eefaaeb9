"""The connector that prints rows."""

from rainband.connectors.description import Connector
from rainband.connectors.value_forms import EXACT

CONNECTOR = Connector(
    title="Print",
    description="Prints the rows to the worker's log.",
    sink="rainband.sinks:PrintSink",
    value_form=EXACT,
)
