"""Shows Arrow tables to DuckDB by name.

To register a table and to unregister it take as long as planning a statement. So each name is registered once for a
connection, and after that only its table is replaced. Nothing else may register that name there.
"""

from __future__ import annotations

from typing import Any
from weakref import WeakKeyDictionary

from rainband.sql.database import Connection
from rainband.sql.running.tables import Arrow


class View:
    """Gives DuckDB its current `table`. DuckDB asks for the columns and the rows in each statement."""

    def __init__(self, table: Arrow) -> None:
        self.table = table

    def __arrow_c_schema__(self) -> Any:
        return self.table.schema.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: Any = None) -> Any:
        return self.table.__arrow_c_stream__(requested_schema)


_views = WeakKeyDictionary[Connection, dict[str, View]]()


def show_table(connection: Connection, name: str, table: Arrow) -> None:
    views = _views.setdefault(connection, {})
    if name in views:
        views[name].table = table
        return
    view = View(table)
    connection.register(name, view)
    views[name] = view


def release_table(connection: Connection, name: str) -> None:
    """Free the table of this name, which would otherwise stay in memory until the next one is shown."""
    _views[connection][name].table = None
