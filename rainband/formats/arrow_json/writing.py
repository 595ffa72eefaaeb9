"""Writes an Arrow table as JSON Lines, with `writer.c` if that is compiled. The bytes are those of `json_lines`."""

from __future__ import annotations

from enum import IntEnum
from functools import lru_cache
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from rainband.formats.json.writing import encode_objects, json_column, json_lines
from rainband.topology.rows.table_rows import TableRows, list_values

try:
    from rainband.formats.arrow_json.writer import write_lines
except ImportError:
    write_lines = None  # type: ignore[assignment]

ROWS_AT_ONCE = 4096
DOUBLE_MIN = 1e-4  # of the magnitudes that the writer formats, as in `doubles.h`
DOUBLE_LIMIT = 1e15


class Kind(IntEnum):
    """The types that the writer formats, as in `writer.c`. An ENCODED column has a line of JSON for each value."""

    BOOLEAN = 0
    INTEGER = 1
    DECIMAL = 2
    TEXT = 3
    DATE = 4
    TIMESTAMP = 5
    ENCODED = 6
    DOUBLE = 7


class Column(NamedTuple):
    """A column for the writer. Its buffers are Arrow's, or empty, and its first value is at the index `start`.

    `prefix` is all that precedes a value: a brace or a comma, the key, and a colon. A timestamp has the `separator`
    between its date and its time, and ends with `zone`.
    """

    kind: Kind
    prefix: bytes
    values: Any
    validity: Any = b""
    offsets: Any = b""
    start: int = 0
    scale: int = 0
    separator: bytes = b" "
    zone: bytes = b""


def encode_table(rows: TableRows, times: str | None) -> list[bytes]:
    """Return pieces with one line for each row, treating `times` as `Json` does. Raises ValueError or TypeError."""
    if write_lines is not None:
        pieces = _write_batches(pa.table(rows.arrays), times)
        if pieces is not None:
            return pieces
    return [json_lines(part.to_columns(), times) for part in rows.split()]


def _write_batches(table: Any, times: str | None) -> list[bytes] | None:
    prefixes = _make_prefixes(tuple(table.column_names))
    pieces = []
    for start in range(0, len(table), ROWS_AT_ONCE):
        batch = table.slice(start, ROWS_AT_ONCE)
        named_arrays = zip(batch.column_names, prefixes, batch.columns, strict=True)
        columns = [_describe_column(name, prefix, array, times) for name, prefix, array in named_arrays]
        lines = write_lines(tuple(columns), len(batch))
        if lines is None:
            return None
        pieces.append(lines)
    return pieces


@lru_cache(maxsize=256)
def _make_prefixes(names: tuple[str, ...]) -> list[bytes]:
    keys = encode_objects(list(names), None).splitlines()
    return [(b"," if index else b"{") + key + b":" for index, key in enumerate(keys)]


def _describe_column(name: str, prefix: bytes, chunks: Any, times: str | None) -> Column:
    kind = _choose_kind(chunks, times)
    if kind is Kind.ENCODED:
        return Column(kind, prefix, encode_objects(_list_json_values(name, chunks, times), times))
    array = chunks.chunk(0) if chunks.num_chunks == 1 else pa.concat_arrays(chunks.chunks)
    if kind is Kind.INTEGER and array.type != pa.int64():
        array = array.cast(pa.int64())
    validity, *offsets, values = [b"" if buffer is None else buffer for buffer in array.buffers()]
    zone = b"Z" if times == "iso" else b"+00:00"
    return Column(
        kind=kind,
        prefix=prefix,
        values=values,
        validity=validity,
        offsets=offsets[0] if offsets else b"",
        start=array.offset,
        scale=array.type.scale if kind is Kind.DECIMAL else 0,
        separator=b"T" if times == "iso" else b" ",
        zone=zone if kind is Kind.TIMESTAMP and array.type.tz else b"",
    )


def _list_json_values(name: str, chunks: Any, times: str | None) -> list[Any]:
    """Return the values for msgspec. Finite doubles need no conversion, and Arrow checks that for all at once."""
    values = list_values(chunks)
    if pa.types.is_float64(chunks.type) and pc.all(pc.is_finite(chunks)).as_py():
        return values
    return json_column(name, values, times)


def _choose_kind(chunks: Any, times: str | None) -> Kind:
    arrow_type = chunks.type
    if pa.types.is_string(arrow_type):
        return Kind.TEXT
    if pa.types.is_integer(arrow_type) and not pa.types.is_uint64(arrow_type):
        return Kind.INTEGER
    if pa.types.is_float64(arrow_type) and _are_plain_doubles(chunks):
        return Kind.DOUBLE
    if pa.types.is_boolean(arrow_type):
        return Kind.BOOLEAN
    if pa.types.is_decimal128(arrow_type):
        return Kind.DECIMAL
    if pa.types.is_date32(arrow_type):
        return Kind.DATE
    if pa.types.is_timestamp(arrow_type) and arrow_type.unit == "us" and times != "ms":
        return Kind.TIMESTAMP
    return Kind.ENCODED


def _are_plain_doubles(chunks: Any) -> bool:
    """Whether all are finite and need no exponent. The spelling of the others is left to msgspec."""
    magnitudes = np.abs(chunks.drop_null().to_numpy())
    is_within = (magnitudes >= DOUBLE_MIN) & (magnitudes < DOUBLE_LIMIT)
    return bool(np.all(is_within | (magnitudes == 0)))
