"""Writes the rows of a transaction that a constraint refuses only because of the transaction's other rows.

The sink knows the last row of each key, but not the steps by which the source got there. Most conflicts end when the
other rows are written, so refused rows are tried again. Rows that wait for each other, as in a swap of two unique
values, are first *parked*: they get temporary values that conflict with nothing. No reader sees these.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from functools import partial
from itertools import count
from typing import Any, NamedTuple
from uuid import uuid4

from sqlalchemy import Connection

from rainband import Tuple
from rainband.connectors.database.sink.columns import Kind
from rainband.connectors.database.sink.constraints import Constraints, is_referred_to
from rainband.connectors.database.sink.writer import TableWriter
from rainband.sinks.refused_rows import find_refused

PLAIN_ROUNDS = 3  # a long chain of rows that refer to each other is parked instead


class Pending(NamedTuple):
    """Upserts or deletions of one table that are not written yet, each with why it was refused, or ''."""

    writer: TableWriter
    deletes: bool
    reasons: dict[Tuple, str]


def write_accepted(connection: Connection, writer: TableWriter, tups: Sequence[Tuple]) -> dict[Tuple, str]:
    """Write the rows that the database accepts, and return the others with their reasons."""
    with suppress(Exception):  # the search raises an error that is not about a row
        writer.attempt(connection, tups)
        return {}
    return find_refused(tups, partial(writer.attempt, connection), writer.reason_of)


class Conflicts:
    def __init__(self, connection: Connection, constraints: Constraints) -> None:
        self.connection = connection
        self.constraints = constraints
        self.numbers = count()

    def resolve(self, pending: Sequence[Pending]) -> list[Pending]:
        """Write as many of the rows as possible, in this order. Returns those that are refused in any order."""
        if not self.constraints.cascades:  # or a deletion could remove rows that are about to get another parent
            pending = self._retry(pending, PLAIN_ROUNDS)
        hopeless: set[Tuple] = set()
        while pending:
            with self.connection.begin_nested() as savepoint:
                parked = self._park_all(pending, hopeless)
                refused = self._retry(pending)
                stranded = parked.intersection([tup for rows in refused for tup in rows.reasons])
                if not stranded:
                    return refused
                savepoint.rollback()  # a refused row must keep the values that it had
            hopeless |= stranded
        return []

    def _retry(self, pending: Sequence[Pending], rounds_max: int | None = None) -> list[Pending]:
        """Try them until a round writes nothing. Deletions wait for as long as upserts succeed."""
        left = [rows for rows in pending if rows.reasons]
        for _ in count() if rounds_max is None else range(rounds_max):
            before = _size(left)
            left = self._write(left, deletes=False)
            if _size(left) == before:
                left = self._write(left, deletes=True)
            if _size(left) == before:
                break
        return left

    def _write(self, pending: Sequence[Pending], *, deletes: bool) -> list[Pending]:
        left = []
        for rows in pending:
            if rows.deletes == deletes:
                rows = rows._replace(reasons=write_accepted(self.connection, rows.writer, list(rows.reasons)))
            if rows.reasons:
                left.append(rows)
        return left

    def _park_all(self, pending: Sequence[Pending], hopeless: set[Tuple]) -> set[Tuple]:
        """Returns the rows that were changed."""
        parked = set()
        blocked = {rows.writer for rows in pending if not rows.deletes and rows.reasons.keys() - hopeless}
        for writer, _, reasons in pending:
            tups = [tup for tup in reasons if tup not in hopeless]
            indexes = self.constraints.unique_columns(self.connection, writer.table) if writer in blocked else []
            for columns in indexes:
                parked.update(self._free_index(writer, tups, columns))
        for writer, deletes, reasons in pending:
            refused = [tup for tup, reason in reasons.items() if reason and tup not in hopeless]
            parked.update([tup for tup in refused if self._detach(writer, tup, deletes)])
        return parked

    def _free_index(self, writer: TableWriter, tups: Sequence[Tuple], columns: Sequence[str]) -> list[Tuple]:
        """Let the stored rows of these keys give up their entries in a unique index."""
        freed: list[Tuple] = []
        others: list[Tuple] = []
        for tup in tups:
            written = [name for name in columns if name in tup.fields]
            changes = ({name: value} for name in written for value in self._spare_values(writer, name, tup[name]))
            is_freed = any(self._update(writer, tup, change) for change in changes)
            (freed if is_freed else others).append(tup)
        # Deleting a row, to insert it again, must lose neither its other columns nor the rows that refer to it.
        table = writer.table
        if others and table.columns.keys() <= set(others[0].fields) and not is_referred_to(self.connection, table):
            freed += [tup for tup in others if self._attempt(writer, table.delete, tup, {})]
        return freed

    def _detach(self, writer: TableWriter, tup: Tuple, deletes: bool) -> bool:
        """Write the row without its optional references, which breaks a cycle of foreign keys."""
        table = writer.table
        optional = set(self.constraints.referring[table]) - table.required - set(table.key)
        blank = dict.fromkeys([name for name in tup.fields if name in optional])
        if not blank:
            return False
        if deletes:
            return self._update(writer, tup, blank)
        values = {name: tup[name] for name in tup.fields if name in table.columns}
        return self._attempt(writer, table.store, tup, values | blank)

    def _spare_values(self, writer: TableWriter, name: str, like: Any) -> Iterator[object]:
        """Values that no other row is likely to have. Checks on the column may refuse some of them."""
        yield None
        table, column = writer.table, writer.table.columns[name]
        if column.kind is Kind.TEXT:
            yield f"{secrets.token_hex(8)}{like or ''}"[: getattr(column.sql_type, "length", None)]
        elif column.kind in (Kind.INTEGER, Kind.DECIMAL, Kind.FLOAT):
            quoted = table.quote(name)
            extremes = f"SELECT max({quoted}), min({quoted}) FROM {table.quoted}"
            highest, lowest = self.connection.exec_driver_sql(extremes).one()
            yield from () if highest is None else (highest + 1, lowest - 1)
        elif column.kind is Kind.DATE:
            yield date(9000, 1, 1) + timedelta(days=next(self.numbers))
        elif column.kind is Kind.TIMESTAMP:
            yield datetime(1971, 1, 1, tzinfo=UTC) + timedelta(seconds=next(self.numbers))
        elif column.kind is Kind.BYTES:
            yield secrets.token_bytes(16)[: getattr(column.sql_type, "length", None)]
        else:
            yield str(uuid4())

    def _update(self, writer: TableWriter, tup: Tuple, values: Mapping[str, object]) -> bool:
        def update(connection: Connection, columns: Mapping[str, list[Any]]) -> None:
            writer.table.update(connection, {name: value for name, (value,) in columns.items()})

        return self._attempt(writer, update, tup, values)

    def _attempt(
        self, writer: TableWriter, write: Callable[[Connection, Any], object], tup: Tuple, values: Mapping[str, object]
    ) -> bool:
        """Call `write` with the row's key and these values. Returns False if the database refuses them."""
        row = {**{name: tup[name] for name in writer.table.key}, **values}
        try:
            columns = {name: [writer.table.columns[name].stored_value(value)] for name, value in row.items()}
            with self.connection.begin_nested():
                write(self.connection, columns)
        except Exception as error:
            if writer.reason_of(error) is None:
                raise
            return False
        return True


def _size(pending: Sequence[Pending]) -> int:
    return sum([len(rows.reasons) for rows in pending])
