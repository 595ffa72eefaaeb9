"""The publication, which chooses the tables whose changes PostgreSQL sends."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

import psycopg

from rainband import UsageError
from rainband.connectors.postgres.catalog import Catalog, Table, listed

ENTRIES = """
    SELECT pg_class.oid, entry.oid FROM pg_publication JOIN pg_publication_tables USING (pubname)
    JOIN pg_namespace ON nspname = schemaname JOIN pg_class ON relname = tablename AND relnamespace = pg_namespace.oid
    LEFT JOIN pg_publication_rel entry ON prpubid = pg_publication.oid AND prrelid = pg_class.oid WHERE pubname = %s"""
SCHEMA_ENTRIES = """
    SELECT pg_class.oid, entry.oid FROM pg_publication
    JOIN pg_publication_namespace entry ON pnpubid = pg_publication.oid
    JOIN pg_class ON relnamespace = pnnspid WHERE pubname = %s AND pg_class.oid = ANY(%s::oid[])"""
# The column rowfilter exists from version 15 on.
FILTERS = """
    SELECT (quote_ident(schemaname) || '.' || quote_ident(tablename))::regclass::oid, to_json(entry) ->> 'rowfilter'
    FROM pg_publication_tables entry WHERE pubname = %s AND to_json(entry) ->> 'rowfilter' IS NOT NULL"""
OPERATIONS = ("insert", "update", "delete", "truncate")
SENDS = "SELECT pubinsert, pubupdate, pubdelete, pubtruncate FROM pg_publication WHERE pubname = %s"
# Each table with an entry of its own, whether updates or deletes were counted in it, and whether it lacks an identity.
LISTED_TABLES = """
    WITH parts AS (
        SELECT prrelid, coalesce(relid::oid, prrelid) AS part FROM pg_publication
        JOIN pg_publication_rel ON prpubid = pg_publication.oid LEFT JOIN pg_partition_tree(prrelid) ON true
        WHERE pubname = %s AND (pubupdate OR pubdelete))
    SELECT prrelid, prrelid::regclass::text,
        sum(pg_stat_get_tuples_updated(part) + pg_stat_get_tuples_deleted(part)) > 0,
        bool_or(relreplident <> 'f' AND pg_get_replica_identity_index(part) IS NULL)
    FROM parts JOIN pg_class ON oid = part AND relkind = 'r' GROUP BY prrelid"""
# The generated columns in the replica identity of some tables or their partitions, which the publication does not send.
UNSENT_COLUMNS = """
    SELECT root, attname::text FROM unnest(%s::oid[]) AS root LEFT JOIN pg_partition_tree(root) ON true
    JOIN pg_class part ON part.oid = coalesce(relid::oid, root) AND relkind = 'r'
    JOIN pg_attribute ON attrelid = part.oid AND attgenerated <> '' AND NOT attisdropped
    LEFT JOIN pg_index ON indexrelid = pg_get_replica_identity_index(part.oid)
    LEFT JOIN pg_publication publication ON pubname = %s
    LEFT JOIN pg_publication_rel ON prpubid = publication.oid AND prrelid = root
    WHERE (relreplident = 'f' OR attnum = ANY((indkey::int2[])[0:indnkeyatts - 1]))
    AND coalesce(pubupdate OR pubdelete, true)
    AND NOT coalesce(attnum = ANY(prattrs::int2[]), attgenerated = pubgencols, false)"""


class Publication:
    def __init__(self, catalog: Catalog, name: str) -> None:
        self.catalog = catalog
        self.name = name
        self.quoted = listed([name])
        self.server_version = catalog.connection.info.server_version

    def entries(self) -> dict[int, int | None]:
        """The oid of each table, with that of its entry. There is none if it is published with its whole schema."""
        return dict(self.catalog.rows(ENTRIES, self.name))

    def schema_entries(self, oids: Collection[int]) -> dict[int, int]:
        """By the oid of a table, that of the entry that publishes its whole schema."""
        return dict(self.catalog.rows(SCHEMA_ENTRIES, self.name, list(oids))) if self.server_version >= 150000 else {}

    def filters(self) -> dict[int, str]:
        """By the oid of a table, the condition for the rows whose changes it sends."""
        return dict(self.catalog.rows(FILTERS, self.name))

    def left_out(self) -> list[str]:
        """The operations that it does not send."""
        found = self.catalog.rows(SENDS, self.name)
        return [name for row in found for name, is_sent in zip(OPERATIONS, row, strict=True) if not is_sent]

    def blocking_columns(self, oids: Collection[int]) -> dict[int, str]:
        """By the oid of a table, a generated column that makes its updates and deletes fail while it is published."""
        if self.server_version < 180000:
            return {}
        return dict(self.catalog.rows(UNSENT_COLUMNS, list(oids), self.name))

    def add(self, tables: Collection[Table]) -> None:
        blocking = self.blocking_columns([table.oid for table in tables])
        for table in tables:
            if table.oid in blocking:
                problem = (
                    f"publishing the table {table.name} would block its updates, because its replica identity has the "
                    f"generated column {blocking[table.oid]}. It was not published"
                )
                raise UsageError(problem, identity_fix(table))
        name, targets = self.quoted, ", ".join([table.target for table in tables])
        if found := self.catalog.rows("SELECT pubviaroot FROM pg_publication WHERE pubname = %s", self.name):
            if not found[0][0] and any(table.is_partitioned for table in tables):
                fix = f"Omit publication=, or run ALTER PUBLICATION {name} SET (publish_via_partition_root = true)"
                raise UsageError(f"the publication {name} would send partitions under their own names", fix)
            statement = f"ALTER PUBLICATION {name} ADD TABLE {targets}"
        else:
            statement = f"CREATE PUBLICATION {name} FOR TABLE {targets} WITH (publish_via_partition_root = true)"
        try:
            self.catalog.connection.execute(statement)
        except psycopg.errors.InsufficientPrivilege as error:
            raise UsageError(str(error), f"Have the owner run: {statement}") from None

    def remove_obstructed(self, updatable: Collection[int]) -> dict[str, str]:
        """Remove the tables that the application can no longer change because they are published.

        A table stays if it seems to get only inserts, unless a generated column blocks it although it was `updatable`.
        Returns the reason for each removed table, by its name.
        """
        tables = self.catalog.rows(LISTED_TABLES, self.name)
        blocking = self.blocking_columns([oid for oid, *_ in tables])
        reasons = {}
        for oid, name, has_updates, lacks_identity in tables:
            if lacks_identity and has_updates:
                reasons[name] = "has lost its replica identity"
            elif oid in blocking and (has_updates or oid in updatable):
                reasons[name] = f"has the generated column {blocking[oid]} in its replica identity"
        if reasons:
            with suppress(psycopg.errors.InsufficientPrivilege):
                targets = ", ".join([f"ONLY {name}" for name in reasons])
                self.catalog.connection.execute(f"ALTER PUBLICATION {self.quoted} DROP TABLE {targets}")
                return reasons
        return {}


def identity_fix(table: Table) -> str:
    """The advice for a table whose replica identity has a generated column."""
    fix = f"run ALTER TABLE {table.target.removeprefix('ONLY ')} REPLICA IDENTITY DEFAULT"
    if table.is_partitioned:
        fix += ", and likewise for each partition"
    return f"To identify its rows by a primary key, {fix}"
