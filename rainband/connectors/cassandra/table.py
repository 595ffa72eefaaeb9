"""`CassandraTable` reads rows of Cassandra by their keys."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from rainband.connectors.cassandra.connection import CASSANDRA, CassandraConnection, quoted
from rainband.connectors.cassandra.sink import is_about_key
from rainband.connectors.cassandra.sink.values import columns_of, warn_of_decimal_keys
from rainband.connectors.column_stores.table import ColumnStoreTable
from rainband.sinks.refused_rows import VALUE_ERRORS
from rainband.tables.contract import Found


class CassandraTable(ColumnStoreTable):
    """Looks up rows in the Cassandra table `name`, optionally qualified with its keyspace.

    `key` is its partition key, plus any clustering columns.

    `url` has the form `cassandra://user:password@host/keyspace`. Alternatively, `secret` names a secret that contains
    the URL. `cassandras://` connects over TLS, using the certificate files in `tls`. Each row is a dict of all columns
    (or only those in `columns`), or an instance of `of`. A composite key is a tuple.
    """

    _system, _connection_class = CASSANDRA, CassandraConnection

    def _find(self, cassandra: CassandraConnection, keys: Sequence[Any]) -> Found:
        names = self.columns or list(cassandra.table.columns)
        cassandra.check_columns([*self.key, *names])
        warn_of_decimal_keys(cassandra.table, self.context, self._said)
        where = " AND ".join([f"{quoted(name)} = ?" for name in self.key])
        select = cassandra.prepare(f"SELECT {', '.join(map(quoted, names))} FROM {cassandra.name} WHERE {where}")
        stored, found = self._stored(keys, list(columns_of(select, cassandra.table).values()))
        for key, rows in zip(stored, cassandra.results((select, parts) for parts in stored.values()), strict=True):
            if not isinstance(rows, Exception):
                with cassandra.failing():  # further pages are fetched here
                    rows = list(rows)
                found += [(key, _row(names, row)) for row in rows]
            elif not is_about_key(rows):
                raise cassandra.failure(rows)
        return found


def _row(names: list[str], values: Sequence[Any]) -> Any:
    try:
        return dict(zip(names, map(_built_in, values), strict=True))
    except VALUE_ERRORS as error:
        return ValueError(f"its row in Cassandra cannot be read: {error}")


def _built_in(value: Any) -> Any:
    """The driver has classes of its own, which other tasks and sinks do not know."""
    kind = type(value)
    if kind is datetime:  # it was computed with floats
        return value.replace(microsecond=0, tzinfo=UTC) + timedelta(milliseconds=round(value.microsecond / 1000))
    if kind is list or kind is tuple:
        return kind(map(_built_in, value))
    if hasattr(kind, "_fields"):
        return dict(zip(kind._fields, map(_built_in, value), strict=True))
    if kind.__module__ != "cassandra.util":
        return value
    if isinstance(value, Mapping):
        return {_built_in(key): _built_in(item) for key, item in value.items()}
    if isinstance(value, Iterable):
        return list(map(_built_in, value))
    if kind.__name__ == "Date":
        return value.date()
    if kind.__name__ == "Time" and not value.nanosecond % 1000:
        return value.time()
    if kind.__name__ == "Duration" and not (value.months or value.nanoseconds % 1000):
        return timedelta(value.days, microseconds=value.nanoseconds // 1000)
    raise ValueError(f"Python cannot exactly represent {value}")
