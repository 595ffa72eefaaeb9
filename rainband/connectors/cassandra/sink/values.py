"""Which values fit the types of Cassandra."""

from __future__ import annotations

from datetime import time, timedelta
from typing import Any

from rainband import TopologyContext, UsageError
from rainband.connectors.cassandra.connection import quoted
from rainband.connectors.column_stores import values as fits
from rainband.connectors.column_stores.values import Column, Fit
from rainband.formats.intervals import parse_interval
from rainband.formats.schema.exactness import single_of

INDEXED_ITEM_MAX = single_of(1e17)


def _ascii(value: Any) -> Any:
    if not (text := fits.TEXT(value)).isascii():
        raise ValueError("it is not ASCII")
    return text


def _time_uuid(value: Any) -> Any:
    if (uuid := fits.UUIDS(value)).version != 1:
        raise ValueError("it is not of version 1")
    return uuid


def _time_of_day(value: Any) -> time:
    if type(value) is not time or value.tzinfo is not None:
        raise TypeError("it is not a time of day without a zone")
    return value


def _duration(value: Any) -> Any:
    from cassandra.util import Duration

    if type(value) is str and (interval := parse_interval(value)):  # which may have months
        if min(interval) < 0 < max(interval):
            raise ValueError("its parts have different signs")
        return Duration(interval.months, interval.days, SIMPLE["bigint"](interval.microseconds * 1000))
    if type(value) is not timedelta:
        raise TypeError("it is not a timedelta")
    return Duration(0, 0, SIMPLE["bigint"](value // timedelta.resolution * 1000))


IP = fits.address()
SIMPLE: dict[str, Fit] = {
    "ascii": Fit(_ascii), "bigint": fits.whole(64), "blob": fits.BYTES, "boolean": fits.TRUTH,
    "date": fits.days(at_1970=2**31), "decimal": fits.decimal(), "double": fits.DOUBLE, "duration": Fit(_duration),
    "float": fits.SINGLE, "inet": Fit(lambda value: str(IP(value))), "int": fits.whole(32), "smallint": fits.whole(16),
    "text": fits.TEXT, "time": Fit(_time_of_day), "timestamp": fits.ticks(3), "timeuuid": Fit(_time_uuid),
    "tinyint": fits.whole(8), "uuid": fits.UUIDS, "varchar": fits.TEXT, "varint": fits.whole(8 * 1024),
}  # fmt: skip


def _fit_of(kind: Any) -> Fit:
    from cassandra.cqltypes import TupleType, VectorType

    if issubclass(kind, VectorType):
        return fits.items(_fit_of(kind.subtype), size=kind.vector_size)
    parts = list(map(_fit_of, kind.subtypes))
    if issubclass(kind, TupleType):  # as user-defined types are
        return fits.record(kind.fieldnames or (), [part.or_none() for part in parts])
    if kind.typename in ("list", "set"):
        return fits.items(parts[0], are_unique=kind.typename == "set")
    if kind.typename == "map":
        return fits.pairs(*parts)
    if kind.typename not in SIMPLE:
        raise UsageError(f"rainband cannot write values of the Cassandra type {kind.typename}", "Use another type")
    return SIMPLE[kind.typename]


def _similarity_of(column: str, table: Any) -> str:
    """How the index on a column of vectors compares them, or "" if the column has no index."""
    for index in table.indexes.values():
        if index.index_options.get("target") in (column, quoted(column)):
            return str(index.index_options.get("similarity_function", "cosine")).lower()
    return ""


def has_vector_index(table: Any) -> bool:
    vectors = [name for name, column in table.columns.items() if column.cql_type.startswith("vector<")]
    return any(_similarity_of(name, table) for name in vectors)


def _indexable(vectors: Fit, similarity: str) -> Fit:
    """For a vector that its index cannot take, Cassandra gives the same error as for an outage."""

    def convert(value: Any) -> Any:
        vector = vectors.convert(value)
        if not all(abs(item) <= INDEXED_ITEM_MAX for item in vector):
            raise ValueError("its index does not accept NaN or numbers beyond 1e17")
        if similarity == "cosine" and not any(vector):
            raise ValueError("its index compares by cosine, which is undefined for a zero vector")
        return vector

    return Fit(convert)


def columns_of(statement: Any, table: Any) -> dict[str, Column]:
    """The columns of `table` for which a prepared statement takes values. Those of the key take no None."""
    key, columns = [column.name for column in table.primary_key], {}
    for marker in statement.column_metadata:
        if marker.name in table.columns:
            fit = _fit_of(marker.type)
            if hasattr(marker.type, "vector_size") and (similarity := _similarity_of(marker.name, table)):
                fit = _indexable(fit, similarity)
            fit = fit if marker.name in key else fit.or_none()
            columns[marker.name] = Column(marker.name, table.columns[marker.name].cql_type, fit)
    return columns


def warn_of_decimal_keys(table: Any, context: TopologyContext, said: set[str]) -> None:
    """Cassandra finds a partition by its bytes. One spelling for all would miss the rows that are stored in another."""
    for name in {column.name for column in table.partition_key if column.cql_type == "decimal"} - said:
        said.add(name)
        context.report_notice(
            f"The partition key '{name}' of '{table.name}' is a decimal, so Cassandra treats 1.5 and 1.50 as two keys. "
            "Give all its values the same number of places"
        )
