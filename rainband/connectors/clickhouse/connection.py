"""A connection to the HTTP interface of ClickHouse, by clickhouse-connect."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, NamedTuple
from urllib.parse import unquote

from rainband import UsageError
from rainband.connectors.addresses import TIMEOUT_S, Server, System

CLICKHOUSE = System("ClickHouse", ("clickhouse", "clickhouses"), "clickhouse_connect", "clickhouse")
PORT, TLS_PORT = 8123, 8443
REQUEST_TIMEOUT_S = 120
TLS_OPTIONS = {"ca": "ca_cert", "cert": "client_cert", "key": "client_cert_key"}
COLUMNS = """SELECT name, type, default_kind, is_in_partition_key FROM system.columns
WHERE database = {database:String} AND table = {name:String} ORDER BY position"""
# Older servers do not name the target of a materialized view.
TABLE = """SELECT engine, engine_full, sorting_key, partition_key, dependencies_database, dependencies_table,
toString(uuid) AS id, COLUMNS('^target_')
FROM system.tables WHERE database = {database:String} AND name = {name:String}"""


class Place(NamedTuple):
    """The name of a table. As text, it is quoted."""

    database: str
    name: str

    def __str__(self) -> str:
        return f"{quoted(self.database)}.{quoted(self.name)}"


class ServerError(ConnectionError):
    """`name` is ClickHouse's for the error, such as VIOLATED_CONSTRAINT, if the server has answered."""

    name = ""


def quoted(name: str) -> str:
    return "`" + name.replace("\\", "\\\\").replace("`", "\\`") + "`"


class ClickHouseConnection:
    """For the table `name`, which may begin with its database. Raises ServerError or UsageError."""

    def __init__(self, server: Server, name: str) -> None:
        import clickhouse_connect

        parts = server.parts
        if parts.query:
            raise UsageError(f"the URL of {server.name} has options", "Put settings in the user's profile")
        if server.tls:
            server.tls_context()  # the client would not say which file is wrong
        self.server = server
        with self.failing():
            self.client = clickhouse_connect.get_client(
                host=parts.hostname,
                port=server.port or (TLS_PORT if server.has_tls else PORT),
                interface="https" if server.has_tls else "http",
                username=unquote(parts.username or "default"),
                password=unquote(parts.password or ""),
                database=unquote(parts.path.strip("/")) or None,
                connect_timeout=TIMEOUT_S,
                send_receive_timeout=REQUEST_TIMEOUT_S,
                autogenerate_session_id=False,
                dedicated_pool=True,
                show_clickhouse_errors="scrub",
                tz_mode="aware",
                tls_mode="strict" if parts.password else None,  # or a certificate would replace the password
                **{TLS_OPTIONS[name]: path for name, path in server.tls.items()},
            )
        database, _, name = name.rpartition(".")
        self.place = Place(
            database or self.client.database or self.rows("SELECT currentDatabase() AS it")[0]["it"], name
        )

    @contextmanager
    def failing(self) -> Iterator[None]:
        from clickhouse_connect.driver.exceptions import ClickHouseError
        from urllib3.exceptions import HTTPError

        try:
            yield
        except (ClickHouseError, HTTPError, OSError) as error:
            why = str(error).rpartition("DB::Exception: ")[2]
            failure = ServerError(str(self.server.failure(f"{why} {error.__cause__ or ''}")))
            failure.name = getattr(error, "name", None) or ""
            raise failure from None

    def rows(self, query: str, **parameters: object) -> list[dict[str, Any]]:
        with self.failing():
            return list(self.client.query(query, parameters).named_results())

    def run(self, statement: str, **settings: object) -> None:
        with self.failing():
            self.client.command(statement, settings=settings)

    def table(self, place: Place) -> dict[str, Any] | None:
        """Its row in `system.tables`, if the user may see one."""
        return next(iter(self.rows(TABLE, **place._asdict())), None)

    def columns(self, needed: Sequence[str]) -> dict[str, dict[str, Any]]:
        """The rows of the table in `system.columns`. Raises UsageError unless it has the `needed` ones."""
        columns = {row["name"]: row for row in self.rows(COLUMNS, **self.place._asdict())}
        if not columns:
            raise UsageError(f"{self.server.name} has no table {self.place}", "Create it, or grant the user access")
        if unknown := [name for name in needed if name not in columns]:
            raise UsageError(
                f"the table {self.place} has no column '{unknown[0]}', only {', '.join(columns)}", "Add it"
            )
        return columns

    def close(self) -> None:
        self.client.close()
