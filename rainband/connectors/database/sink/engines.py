"""The storage engines of MariaDB and MySQL. Some, such as MyISAM, cannot roll back, so a retry would repeat rows."""

from __future__ import annotations

import sqlalchemy as sql
from sqlalchemy import Connection, Engine

DIALECTS = ("mysql", "mariadb")
WITHOUT_TRANSACTIONS = "SELECT engine FROM information_schema.engines WHERE transactions = 'NO'"
OF_DEFAULT = f"{WITHOUT_TRANSACTIONS} AND engine = @@default_storage_engine"
OF_TABLE = sql.text(f"""SELECT engine FROM information_schema.tables
    WHERE table_schema = coalesce(:schema, database()) AND table_name = :name AND engine IN ({WITHOUT_TRANSACTIONS})""")


def choose_engine(engine: Engine, table: sql.Table) -> None:
    """Give a table that is about to be created InnoDB, if the server's default has no transactions."""
    if engine.name in DIALECTS:
        with engine.connect() as connection:
            if connection.exec_driver_sql(OF_DEFAULT).first():
                table.dialect_options[engine.name]["engine"] = "InnoDB"


def find_engine_without_transactions(connection: Connection, name: str, schema: str | None) -> str | None:
    """Return the engine of the table `name`, unless it has transactions."""
    if connection.dialect.name not in DIALECTS:
        return None
    return connection.execute(OF_TABLE, {"schema": schema, "name": name}).scalar()
