"""The position of `PostgresChanges`, and the tuple as which it is stored. Pure."""

from __future__ import annotations

from typing import Any, NamedTuple

from rainband.connectors.postgres.history import Mark, Timeline


class KnownTable(NamedTuple):
    """`last` is the last key that was copied: () before the first, and None after the last. `key` has the name and
    type of each of its columns. `entry` is the oid of the table's entry in the publication, if it has its own."""

    name: str
    oid: int
    last: Any
    key: tuple[tuple[str, str], ...] | None = None
    entry: int | None = None


class Position(NamedTuple):
    """`place` is an LSN and the number of a change. Releases before 0.2 stored nothing behind `host`.

    `columns` has the numbers of each table's columns, by its oid. They are stored like a table with the oid 0.
    `updatable`, which is stored as that table's key, has the oids of the tables in which no generated column has
    blocked updates. `schema_entries`, which is stored as its entry, pairs the oid of a table with that of the entry
    that publishes its schema.
    """

    place: tuple[int, int]
    tables: list[KnownTable]
    host: str
    timeline: Timeline | None = None
    publication: str = ""
    mark: Mark | None = None
    columns: tuple[tuple[int, tuple[tuple[str, int], ...]], ...] = ()
    updatable: Any = ()
    schema_entries: Any = ()

    def stored(self) -> tuple[Any, ...]:
        tables = [*self.tables, KnownTable("", 0, self.columns, self.updatable, self.schema_entries)]
        copied, rest = tuple([table[:3] for table in tables]), tuple([table[3:] for table in tables])
        timeline, mark = tuple(self.timeline or ()), tuple(self.mark or ())
        return (*self.place, copied, self.host, timeline, self.publication, mark, rest)


def position_of(stored: tuple[Any, ...]) -> Position:
    lsn, number, copied, host, *more = stored
    if not more:
        return Position((lsn, number), [KnownTable(*table) for table in copied], host)
    timeline, publication, mark, rest = more
    tables = [KnownTable(*table, *facts) for table, facts in zip(copied, rest, strict=True)]
    extra = tables.pop() if tables[-1].oid == 0 else KnownTable("", 0, ())
    position = Position((lsn, number), tables, host, Timeline(*timeline), publication, Mark(*mark))
    return position._replace(columns=extra.last, updatable=extra.key or (), schema_entries=extra.entry or ())
