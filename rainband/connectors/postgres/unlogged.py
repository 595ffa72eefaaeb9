"""Notices what changes the rows of a table although PostgreSQL sends no changes for it, by comparing its catalog."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import NamedTuple

import psycopg

from rainband.connectors.postgres.catalog import Catalog, Table

# TRUNCATE gives a table a new file and forgets its number of rows. VACUUM FULL and ALTER TABLE count them.
PARTS = """
    WITH RECURSIVE tree(part, age) AS (
        SELECT %s::oid, 0 UNION SELECT inhrelid, age(pg_inherits.xmin)
        FROM tree JOIN pg_inherits ON inhparent = part JOIN pg_class ON oid = inhrelid AND relispartition)
    SELECT oid, oid::regclass::text, relfilenode, reltuples <= 0, age
    FROM tree JOIN pg_class ON oid = part AND relkind = 'r'"""
COLUMNS = """
    SELECT attname, max(xmin::text) FILTER (WHERE attrelid = %s), bool_or(atthasmissing) FROM pg_attribute
    WHERE attrelid = ANY(%s::oid[]) AND attnum > 0 AND NOT attisdropped GROUP BY attname"""


class Part(NamedTuple):
    """A table that holds rows. `age` counts the transactions since it became a partition."""

    name: str
    file: int
    seems_empty: bool
    age: int


class Shape(NamedTuple):
    """`columns` has the transaction that last altered each, and whether it was filled in with a default."""

    parts: dict[int, Part]
    columns: dict[str, tuple[str, bool]]


def shape_of(catalog: Catalog, table: Table) -> Shape:
    parts = {oid: Part(*rest) for oid, *rest in catalog.rows(PARTS, table.oid)}
    columns = catalog.rows(COLUMNS, table.oid, [table.oid, *parts])
    return Shape(parts, {name: (altered, is_filled) for name, altered, is_filled in columns})


def unlogged_changes(catalog: Catalog, old: Shape, new: Shape, wanted: Collection[str]) -> Iterator[str]:
    """What has happened in between, to partitions and to the `wanted` columns."""
    for oid in old.parts.keys() - new.parts.keys():
        yield f"the partition {old.parts[oid].name} was detached or dropped"
    for oid in new.parts.keys() - old.parts.keys():
        if _had_rows(catalog, new.parts[oid]):
            yield f"the partition {new.parts[oid].name} was attached with rows"
    kept = old.parts.keys() & new.parts.keys()
    rewritten = [new.parts[oid] for oid in kept if new.parts[oid].file != old.parts[oid].file]
    if len(rewritten) < len(kept):  # or else the whole table was truncated, which is a change
        yield from [f"the partition {part.name} was truncated" for part in rewritten if part.seems_empty]
    for name in wanted:
        (before, was_filled), (now, is_filled) = old.columns.get(name, ("", False)), new.columns.get(name, ("", False))
        if now != before and (rewritten or is_filled > was_filled):
            yield f"ALTER TABLE has filled in or converted the column {name}"


def _had_rows(catalog: Catalog, part: Part) -> bool:
    """Whether its first row is older than its place among the partitions."""
    with suppress(psycopg.errors.InsufficientPrivilege, psycopg.errors.UndefinedTable):
        return any(age > part.age for (age,) in catalog.rows(f"SELECT age(xmin) FROM {part.name} LIMIT 1"))
    return False
