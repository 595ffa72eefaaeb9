"""Replaces the infinite times of a SQL script for databases that have none.

If a secret has the URL, the script cannot tell whether its database is PostgreSQL. So it passes them on as text.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date, datetime

from rainband.connectors.database.sink.changes import Change
from rainband.connectors.database.sink.database import Table
from rainband.formats.script_types import INFINITY_CHANGED
from rainband.messaging.codec.columns import types_of

DATES = {"infinity": date.max, "-infinity": date.min}
TIMES = {"infinity": datetime.max, "-infinity": datetime.min}


def replace_infinities(changes: Sequence[Change], table: Table) -> None:
    """Give the changes the years 9999 and 1 instead, with a notice."""
    for name, declared in table.script_types.items():
        if not declared.startswith(("TIMESTAMP", "DATE")):
            continue
        limits = DATES if declared == "DATE" else TIMES
        for change in changes:
            if str not in change.types.get(name, ()):
                continue
            values = [limits.get(value, value) if type(value) is str else value for value in change.columns[name]]
            if values != change.columns[name]:
                change.columns[name] = values
                change.types[name] = types_of(values)
                table.notify(INFINITY_CHANGED.format(column=name))
