"""What the tables of Cassandra and ClickHouse share. They convert keys as their sinks convert values."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Any

from rainband import TopologyContext, UsageError
from rainband.connectors.addresses import Address, Server, System, checked_names
from rainband.connectors.column_stores.values import Column
from rainband.sinks.refused_rows import VALUE_ERRORS
from rainband.tables.contract import Found, ServerTable, TableUnavailable, is_whole, plain


class ColumnStoreTable(ServerTable):
    """A subclass names its system and the class of its connection, and defines `_find`."""

    _system: System
    _connection_class: Callable[[Server, str], Any]

    def __init__(
        self,
        name: str,
        *,
        key: str | Sequence[str],
        url: str = "",
        secret: str = "",
        of: type[Any] | None = None,
        columns: Sequence[str] = (),
        tls: Mapping[str, str] | None = None,
    ) -> None:
        who = type(self).__name__
        super().__init__(checked_names(who, "name", [name])[0], of)
        self.key = checked_names(who, "key", key)
        self.columns = checked_names(who, "columns", columns) if columns else []
        self.address = Address(who, self._system, url, secret, tls)
        self._connection: Any = None
        self._has_noticed = False

    def prepare(self, context: TopologyContext) -> None:
        super().prepare(context)
        self.address.check(context)
        self._said: set[str] = set()

    def cleanup(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def find(self, keys: Sequence[Any]) -> Found:
        try:
            self._connection = self._connection or self._connection_class(self.address.server(self.context), self.name)
            return self._find(self._connection, keys)
        except (ConnectionError, UsageError) as error:
            self.cleanup()
            raise TableUnavailable(f"the table {self.name} cannot be read: {error}") from None

    def _find(self, connection: Any, keys: Sequence[Any]) -> Found:
        raise NotImplementedError

    def _stored(self, keys: Sequence[Any], columns: Sequence[Column]) -> tuple[dict[Any, tuple[Any, ...]], Found]:
        """The values of each key that the columns can hold, and an error for each with another number of parts."""
        stored, errors = {}, Found()
        for key in keys:
            parts = key if len(columns) > 1 else (key,)
            if not isinstance(parts, tuple) or len(parts) != len(columns):
                errors.append((key, ValueError(f"the key {key!r:.80} is not a tuple of {len(columns)} values")))
            elif None not in (values := tuple(map(self._stored_part, columns, map(plain, parts)))):
                stored[key] = values
        return stored, errors

    def _stored_part(self, column: Column, part: Any) -> Any:
        """17 finds the text "17", and "17" finds the number."""
        try:
            return None if part is None else column.stored(part)
        except ValueError as error:
            with suppress(*VALUE_ERRORS):
                if isinstance(part, str):
                    return column.fit(Decimal(part))
                if isinstance(part, int | float | Decimal):
                    return column.fit(str(int(part) if is_whole(part) else part))
            if not self._has_noticed:
                self._has_noticed = True
                self.context.report_notice(f"Such keys match no row in {self.name}: {error}")
            return None
