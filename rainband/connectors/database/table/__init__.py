"""`SqlTable` reads rows by their keys, in any database that SQLAlchemy supports.

`reader` compares integers and text itself. For other keys, `key_columns` and `key_join` let the database decide.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from rainband import TopologyContext, UsageError
from rainband.connectors.addresses import check_url_or_secret, checked_names
from rainband.tables.contract import Found, ServerTable

if TYPE_CHECKING:
    from rainband.connectors.database.table.reader import KeyReader


class SqlTable(ServerTable):
    """Looks up rows in the database table or view `name`, optionally qualified with its schema.

    `key` is an indexed column, or a list of columns. `url` is a SQLAlchemy URL. Alternatively, `secret` names a secret
    that contains the URL. Each row is a dict of all columns (or only those in `columns`), or an instance of `of`. Keys
    are converted to the column's type and compared by the database. Strings must match exactly, regardless of the
    column's collation. A composite key is a tuple.
    """

    _json_columns: Sequence[str] = ()  # those that a SQL script reads as JSON text

    def __init__(
        self,
        name: str,
        *,
        key: str | Sequence[str],
        url: str = "",
        secret: str = "",
        of: type[Any] | None = None,
        columns: Sequence[str] = (),
    ) -> None:
        check_url_or_secret("SqlTable", url, secret, "postgresql://user@host/shop")
        if type(name) is not str or not name or name.lower().startswith("select "):
            raise UsageError(f"SqlTable: name is {name!r:.80}", "Use the name of a table or a view")
        super().__init__(name, of)
        self.key = checked_names("SqlTable", "key", key)
        self.columns = checked_names("SqlTable", "columns", columns) if columns else []
        self.url = url
        self.secret = secret
        self._reader: KeyReader | None = None

    def prepare(self, context: TopologyContext) -> None:
        super().prepare(context)
        self._told: set[str] = set()
        self._new_reader().close()

    def cleanup(self) -> None:
        if self._reader is not None:
            self._reader.close()
            self._reader = None

    def find(self, keys: Sequence[Any]) -> Found:
        if self._reader is not None:
            try:
                return self._reader.find(keys)
            except Exception:  # the server may have closed an idle connection, or the table may have other columns
                self.cleanup()
        reader = self._new_reader()
        try:
            found = reader.find(keys)
        except BaseException:
            reader.close()
            raise
        self._reader = reader
        return found

    def _new_reader(self) -> KeyReader:
        from rainband.connectors.database.table.reader import KeyReader  # SQLAlchemy is slow to import

        return KeyReader(self, self.url or self.context.secret(self.secret), self._told)
