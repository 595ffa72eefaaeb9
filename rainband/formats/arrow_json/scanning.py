"""Reads the plain records among JSON objects into an Arrow table, with `scanner.c`.

A record is plain if it is strictly valid, has a value for some column, and writes each value in the usual way.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from enum import IntEnum
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from rainband.formats.splitting import JoinedLines

try:
    from rainband.formats.arrow_json.scanner import scan_records
except ImportError:
    scan_records = None  # type: ignore[assignment]

INTEGER_MAX = 2**63 - 1
NAME_END = b"\xff"


class Kind(IntEnum):
    """The types that the scanner reads, as in `columns.h`."""

    BOOLEAN = 0
    INTEGER = 1
    FLOAT = 2
    DOUBLE = 3
    DECIMAL = 4
    TEXT = 5
    UUID = 6
    DATE = 7
    TIMESTAMP = 8
    LIST = 9
    STRUCT = 10


class Plan(NamedTuple):
    """How the scanner reads a column.

    `width` is the size of each value in bytes, if that is fixed. An integer lies between `minimum` and `maximum`, and a
    decimal has up to `maximum` digits before its point. `fields` has the index of each child of a struct, by its name.
    """

    kind: Kind
    width: int = 0
    scale: int = 0
    minimum: int = 0
    maximum: int = 0
    fields: dict[bytes, int] = {}
    children: tuple[Any, ...] = ()


SIMPLE_PLANS = {
    pa.bool_(): Plan(Kind.BOOLEAN, width=1),
    pa.float32(): Plan(Kind.FLOAT, width=4),
    pa.float64(): Plan(Kind.DOUBLE, width=8),
    pa.string(): Plan(Kind.TEXT),
    pa.date32(): Plan(Kind.DATE, width=4),
}


class Scanned(NamedTuple):
    """The `table` of the plain records, and the indexes of the `others`."""

    table: Any
    others: list[int]
    joined_keys: bytes

    def list_unread_keys(self) -> list[str]:
        """Return the top-level keys that are not columns. Those of the other records may be missing."""
        return [key.decode() for key in self.joined_keys.split(NAME_END)[:-1]]


class JsonScanner:
    """Reads tables with an Arrow `schema`. The text columns that are named in `uuids` take only UUIDs."""

    def __init__(self, schema: Any, uuids: Collection[str] = ()) -> None:
        self.schema = schema
        self.plan: Plan | None = None
        if scan_records is not None:
            with suppress(NotImplementedError):
                self.plan = _plan_struct(schema, uuids)

    def scan(self, parts: Sequence[Sequence[Any]], *, allows_other_keys: bool, others_max: int) -> Scanned | None:
        """Read each of the `parts`, which are sequences of records.

        Returns None if more than `others_max` records are not plain, if a column has a type that the scanner does not
        read, or if it is not compiled.
        """
        if self.plan is None:
            return None
        inputs = tuple([part.data if isinstance(part, JoinedLines) else tuple(part) for part in parts])
        result = scan_records(self.plan, inputs, allows_other_keys, others_max)
        if result is None:
            return None
        (_, _, _, *columns), joined_keys, others = result
        arrays = list(map(_make_array, self.schema.types, columns))
        return Scanned(pa.Table.from_arrays(arrays, schema=self.schema), others, joined_keys)


def _plan_struct(fields: Any, uuids: Collection[str] = ()) -> Plan:
    indexes = {field.name.encode(): index for index, field in enumerate(fields)}
    children = [Plan(Kind.UUID) if field.name in uuids else _plan_column(field.type) for field in fields]
    return Plan(Kind.STRUCT, fields=indexes, children=tuple(children))


def _plan_column(kind: Any) -> Plan:
    """Raises NotImplementedError for a type that the scanner does not read."""
    if pa.types.is_integer(kind):
        limits = np.iinfo(str(kind))
        return Plan(Kind.INTEGER, width=kind.byte_width, minimum=limits.min, maximum=min(limits.max, INTEGER_MAX))
    if pa.types.is_decimal128(kind):
        return Plan(Kind.DECIMAL, width=kind.byte_width, scale=kind.scale, maximum=kind.precision - kind.scale)
    if pa.types.is_timestamp(kind) and kind.unit == "us":
        return Plan(Kind.TIMESTAMP, width=kind.byte_width)
    if pa.types.is_list(kind):
        return Plan(Kind.LIST, children=(_plan_column(kind.value_type),))
    if pa.types.is_struct(kind):
        return _plan_struct(kind)
    if kind in SIMPLE_PLANS:
        return SIMPLE_PLANS[kind]
    raise NotImplementedError(kind)


def _make_array(kind: Any, column: list[Any]) -> Any:
    validity, offsets, values, *children = column
    buffers = [_pack_bits(validity) if 0 in validity else None]
    if offsets:
        buffers.append(pa.py_buffer(offsets))
    if not children:
        buffers.append(_pack_bits(values) if pa.types.is_boolean(kind) else pa.py_buffer(values))
    arrays = [_make_array(kind.field(index).type, child) for index, child in enumerate(children)]
    return pa.Array.from_buffers(kind, len(validity), buffers, children=arrays or None)


def _pack_bits(flags: bytes) -> Any:
    return pa.py_buffer(np.packbits(np.frombuffer(flags, np.uint8), bitorder="little"))
