"""Connects to MySQL or MariaDB with PyMySQL."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from typing import Any
from urllib.parse import parse_qsl, unquote, unquote_to_bytes

from rainband import UsageError
from rainband.connectors.addresses import TIMEOUT_S, Address, Server, System, tls_files
from rainband.connectors.database.keepalive import limit_silence

MYSQL = System("MySQL", ("mysql", "mariadb"), "pymysql", "mysql")
ANSWER_TIMEOUT_S = 30
TLS_OPTIONS = {"ssl_ca": "ca", "ssl_cert": "cert", "ssl_key": "key"}  # as in SQLAlchemy's URLs
SESSION = (
    "SET time_zone = '+00:00', sql_mode = '', character_set_results = NULL, sql_select_limit = 1000000000",
    "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
)


class MySqlAddress(Address):
    """The address of a database. `mysql+ssl://` requires TLS, and so does any `tls`, even an empty one."""

    def __init__(self, who: str, url: str, secret: str, tls: Mapping[str, str] | None) -> None:
        super().__init__(who, MYSQL, url, secret)
        self.required_tls = None if tls is None else tls_files(who, tls)
        if url:
            self.tls_for(Server(self, url))

    def tls_for(self, server: Server) -> dict[str, str] | None:
        """The files from `tls` and from the URL, or None if TLS is optional. Raises UsageError."""
        options = dict(parse_qsl(server.parts.query))
        refuse_ssl_mode(self.who, options)
        if options.keys() - {*TLS_OPTIONS, "charset"}:
            raise UsageError(f"{self.who}: its URL has an unknown option", "Remove it. To require TLS, pass tls=")
        files = {name: options[option] for option, name in TLS_OPTIONS.items() if option in options}
        if files or server.has_tls:
            return files | (self.required_tls or {})
        return self.required_tls

    def connect(self, server: Server) -> Connection:
        """Log in, reading the TLS files again. Raises ConnectionError or UsageError."""
        return Connection(server, self.tls_for(server))


class Connection:
    """A session in UTC that returns every value as bytes, in the character set of its column."""

    def __init__(self, server: Server, tls: dict[str, str] | None) -> None:
        import pymysql

        self.server = server
        self.database = unquote(server.parts.path.strip("/"))
        server.tls = tls or {}
        with self.failing():
            # It does not select the database, so that it can still connect after a DROP DATABASE.
            self.client: Any = pymysql.connect(
                host=server.parts.hostname,
                port=server.port or 3306,
                user=unquote(server.parts.username or ""),
                password=unquote_to_bytes(server.parts.password or ""),
                ssl=None if tls is None else server.tls_context(),
                autocommit=True,
                conv={},
                use_unicode=False,
                init_command=SESSION[0],
                connect_timeout=TIMEOUT_S,
                read_timeout=ANSWER_TIMEOUT_S,
                write_timeout=ANSWER_TIMEOUT_S,
            )
        limit_silence(self.client._sock)
        self.run(SESSION[1])
        self.version: str = self.run("SELECT VERSION()")[0][0]

    def locate(self, name: str) -> tuple[str, str]:
        """The database and the table that a name such as "orders" or "shop.orders" refers to. Raises UsageError."""
        database, _, table = name.rpartition(".")
        if not (database or self.database):
            raise UsageError(f"the table {name} has no database", "End the URL with /DATABASE")
        return database or self.database, table

    @contextmanager
    def failing(self) -> Iterator[None]:
        """Turn the client's errors into a ConnectionError that names the server."""
        import pymysql

        try:
            yield
        except (pymysql.MySQLError, OSError, RuntimeError) as error:  # the last if a login needs a missing library
            raise self.server.failure(error.args[-1] if error.args else error) from error

    def run(self, statement: str) -> list[list[Any]]:
        """The rows of a statement whose values are all UTF-8 text or NULL."""
        with self.failing(), closing(self.client.cursor()) as cursor:
            cursor.execute(statement)
            rows = cursor.fetchall()
        return [[None if cell is None else cell.decode(errors="replace") for cell in row] for row in rows]

    def fetch(self, query: str, bytes_max: int) -> tuple[list[Any], bool]:
        """The first rows of a query, up to about `bytes_max`, and whether those are all."""
        from pymysql.cursors import SSCursor

        rows = []
        with self.failing(), closing(self.client.cursor(SSCursor)) as cursor:
            cursor.execute(query)
            for row in cursor.fetchall_unbuffered():
                rows.append(row)
                bytes_max -= sum(map(len, filter(None, row)))
                if bytes_max < 0:
                    return rows, False
        return rows, True

    def close(self) -> None:
        with suppress(Exception):  # the client has closed a broken connection already
            self.client.close()


def refuse_ssl_mode(who: str, options: Iterable[str]) -> None:
    """Raise UsageError for the option of MySQL's own clients, since a connection that ignored it could be weaker."""
    for option in options:
        if option.lower() in ("ssl-mode", "ssl_mode", "sslmode"):
            fix = "To require TLS and verify the server, replace it with ssl_ca=FILE, your provider's CA certificate"
            raise UsageError(f"{who}: its URL has {option}, an unknown option for this driver", fix)


def quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"
