"""Turns the cells of the binlog, and those of a SELECT, into the same Python values. Pure."""

from __future__ import annotations

import codecs
import json
import struct
import zlib
from base64 import b64encode
from collections.abc import Callable
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from functools import partial
from ipaddress import IPv4Address, IPv6Address
from typing import Any, NamedTuple
from uuid import UUID

Load = Callable[[bytes], Any]
from_bytes = int.from_bytes  # looking it up for each cell takes as long as calling it

# The type codes of the binlog.
TINY, SHORT, LONG, FLOAT, DOUBLE, LONGLONG, INT24, DATE, YEAR, VARCHAR, BIT = 1, 2, 3, 4, 5, 8, 9, 10, 13, 15, 16
TIMESTAMP, DATETIME, TIME, COMPRESSED_BLOB, COMPRESSED_VARCHAR, VECTOR, JSON = 17, 18, 19, 140, 141, 242, 245
DECIMAL, ENUM, SET, BLOB, CHAR, GEOMETRY = 246, 247, 248, 252, 254, 255

INTEGER_BYTES = {TINY: 1, SHORT: 2, INT24: 3, LONG: 4, LONGLONG: 8}
INTEGER_TYPES = ("tinyint", "smallint", "mediumint", "int", "bigint")
DIGIT_BYTES = (0, 1, 1, 2, 2, 3, 3, 4, 4, 4)
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
FLOAT_LIMIT = 3.4028235677973366e38
JSON_NUMBERS = {5: "<h", 6: "<H", 7: "<i", 8: "<I", 9: "<q", 10: "<Q", 11: "<d"}
# MySQL's latin1 is Windows-1252 with its five holes filled.
LATIN1 = "".join([bytes([byte]).decode("cp1252", "ignore") or chr(byte) for byte in range(256)])
CODECS = {"ucs2": "utf-16-be", "utf16": "utf-16-be", "utf16le": "utf-16-le", "utf32": "utf-32-be"}
CODECS |= {"koi8r": "koi8-r", "koi8u": "koi8-u", "macce": "mac-latin2", "euckr": "cp949"}


class Column(NamedTuple):
    """A column as the binlog describes it.

    `kind` is the name of its type in the catalog, because the log has MariaDB's UUID, INET and VECTOR as plain bytes.
    """

    code: int
    meta: bytes
    is_unsigned: bool
    charset: str
    labels: list[bytes]
    kind: str


def text_loader(charset: str) -> Load:
    """The loader for a character set. It raises LookupError if Python lacks that one."""
    if charset == "binary":
        return bytes
    if charset.startswith("utf8"):
        return bytes.decode
    if charset == "latin1":
        return lambda cell: codecs.charmap_decode(cell, "strict", LATIN1)[0]
    return partial(bytes.decode, encoding=CODECS.get(charset, charset))


def selected_loader(kind: str, charset: str) -> Load:
    """The loader for a column in the result of a SELECT. FLOAT and DOUBLE must be selected as DOUBLE."""
    text = text_loader(charset)
    loaders: dict[str, Load] = {
        **dict.fromkeys((*INTEGER_TYPES, "year"), int),
        "float": lambda cell: _shortest_float(float(cell)),
        "double": float,
        "decimal": lambda cell: Decimal(cell.decode()),
        "bit": from_bytes,
        "set": lambda cell: text(cell).split(b"," if charset == "binary" else ",") if cell else [],
        "json": json.loads,
        "date": partial(_parse_date, date),
        "datetime": partial(_parse_date, datetime),
        "timestamp": lambda cell: _parse_date(datetime, cell + b"Z"),
        "time": _parse_time,
        "vector": _vector,
        "uuid": lambda cell: UUID(cell.decode()),
        "inet4": bytes.decode,
        "inet6": lambda cell: str(IPv6Address(cell.decode())),
    }
    return loaders.get(kind, text)


def logged_loader(column: Column) -> tuple[int, Load]:
    """The size and the loader of a column's cells in the binlog. Raises ValueError for an unknown type.

    A negative size means that each cell starts with its length, in that many bytes.
    """
    code, meta = column.code, column.meta
    if code in INTEGER_BYTES:
        is_signed = not column.is_unsigned
        return INTEGER_BYTES[code], lambda cell: from_bytes(cell, "little", signed=is_signed)
    if code == FLOAT:
        return 4, lambda cell: _shortest_float(struct.unpack("<f", cell)[0])
    if code == DOUBLE:
        return 8, lambda cell: struct.unpack("<d", cell)[0]
    if code == DECIMAL:
        return _decimal_loader(precision=meta[0], scale=meta[1])
    if code == YEAR:
        return 1, lambda cell: cell[0] and 1900 + cell[0]
    if code == DATE:
        return 3, _date
    if code in (TIMESTAMP, DATETIME, TIME):
        size, load = {TIMESTAMP: (4, _timestamp), DATETIME: (5, _datetime), TIME: (3, _time)}[code]
        return size + (meta[0] + 1) // 2, load
    if code == BIT:
        return meta[1] + (meta[0] > 0), from_bytes
    if code == JSON:
        return -meta[0], lambda cell: _json(cell[0], cell, 1) if cell else None
    if code in (GEOMETRY, VECTOR):
        return -meta[0], bytes if code == GEOMETRY else _vector
    return _string_loader(column)


def _string_loader(column: Column) -> tuple[int, Load]:
    code, meta = column.code, column.meta
    text = _vector if column.kind == "vector" else text_loader(column.charset)
    load = (lambda cell: text(_decompress(cell))) if code in (COMPRESSED_BLOB, COMPRESSED_VARCHAR) else text
    if code in (BLOB, COMPRESSED_BLOB):
        return -meta[0], load
    if code in (VARCHAR, COMPRESSED_VARCHAR):
        return -2 if meta[1] else -1, load
    if code == ENUM:
        labels = [b"", *column.labels]
        return meta[1], lambda cell: text(labels[from_bytes(cell, "little")])
    if code == SET:
        bits = [(1 << index, label) for index, label in enumerate(column.labels) if label]  # as in a SELECT
        return meta[1], lambda cell: [text(label) for bit, label in bits if from_bytes(cell, "little") & bit]
    if code != CHAR:
        raise ValueError(f"a column has the unknown type {code}, which may be a time format from before MySQL 5.6")
    length = meta[1] | ((meta[0] & 0x30) ^ 0x30) << 4
    if column.charset != "binary":
        return -1 if length < 256 else -2, text
    fixed: dict[tuple[str, int], Load] = {
        ("uuid", 16): lambda cell: UUID(bytes=cell),
        ("inet4", 4): lambda cell: str(IPv4Address(cell)),
        ("inet6", 16): lambda cell: str(IPv6Address(cell)),
    }
    convert = fixed.get((column.kind, length), bytes)
    return -1, lambda cell: convert(cell.ljust(length, b"\0"))  # the log leaves out trailing zeros


def _decompress(cell: bytes) -> bytes:
    """The value of a COMPRESSED column in MariaDB."""
    if not cell or not cell[0]:
        return cell[1:]
    return zlib.decompress(cell[1 + (cell[0] & 7) :], -zlib.MAX_WBITS if cell[0] & 8 else zlib.MAX_WBITS)


def _shortest_float(number: float) -> float:
    """The number with the fewest digits that is the same FLOAT: 0.1, not 0.10000000149."""
    packed = struct.pack("<f", number)
    for digits in range(6, 10):
        rounded = float(f"{number:.{digits}g}")
        if abs(rounded) < FLOAT_LIMIT and struct.pack("<f", rounded) == packed:
            return rounded
    return number


def _vector(cell: bytes) -> list[float]:
    return list(struct.unpack(f"<{len(cell) // 4}f", cell))


def _decimal_loader(precision: int, scale: int) -> tuple[int, Load]:
    """A DECIMAL is stored in groups of nine digits, with the remaining digits at both ends."""
    whole = precision - scale
    digit_counts = [count for count in (whole % 9, *[9] * (whole // 9 + scale // 9), scale % 9) if count]
    size = sum([DIGIT_BYTES[count] for count in digit_counts])
    groups = []
    shift = 8 * size
    for count in digit_counts:
        shift -= 8 * DIGIT_BYTES[count]
        groups.append((shift, (1 << 8 * DIGIT_BYTES[count]) - 1, 10**count))
    sign_bit = 1 << 8 * size - 1
    exponent = f"E-{scale}"

    def load(cell: bytes) -> Decimal:
        bits = from_bytes(cell) ^ sign_bit
        is_negative = bits & sign_bit
        if is_negative:
            bits = ~bits
        number = 0
        for shift, mask, factor in groups:
            number = number * factor + (bits >> shift & mask)
        return Decimal(str(-number if is_negative else number) + exponent)

    return size, load


# Dates and times. A zero or invalid date, such as 0000-00-00 or 2021-02-30, is None.


def _parse_date(kind: type[date], cell: bytes) -> date | None:
    try:
        return kind.fromisoformat(cell.decode())
    except ValueError:
        return None


def _parse_time(cell: bytes) -> timedelta:
    hours, minutes, seconds = cell.lstrip(b"-").split(b":")
    span = timedelta(hours=int(hours), minutes=int(minutes), microseconds=int(Decimal(seconds.decode()) * 10**6))
    return -span if cell.startswith(b"-") else span


def _date(cell: bytes) -> date | None:
    bits = from_bytes(cell, "little")
    try:
        return date(bits >> 9, bits >> 5 & 15, bits & 31)
    except ValueError:
        return None


def _microseconds(fraction: bytes) -> int:
    return from_bytes(fraction) * (0, 10_000, 100, 1)[len(fraction)]


def _timestamp(cell: bytes) -> datetime | None:
    return EPOCH + timedelta(0, from_bytes(cell[:4]), _microseconds(cell[4:])) if any(cell) else None


def _datetime(cell: bytes) -> datetime | None:
    bits = from_bytes(cell[2:5])
    year, month = divmod(from_bytes(cell[:3]) >> 6 & 0x1FFFF, 13)
    fraction = _microseconds(cell[5:]) if len(cell) > 5 else 0
    try:
        return datetime(year, month, bits >> 17 & 31, bits >> 12 & 31, bits >> 6 & 63, bits & 63, fraction)
    except ValueError:
        return None


def _time(cell: bytes) -> timedelta:
    """The seconds and their fraction form one signed number."""
    signed = from_bytes(cell) - (1 << 8 * len(cell) - 1)
    magnitude = abs(signed).to_bytes(len(cell))
    bits = from_bytes(magnitude[:3])
    span = timedelta(0, 3600 * (bits >> 12) + 60 * (bits >> 6 & 63) + (bits & 63), _microseconds(magnitude[3:]))
    return -span if signed < 0 else span


# MySQL's binary JSON, with the results that `json.loads` gives for its text.


def _json(kind: int, data: bytes, at: int) -> Any:
    if kind <= 3:
        return _json_container(data, at, is_object=kind <= 1, is_large=bool(kind & 1))
    if kind == 4:
        return (None, True, False)[data[at]]
    if kind in JSON_NUMBERS:
        return struct.unpack_from(JSON_NUMBERS[kind], data, at)[0]
    if kind == 12:
        return _json_bytes(data, at).decode()
    if kind == 15:
        return _json_opaque(data[at], _json_bytes(data, at + 1))
    raise ValueError(f"a JSON value has the unknown type {kind}")


def _json_container(data: bytes, at: int, *, is_object: bool, is_large: bool) -> Any:
    form, size = ("<I", 4) if is_large else ("<H", 2)
    (count,) = struct.unpack_from(form, data, at)
    entries = at + 2 * size + (count * (size + 2) if is_object else 0)
    values = []
    for entry in range(entries, entries + count * (size + 1), size + 1):
        is_inline = data[entry] in (4, 5, 6) or (is_large and data[entry] in (7, 8))
        start = entry + 1 if is_inline else at + struct.unpack_from(form, data, entry + 1)[0]
        if start <= entry:
            raise ValueError("a JSON value contains itself")
        values.append(_json(data[entry], data, start))
    if not is_object:
        return values
    places = struct.iter_unpack(f"{form}H", data[at + 2 * size : entries])
    keys = [data[at + start : at + start + length].decode() for start, length in places]
    return dict(zip(keys, values, strict=True))


def _json_bytes(data: bytes, at: int) -> bytes:
    length = 0
    for shift in range(0, 35, 7):
        length |= (data[at] & 127) << shift
        at += 1
        if data[at - 1] < 128:
            break
    return data[at : at + length]


def _json_opaque(code: int, body: bytes) -> Any:
    """A DECIMAL, a time or a BLOB within JSON, as JSON_OBJECT('price', price) stores it."""
    if code == DECIMAL:
        _, load = _decimal_loader(precision=body[0], scale=body[1])
        return json.loads(f"{load(body[2:]):f}")
    if code not in (7, DATE, 11, 12):  # these are the older codes of TIMESTAMP, TIME and DATETIME
        text = b64encode(body).decode()
        return f"base64:type{code}:" + "\n".join([text[at : at + 76] for at in range(0, len(text), 76)])
    signed = from_bytes(body, "little", signed=True)
    bits, fraction = divmod(abs(signed), 1 << 24)
    minutes = f":{bits >> 6 & 63:02}:{bits & 63:02}.{fraction:06}"
    if code == 11:
        return f"{'-' if signed < 0 else ''}{bits >> 12:02}{minutes}"
    year, month = divmod(bits >> 22, 13)
    day = f"{year:04}-{month:02}-{bits >> 17 & 31:02}"
    return day if code == DATE else f"{day} {bits >> 12 & 31:02}{minutes}"
