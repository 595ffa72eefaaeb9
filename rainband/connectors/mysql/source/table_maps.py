"""Parses the TABLE_MAP event, with which each transaction describes its tables. Pure.

With binlog_row_metadata = FULL, it has the column names. So old changes can be read without a history of the schema.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import NamedTuple

from rainband.connectors.mysql.source import values
from rainband.connectors.mysql.source.values import Column, logged_loader
from rainband.sources.capture.changes import Relation

META_BYTES = {
    **dict.fromkeys((values.FLOAT, values.DOUBLE, values.TIMESTAMP, values.DATETIME, values.TIME, values.VECTOR), 1),
    **dict.fromkeys((values.JSON, values.BLOB, values.GEOMETRY, values.COMPRESSED_BLOB), 1),
    **dict.fromkeys((values.VARCHAR, values.BIT, values.DECIMAL, values.CHAR, values.COMPRESSED_VARCHAR), 2),
}
WITH_SIGN = {*values.INTEGER_BYTES, values.FLOAT, values.DOUBLE, values.YEAR, values.DECIMAL}
WITH_CHARSET = {values.VARCHAR, values.VECTOR, values.BLOB, values.CHAR}
WITH_CHARSET |= {values.COMPRESSED_BLOB, values.COMPRESSED_VARCHAR}
# The optional parts of the event.
SIGNS, DEFAULT_CHARSET, CHARSETS, NAMES, SET_LABELS, ENUM_LABELS = 1, 2, 3, 4, 5, 6
KEY, PREFIX_KEY, DEFAULT_LABEL_CHARSET, LABEL_CHARSETS = 8, 9, 10, 11
BINARY_COLLATION = 63
INDEX_COLUMN = re.compile(r"DB_ROW_HASH_\d+|!hidden!.*")  # which the servers append for some indexes


class Layout(NamedTuple):
    """A table, and the size of each cell in its rows. Hidden columns have a size, but are not in `relation`."""

    relation: Relation
    sizes: list[int]


class Cursor:
    """Reads the fields of an event in order. Raises ValueError at the end of its data."""

    def __init__(self, data: bytes, at: int = 0) -> None:
        self.data = data
        self.at = at

    @property
    def has_more(self) -> bool:
        return self.at < len(self.data)

    def take(self, size: int) -> bytes:
        self.at += size
        if self.at > len(self.data):
            raise ValueError("an event is shorter than its contents")
        return self.data[self.at - size : self.at]

    def integer(self, size: int) -> int:
        return int.from_bytes(self.take(size), "little")

    def packed(self) -> int:
        """An integer whose first byte is its value, or else gives its size."""
        first = self.integer(1)
        return self.integer({252: 2, 253: 3, 254: 8}[first]) if first > 251 else first

    def varint(self) -> int:
        """An integer of MySQL's newer events. Each low bit that is set in its first byte adds a byte."""
        first = self.data[self.at]
        size = (~first & (first + 1)).bit_length()
        return self.integer(size) >> min(size, 8)

    def string(self) -> bytes:
        return self.take(self.packed())

    def numbers(self) -> list[int]:
        """All remaining packed integers."""
        numbers = []
        while self.has_more:
            numbers.append(self.packed())
        return numbers


def read_table_name(event: Cursor) -> tuple[str, str]:
    """The database and the table with which the event starts."""
    database = event.take(event.integer(1) + 1)[:-1].decode()
    return database, event.take(event.integer(1) + 1)[:-1].decode()


def read_layout(
    event: Cursor, name: str, kinds: Mapping[str, str], charsets: Mapping[int, str], *, is_mariadb: bool
) -> Layout:
    """The rest of the event. `kinds` has the columns' types in the catalog, and `charsets` is by collation id."""
    codes = list(event.string())
    all_meta = Cursor(event.string())
    metas = [all_meta.take(META_BYTES.get(code, 0)) for code in codes]
    for place, meta in enumerate(metas):
        if codes[place] == values.CHAR and meta[0] in (values.ENUM, values.SET):
            codes[place] = meta[0]
    event.take((len(codes) + 7) // 8)  # which columns are nullable
    parts = {}
    while event.has_more:
        part = event.integer(1)
        parts[part] = event.string()
    if NAMES not in parts:
        raise ValueError(f"it has no column names for {name}, because binlog_row_metadata was not FULL")

    def places(wanted: Collection[int]) -> list[int]:
        return [place for place, code in enumerate(codes) if code in wanted]

    signs = "".join([f"{byte:08b}" for byte in parts.get(SIGNS, b"")])
    unsigned = {place for index, place in enumerate(places(WITH_SIGN)) if signs[index] == "1"}
    texts = places({*WITH_CHARSET, values.GEOMETRY} if is_mariadb else WITH_CHARSET)
    collations = _collations(texts, parts.get(DEFAULT_CHARSET), parts.get(CHARSETS, b""))
    labelled = places({values.ENUM, values.SET})
    collations |= _collations(labelled, parts.get(DEFAULT_LABEL_CHARSET), parts.get(LABEL_CHARSETS, b""))
    labels = _labels(places({values.SET}), parts.get(SET_LABELS, b""))
    labels |= _labels(places({values.ENUM}), parts.get(ENUM_LABELS, b""))
    all_names = Cursor(parts[NAMES])
    names = [all_names.string().decode() for _ in codes]
    sizes = []
    loaders = {}
    for place, column_name in enumerate(names):
        column = Column(
            code=codes[place],
            meta=metas[place],
            is_unsigned=place in unsigned,
            charset=charsets[collations.get(place, BINARY_COLLATION)],
            labels=labels.get(place, []),
            kind=kinds.get(column_name, ""),
        )
        size, loaders[column_name] = logged_loader(column)
        sizes.append(size)
    if len(loaders) < len(names):
        raise ValueError(f"it names a column of {name} twice")
    while INDEX_COLUMN.fullmatch(names[-1]) and names[-1] not in kinds:
        del loaders[names.pop()]
    key = Cursor(parts[KEY]).numbers() if KEY in parts else Cursor(parts.get(PREFIX_KEY, b"")).numbers()[::2]
    return Layout(Relation(0, name, loaders, [names[place] for place in key]), sizes)


def _collations(places: list[int], with_default: bytes | None, listed: bytes) -> dict[int, int]:
    """The event has either a default with exceptions, or a full list."""
    if with_default is None:
        return dict(zip(places, Cursor(listed).numbers(), strict=True))
    default, *pairs = Cursor(with_default).numbers()
    exceptions = {places[index]: collation for index, collation in zip(pairs[::2], pairs[1::2], strict=True)}
    return dict.fromkeys(places, default) | exceptions


def _labels(places: list[int], data: bytes) -> dict[int, list[bytes]]:
    cursor = Cursor(data)
    return {place: [cursor.string() for _ in range(cursor.packed())] for place in places}
