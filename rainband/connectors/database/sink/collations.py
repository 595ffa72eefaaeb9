"""Finds the key columns in which a database takes different texts for equal, so that their rows replace each other."""

from __future__ import annotations

from collections.abc import Iterator

from sqlalchemy import Connection

from rainband.connectors.database.sink.database import Table

MERGES_KEYS = (
    "The key '{column}' of '{table}' has {collation}, which treats different texts as equal, such as those that differ "
    "in {differences}. Their rows overwrite and delete each other. Unless that is intended, give it {exact}"
)
# A unique index may have a collation of its own.
POSTGRES_COLLATIONS = """
    SELECT attname, 'the collation ' || collname FROM pg_attribute JOIN pg_collation ON NOT collisdeterministic
    WHERE attrelid = %s::regclass AND (attcollation = pg_collation.oid OR (attnum, pg_collation.oid) IN (
        SELECT unnest(indkey::int2[]), unnest(indcollation::oid[]) FROM pg_index
        WHERE indrelid = attrelid AND indisunique))"""
POSTGRES_CITEXT = """
    SELECT attname FROM pg_attribute JOIN pg_type AS declared ON declared.oid = atttypid
    JOIN pg_type AS base ON base.oid IN (declared.oid, declared.typbasetype)
    WHERE attrelid = %s::regclass AND base.typname = 'citext'"""
SQLITE_INDEXES = """
    SELECT upper(part.coll) FROM pragma_index_list(?, ?) AS list, pragma_index_xinfo(list.name, ?) AS part
    WHERE list."unique" AND part.key AND part.name = ?"""
# A union compares with the collation of its first column, which no pragma shows.
SQLITE_COLUMN = "SELECT count(*) FROM (SELECT {column} FROM {table} WHERE 0 UNION SELECT 'a' UNION SELECT ?)"


def describe_merging_keys(connection: Connection, table: Table) -> list[str]:
    """Return a notice for each such column in the key of `table`."""
    finders = {"postgresql": _in_postgres, "mysql": _in_mariadb, "mariadb": _in_mariadb, "sqlite": _in_sqlite}
    if not table.key or table.dialect.name not in finders:
        return []
    return [
        MERGES_KEYS.format(column=column, table=table.name, collation=collation, differences=differences, exact=exact)
        for column, collation, differences, exact in finders[table.dialect.name](connection, table)
        if column in table.key
    ]


def _in_postgres(connection: Connection, table: Table) -> Iterator[tuple[str, str, str, str]]:
    name = (table.quoted.replace("%%", "%"),)
    for (column,) in connection.exec_driver_sql(POSTGRES_CITEXT, name).all():
        yield column, "the collation of the type citext", "case", "the type text"
    if (table.dialect.server_version_info or ()) >= (12,):  # before which all collations were exact
        for column, collation in connection.exec_driver_sql(POSTGRES_COLLATIONS, name).all():
            yield column, collation, "case or accents", 'the collation "default"'


def _in_mariadb(connection: Connection, table: Table) -> Iterator[tuple[str, str, str, str]]:
    exact = f"the collation {exact_collation(table.dialect)}"
    for column, sql_type, collation, *_ in connection.exec_driver_sql(f"SHOW FULL COLUMNS FROM {table.quoted}").all():
        # The sink itself compares the members of an ENUM or a SET.
        if not collation or collation.endswith(("nopad_bin", "0900_bin")) or sql_type[:3] in ("enu", "set"):
            continue
        if collation != "binary":
            differences = "case, accents or trailing spaces" if collation.endswith("_ci") else "trailing spaces"
            yield column, f"the collation {collation}", differences, exact


def exact_collation(dialect: object) -> str:
    """The collation of MariaDB or MySQL that ignores neither case, accents nor trailing spaces."""
    return "utf8mb4_nopad_bin" if getattr(dialect, "is_mariadb", False) else "utf8mb4_0900_bin"


def _in_sqlite(connection: Connection, table: Table) -> Iterator[tuple[str, str, str, str]]:
    schema = table.schema or "main"
    for column in filter(table.columns.__contains__, table.key):
        indexed = connection.exec_driver_sql(SQLITE_INDEXES, (table.name, schema, schema, column)).scalars().all()
        union = SQLITE_COLUMN.format(column=table.quote(column), table=table.quoted)
        for collation, twin, differences in ("NOCASE", "A", "case"), ("RTRIM", "a ", "trailing spaces"):
            if collation in indexed or connection.exec_driver_sql(union, (twin,)).scalar() == 1:
                yield column, f"the collation {collation}", differences, "the collation BINARY"
