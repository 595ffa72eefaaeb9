"""Refuses a declared column that would be NULL in every row, because a file spells its key in another way."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from sqlglot import exp

from rainband.formats import Fields, Json
from rainband.formats.decoding import keys_in
from rainband.sql.connectors import is_debezium, traits_of
from rainband.sql.plan import Table
from rainband.sql.running.scan.unmatched_columns import FIRST_RECORDS, find_similar
from rainband.sql.syntax import Node

MISSPELT = (
    "none of the first records of {table} has the column {column}, but they have the key {key!r:.80}. Correct the "
    "column's name. If these are two fields, declare both"
)


def selects_all(statements: Sequence[Node]) -> bool:
    """Whether a query has a `*` among its results."""
    selects = [select for statement in statements for select in statement.find_all(exp.Select)]
    return any(select.is_star for select in selects)


def find_misspelt_columns(table: Table, statements: Sequence[Node]) -> Iterator[str]:
    """Yield a problem for each column that the `statements` may use, if the sample has only a similar, unread key."""
    if table.spout is None or table.is_guessed or not traits_of(table).reads_files or is_debezium(table):
        return
    keys = sorted(_sample_keys(table))
    metadata = table.options.get("metadata", ())
    columns = [name for name in table.as_in_source().stored if name not in metadata]
    places = dict(zip(columns, Fields(columns).places_in(keys), strict=True))
    read = {place for column_places in places.values() for place in column_places}
    unread = [key for place, key in enumerate(keys) if place not in read]
    used = {column.name.lower() for statement in statements for column in statement.find_all(exp.Column)}
    for column in columns:
        if not places[column] and (column.lower() in used or selects_all(statements)):
            for key in find_similar(column, unread)[:1]:
                yield MISSPELT.format(table=table.name, column=column, key=key)


def _sample_keys(table: Table) -> Collection[str]:
    block = table.spout.sample(FIRST_RECORDS)
    if block is None or block.columns:  # the header of a CSV file has its own check
        return ()
    if block.keys is not None:
        keys: Collection[str] = block.keys(0)
        return keys
    return keys_in(block.records) if isinstance(block.layout, Json) else ()
