"""Loads static tables, from files and databases, when a task starts."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace

import duckdb

from rainband import RainbandError, TopologyContext
from rainband.formats.decoding import Decoder
from rainband.formats.fields import Fields
from rainband.sql.connectors import model_of, own_option
from rainband.sql.database import Connection, Function, reason, typed
from rainband.sql.plan import INPUT, Static, Table, table_name
from rainband.sql.running.decoding import TableDecoder
from rainband.sql.running.reading import TableSpout
from rainband.sql.running.tables import Arrow, combined
from rainband.sql.syntax import quote


def load_statics(
    connection: Connection, statics: Sequence[Static], functions: Sequence[Function], context: TopologyContext
) -> None:
    """Create a table in DuckDB for each. Raises RainbandError."""
    tables = {quote(table_name(table)): table for static in statics for table in static.tables}
    for name, table in tables.items():
        rows = _from_database(table, context) if table.is_database else _from_source(table, functions, context)
        connection.register(INPUT, rows)
        connection.execute(f"CREATE TEMP TABLE {name} AS SELECT {typed(table.columns)} FROM {INPUT}")
    try:
        for static in statics:
            connection.execute(f"CREATE TEMP TABLE {static.name} AS {static.sql}")
    except duckdb.Error as error:
        fix = "Correct its data, or put the expression into TRY(...)"
        raise RainbandError(f"a query over static tables failed: {reason(error)}", fix) from None
    for name in tables:
        connection.execute(f"DROP TABLE {name}")


def _from_source(table: Table, functions: Sequence[Function], context: TopologyContext) -> Arrow:
    """Bad rows are left out here. The table's own spout makes their dead letters."""
    spout = TableSpout(table, functions)
    with closing(spout.make_source()) as source:
        source.start(replace(spout.source_context(context), is_alone=True))
        parts = [source.decoder.no_rows]
        for partition in source.partitions() or ():
            with closing(source.inner.open(partition, None)) as reader:
                while not reader.ended:
                    if records := reader.read(own_option(table, "batch_rows")):
                        parts.append(source.decoder.decode([source.block_of(records)])[0])
        return combined(parts)


def _from_database(table: Table, context: TopologyContext) -> Arrow:
    import sqlalchemy  # slow to import

    from rainband.sinks.tables.writer import engine_of

    options = table.options
    engine = engine_of(options.get("url") or context.secret(options["secret"]).strip())
    schema, _, name = options.get("table", table.name).rpartition(".")
    stored = sqlalchemy.table(
        name, *map(sqlalchemy.column, table.columns), schema=options.get("schema") or schema or None
    )
    try:
        with engine.connect() as connection:
            records = list(map(tuple, connection.execute(sqlalchemy.select(stored))))
    finally:
        engine.dispose()
    decoded = Decoder(Fields(of=model_of(table.columns))).decode(records)
    rows, errors = TableDecoder(table, list(table.columns)).of_rows(decoded)
    for index, error in errors.items():
        raise RainbandError(f"row {index + 1} of {table.name}: {error}", "Correct it, or the type in CREATE TABLE")
    return rows
