"""`CassandraSink` keeps the latest row of each key in a table of Cassandra.

Cassandra keeps the write with the highest timestamp, whichever arrives last. So each batch gets one timestamp for good,
above those of all batches before it (`clock.py`).
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import tee
from typing import Any, NamedTuple, override

from msgspec import UNSET

from rainband import Batch, FailTuple, TopologyContext, Tuple, UsageError
from rainband.connectors.addresses import Address, checked_names
from rainband.connectors.cassandra.connection import CASSANDRA, REQUESTS_AT_ONCE, CassandraConnection, Request, quoted
from rainband.connectors.cassandra.sink.clock import CassandraClock
from rainband.connectors.cassandra.sink.values import columns_of, has_vector_index, warn_of_decimal_keys
from rainband.sinks.refused_rows import VALUE_ERRORS
from rainband.sinks.table_sink import Deletions, TableSink

# Cassandra has one error code for all invalid requests, also for those that are not the fault of a row.
ABOUT_KEY = re.compile(r"Key may not be empty|Key length of")
ABOUT_VALUE = re.compile(
    r"oversized mutation|Request is too big|Cannot index value"
    r"|Guardrail (\w*column_value_size|collection_\w*size|items_per_collection|sai_\w+_term_size)"
)


class CassandraSink(TableSink):
    """Upserts each tuple into a Cassandra `table` by `key`, matching fields to columns by name.

    `key` names the columns of the table's primary key. A tuple deletes its row instead if its fields match `delete_if`,
    such as `{"op": "delete"}`, and all rows if they match `truncate_if`. Repeating a write is idempotent, and never
    overwrites a newer one.

    `url` has the form `cassandra://user:password@host/keyspace`. Alternatively, `secret` names a secret that contains
    the URL. `cassandras://` connects over TLS, using the certificate files in `tls`. With `owns_table=True`, a new
    topology truncates the table first. With `owns_table=False`, its rows stay. A sink with `delete_if` needs
    one of the two to start on a table that already contains rows.
    """

    _store = "Cassandra"
    allows_at_least_once = True
    delivery_guarantee = "a repeated write changes nothing, and an old write never replaces a newer one"

    def __init__(
        self,
        table: str,
        *,
        key: Sequence[str],
        url: str = "",
        secret: str = "",
        delete_if: Mapping[str, object] | None = None,
        tls: Mapping[str, str] | None = None,
        owns_table: bool | None = None,
        truncate_if: Mapping[str, object] | None = None,
    ) -> None:
        if not key:
            raise UsageError("CassandraSink needs a key", "List the columns of the table's PRIMARY KEY")
        (self.table,) = checked_names("CassandraSink", "table", [table])
        key = tuple(checked_names("CassandraSink", "key", key))
        self.address = Address("CassandraSink", CASSANDRA, url, secret, tls)
        self._set_table_options("CassandraSink", key, delete_if, truncate_if, owns_table)
        self._cassandra: CassandraConnection | None = None

    def writes_to(self) -> Sequence[str]:
        return self.table, "Cassandra", self.address.url, self.address.secret

    def prepare(self, context: TopologyContext) -> None:
        self.address.check(context)
        self.context = context
        self._said: set[str] = set()
        self._start_table(context)

    def writes_columns(self) -> bool:
        return True

    def write(self, tups: Sequence[Tuple], batch: Batch) -> None:
        deletions = self._deletions
        fields = dict.fromkeys([name for own in dict.fromkeys([tup.fields for tup in tups]) for name in own])
        truncates, tups = deletions.after_truncation(tups)
        with self._connected() as cassandra:
            rows = Rows(cassandra, self.key, [name for name in fields if name not in deletions.delete_if])
            warn_of_decimal_keys(cassandra.table, self.context, self._said)
            changes = rows.changes_by_key(tups, deletions)
            clock = CassandraClock(cassandra)
            if batch.previous and not clock.has_batch(Batch(batch.previous)):
                self._report_lost_rows(self.context)
            stamp = clock.timestamp_of(batch)
            if stamp is None:
                return
            if truncates:
                rows.delete_all(stamp)
            rows.write(changes, stamp)

    def cleanup(self) -> None:
        if self._cassandra is not None:
            self._cassandra.close()
            self._cassandra = None

    @property
    @override
    def _table_name(self) -> str:
        return self.table

    def _table_has_rows(self) -> bool:
        with self._connected() as cassandra:
            return bool(cassandra.run(f"SELECT * FROM {cassandra.name} LIMIT 1"))

    def _empty_table(self) -> None:
        with self._connected() as cassandra:
            cassandra.run(f"TRUNCATE {cassandra.name}")

    @contextmanager
    def _connected(self) -> Iterator[CassandraConnection]:
        try:
            self._cassandra = self._cassandra or CassandraConnection(self.address.server(self.context), self.table)
            yield self._cassandra
        except ConnectionError, UsageError:
            self.cleanup()
            raise


class Change(NamedTuple):
    """What a tuple does to its row. `values` are by column, and only those of the key if it `deletes`."""

    tup: Tuple
    values: dict[str, Any]
    deletes: bool


class Rows:
    """Writes the columns `names`. Raises UsageError if the table is not one in which repeats change nothing."""

    def __init__(self, cassandra: CassandraConnection, key: Sequence[str], names: list[str]) -> None:
        _check_table(cassandra, key, names)
        self.cassandra = cassandra
        self.key = key
        # They are prepared for each batch, because the table may have been replaced by one with other types.
        columns, markers = ", ".join(map(quoted, names)), ", ".join("?" * len(names))
        self.insert = cassandra.prepare(
            f"INSERT INTO {cassandra.name} ({columns}) VALUES ({markers}) USING TIMESTAMP ?"
        )
        where = " AND ".join([f"{quoted(name)} = ?" for name in key])
        self.delete = cassandra.prepare(f"DELETE FROM {cassandra.name} USING TIMESTAMP ? WHERE {where}")
        self.columns = columns_of(self.insert, cassandra.table)
        # A vector index fails writes if it gets more at once than its node has cores (CASSANDRA-21644).
        self.writes_at_once = 1 if has_vector_index(cassandra.table) else REQUESTS_AT_ONCE

    def changes_by_key(self, tups: Sequence[Tuple], deletions: Deletions) -> list[list[Change]]:
        """Raises FailTuple for values that do not fit."""
        by_key, refused, columns = dict[object, list[Change]](), dict[Tuple, str](), self.columns
        for tup, deletes in zip(tups, deletions.deleted(tups), strict=True):
            try:
                values = {name: columns[name].stored(tup[name]) for name in self.key}
                key = tuple(values.values())
                for name, value in () if deletes else zip(tup.fields, tup.values, strict=True):
                    if value is not UNSET and name in columns and name not in values:
                        values[name] = columns[name].stored(value)
                by_key.setdefault(_identity(key), []).append(Change(tup, values, deletes))
            except VALUE_ERRORS as error:
                refused[tup] = str(error)
        if refused:
            raise FailTuple("does not fit the table", tups=refused)
        return list(by_key.values())

    def write(self, changes: list[list[Change]], stamp: int) -> None:
        """Raises FailTuple for what Cassandra refuses. When the other tuples come again, they change nothing."""
        refused = dict[Tuple, str]()
        while changes:
            sent, requests = tee((own, request) for own in changes for request in self._requests(own, stamp))
            results, failed = self.cassandra.results((request for _, request in requests), self.writes_at_once), {}
            for (own, _), result in zip(sent, results, strict=True):
                if isinstance(result, Exception):
                    why = f"Cassandra rejected it: {str(result).rpartition('message=')[2]}"
                    refused |= {change.tup: why for change in self._at_fault(own, result)}
                    failed[id(own)] = own
            changes = [rest for own in failed.values() if (rest := [one for one in own if one.tup not in refused])]
        if refused:
            raise FailTuple("Cassandra rejected it", tups=refused)

    def delete_all(self, stamp: int) -> None:
        """Delete each partition as of `stamp`. TRUNCATE has no timestamp, so a late repeat would delete newer rows."""
        cassandra = self.cassandra
        names = [quoted(column.name) for column in cassandra.table.partition_key]
        where = " AND ".join([f"{name} = ?" for name in names])
        delete = cassandra.prepare(f"DELETE FROM {cassandra.name} USING TIMESTAMP ? WHERE {where}")
        with cassandra.failing():
            partitions = cassandra.session.execute(f"SELECT DISTINCT {', '.join(names)} FROM {cassandra.name}")
            for result in cassandra.results((delete, [stamp, *key]) for key in partitions):
                if isinstance(result, Exception):
                    raise result

    def _at_fault(self, changes: list[Change], error: Exception) -> list[Change]:
        if is_about_key(error):
            return changes
        if isinstance(error, VALUE_ERRORS) or ABOUT_VALUE.search(str(error)):
            return [_culprit(changes)]
        raise self.cassandra.failure(error)

    def _requests(self, changes: list[Change], stamp: int) -> Iterator[Request]:
        """The changes of one key as one. Of two writes with the same timestamp, the greater value would win."""
        from cassandra.query import UNSET_VALUE

        if any(change.deletes for change in changes):
            yield self.delete, [stamp, *[changes[0].values[name] for name in self.key]]
        if values := _merged(changes):
            yield self.insert, [*[values.get(name, UNSET_VALUE) for name in self.columns], stamp + 1]


def is_about_key(error: Exception) -> bool:
    """Whether no row can have this key. The driver itself fails to pack a very long part of a partition key."""
    return isinstance(error, struct.error) or bool(ABOUT_KEY.search(str(error)))


def _identity(key: tuple[Any, ...]) -> object:
    try:
        hash(key)
    except TypeError:  # it has a map
        return repr([sorted(part.items(), key=repr) if type(part) is dict else part for part in key])
    return key


def _merged(changes: list[Change]) -> dict[str, Any]:
    values: dict[str, Any] = {}
    for change in changes:
        values = {} if change.deletes else values | change.values
    return values


def _culprit(changes: list[Change]) -> Change:
    """The change that gives the most to a row that is too large."""
    row = _merged(changes)

    def share(change: Change) -> int:
        return sum([len(repr(value)) for name, value in change.values.items() if row.get(name) is value])

    return max(changes[::-1], key=share)


def _check_table(cassandra: CassandraConnection, key: Sequence[str], names: list[str]) -> None:
    table = cassandra.table
    primary = [column.name for column in table.primary_key]
    if set(key) != set(primary):
        raise UsageError(f"the key is not the PRIMARY KEY of {cassandra.name}", f"Write key={primary}")
    cassandra.check_columns(names)
    for column in map(table.columns.get, names):
        what = f"the column '{column.name}' of {cassandra.name}"
        if column.cql_type == "counter":
            raise UsageError(f"{what} is a counter, which would count a repeated write again", "Make it a bigint")
        if column.cql_type.startswith("list<"):
            problem = f"{what} is a list, to which a repeated write would add its items again"
            raise UsageError(problem, f"Make it a frozen<{column.cql_type}>")
        if column.is_static:
            raise UsageError(f"{what} is static, so rows of several keys would race for it", "Do not emit that field")
