"""Decodes the state of a query's step into rows. `sql/running/` describes the forms in which the steps store them."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec
import pyarrow as pa

from rainband.inspection.newest_rows import NewestRows
from rainband.sql.plan import ARRIVAL, DUE, HASH, LAST, SEQUENCE, WEIGHT
from rainband.sql.running.operators.append_only import Piece
from rainband.sql.running.operators.failures import Failed
from rainband.sql.running.operators.sessions import CLOSED
from rainband.sql.running.tables import Arrow, from_bytes
from rainband.windows.rolling import list_stored_rows

COPIES = "__copies"
RENAMED = {COPIES: "__copies_in_result"}  # the step `keys` has a column of that name
BOOKKEEPING = frozenset((ARRIVAL, DUE, HASH, LAST, SEQUENCE, WEIGHT))
ARROW_STREAM = b"\xff\xff\xff\xff"
ROWS_AT_ONCE = 1000
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

Row = dict[str, Any]


class QueryRows:
    """The rows of one step. `add` each stored row, with a bucket's own before its records, and then `take` them."""

    def __init__(self, rows: NewestRows) -> None:
        self._rows = rows
        self._sides: dict[tuple[object, int], int] = {}  # of the pieces that have a record, by bucket and number

    def add(self, table: str, key: Any, value: Any) -> None:
        bucket, record = key if type(key) is tuple and len(key) == 2 else (key, None)
        if table == "data" and record is not None:
            self._add_record(bucket, record, value)
        elif table == "pieces":
            self._add_pieces(bucket, value)
        elif table == "spans":
            for group, spans in value.items():
                self._add_sessions(group, spans)
        elif table == "total":
            self._add_totals({record: value})
        elif table == "totals":
            self._add_totals(value)
        elif table == "failed":
            for entry in value:
                self.add_table("failed", from_bytes(Failed(*entry).data))
        elif table in ("_heads", "_overflow"):
            self._add_ranges(*list_stored_rows(record, value, is_head=table == "_heads"))
        elif table == "standing":
            self._rows.count("standing", [(row, 1) for row in value.values()])

    def add_waiting(self, values: Row) -> bool:
        """Add the tables in a tuple that was in flight. Returns False if it has none."""
        items = [item for value in values.values() for item in (value if isinstance(value, list | tuple) else [value])]
        tables = [item for item in items if isinstance(item, pa.Table)]
        for table in tables:
            self.add_table("waiting", table)
        return bool(tables)

    def add_table(self, name: str, table: Arrow) -> None:
        for start in range(0, len(table), ROWS_AT_ONCE):
            rows = table.slice(start, ROWS_AT_ONCE).to_pylist()
            self._rows.count(name, [(_without_bookkeeping(row), row.get(WEIGHT, 1) or 0) for row in rows])

    def take(self) -> Iterator[tuple[str, Row]]:
        """Yield each distinct row with the name of its store. It has 0 copies if its deletion is stored too."""
        for name, row, copies in self._rows.take_counted():
            yield name, {**row, COPIES: copies}

    def _add_record(self, bucket: object, record: Any, data: bytes) -> None:
        """A record that is none of these is the index or the cursor of a store."""
        if isinstance(record, int):
            self.add_table(f"side {self._sides.get((bucket, record), 0)}", from_bytes(data))
        elif isinstance(record, str) and record.startswith("["):
            self._add_sessions(record, msgspec.msgpack.decode(data))
        elif isinstance(record, tuple) and record[0] != CLOSED and data.startswith(ARROW_STREAM):
            self.add_table(record[0], from_bytes(data))

    def _add_pieces(self, bucket: object, pieces: dict[int, Any]) -> None:
        for number, stored in pieces.items():
            piece = Piece(*stored)
            if piece.data:
                self.add_table(f"side {piece.side}", from_bytes(piece.data))
            else:
                self._sides[bucket, number] = piece.side

    def _add_sessions(self, group: str, spans: Iterable[tuple[int, int]]) -> None:
        sessions = [
            {"group": _parse_group(group), "start": _to_time(start), "end": _to_time(end)} for start, end in spans
        ]
        self._rows.count("sessions", [(session, 1) for session in sessions])

    def _add_ranges(self, key: Any, rows: Iterable[tuple[Any, ...]]) -> None:
        found = [{"group": list(key), "time": _to_time(time), "values": values} for time, *values in rows]
        self._rows.count("ranges", [(row, 1) for row in found])

    def _add_totals(self, totals: dict[Any, Any]) -> None:
        rows = [{"group": _parse_group(group), "totals": list(total)} for group, total in totals.items()]
        self._rows.count("totals", [(row, 1) for row in rows])


def _without_bookkeeping(row: Row) -> Row:
    return {RENAMED.get(name, name): value for name, value in row.items() if name not in BOOKKEEPING}


def _parse_group(group: str) -> object:
    """Return the values of a group's key, or its text if that is not JSON."""
    try:
        return json.loads(group)
    except ValueError:
        return group


def _to_time(microseconds: int) -> datetime | int:
    try:
        return EPOCH + timedelta(microseconds=microseconds)
    except OverflowError:
        return microseconds
