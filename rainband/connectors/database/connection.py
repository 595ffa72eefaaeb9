"""Connects to any database that SQLAlchemy supports."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import sqlalchemy as sql
from sqlalchemy import Engine

from rainband import UsageError
from rainband.connectors.addresses import split_hosts
from rainband.connectors.database.keepalive import add_libpq_timeouts, connect_pymysql
from rainband.connectors.database.mysql_connection import refuse_ssl_mode
from rainband.connectors.database.tls import add_tls_options
from rainband.core.tls_urls import split_scheme
from rainband.errors.extras import missing_extra

EXTRAS = {"psycopg": "postgres", "pymysql": "mariadb"}
TLS_BACKENDS = ("postgresql", "postgres", "mysql", "mariadb")  # other dialects interpret their own suffixes
READ_ONLY_ERRORS = ("25006", 1290, 1792, 1836)  # the SQLSTATE, and the numbers of MySQL and MariaDB
# For one transaction, because a pooler passes the session on to the application. This DateStyle leaves the order of day
# and month in the dates that a query spells out.
POSTGRES_FORMATS = """SELECT set_config('DateStyle', 'ISO', true), set_config('IntervalStyle', 'postgres', true),
    set_config('extra_float_digits', '3', true)"""


def parse_url(who: str, text: str, *, writes: bool = False) -> sql.URL:
    """The URL with an installed driver and its default options. Raises UsageError, which quotes nothing of the URL.

    With `writes`, it chooses among several PostgreSQL hosts the one that accepts writes.
    """
    try:
        without_hosts, hosts = split_hosts(text.strip())
        url = sql.make_url(without_hosts)
    except (sql.exc.ArgumentError, ValueError):
        url = None
    if url is None or "@" in (url.host or ""):
        fix = "Use the form postgresql://user@host:5432/shop or sqlite:////data/shop.db, and an @ in a password as %40"
        raise UsageError(f"{who} cannot parse its database URL", fix)
    if hosts:  # SQLAlchemy takes them only as options
        default_port = str(url.query.get("port", ""))
        ports = ",".join([host.port or default_port for host in hosts])
        url = url.update_query_dict({"host": ",".join([host.name for host in hosts]), "port": ports})
    backend, drivers, asks_for_tls = split_scheme(url.drivername)
    if asks_for_tls and backend in TLS_BACKENDS:
        url = url.set(drivername="+".join([backend, *drivers]))
    if url.drivername == "postgres":  # as hosting providers write it
        url = url.set(drivername="postgresql")
    lacks_driver = url.drivername == "postgresql+psycopg2" and find_spec("psycopg2") is None
    if lacks_driver or url.drivername == "postgresql+asyncpg":
        url = url.set(drivername="postgresql+psycopg")  # the URL is that of the user's web application
    if url.drivername in ("mysql", "mariadb") and find_spec("MySQLdb") is None:
        url = url.set(drivername=f"{url.drivername}+pymysql")
    try:
        driver = url.get_dialect().driver
    except (sql.exc.NoSuchModuleError, ValueError):  # the latter for two suffixes
        fix = "Start it with postgresql://, mysql:// or sqlite://, or install SQLAlchemy's dialect for it"
        raise UsageError(f"{who}: its URL has the unknown scheme {url.drivername}://", fix) from None
    if driver in ("pymysql", "mysqldb"):  # mysqlclient knows one spelling
        refuse_ssl_mode(who, [option for option in url.query if (driver, option) != ("mysqldb", "ssl_mode")])
    if backend in TLS_BACKENDS:
        url = url.set(query=add_tls_options(who, driver, url.query, asks_for_tls))
    if driver == "psycopg":
        url = url.set(query={"client_encoding": "utf8", **url.query})  # or a database in SQL_ASCII gives bytes for text
    if writes and driver.startswith("psycopg") and "," in ",".join(url.normalized_query.get("host", ())):
        url = url.set(query={"target_session_attrs": "read-write", **url.query})
    return url


def engine_of(who: str, text: str, *, makes_folder: bool = True, writes: bool = False) -> Engine:
    """An engine that has not connected yet. Raises UsageError, which quotes nothing of the URL.

    With `writes`, it reconnects when its server has become read-only.
    """
    url = parse_url(who, text, writes=writes)
    if makes_folder and url.get_backend_name() == "sqlite" and url.database:
        Path(url.database).parent.mkdir(parents=True, exist_ok=True)
    driver = url.get_dialect().driver
    # A prepared statement fails once another task has widened a column.
    options = {"prepare_threshold": None} if driver == "psycopg" else {}
    try:
        engine = sql.create_engine(url, pool_pre_ping=True, connect_args=options)
    except ImportError:
        if driver not in EXTRAS:
            raise
        raise missing_extra(who, driver, EXTRAS[driver]) from None
    if engine.name == "sqlite":
        preparer = engine.dialect.identifier_preparer
        preparer.reserved_words = preparer.reserved_words | {"nothing", "returning"}  # which SQLAlchemy does not quote
        sql.event.listen(engine, "checkout", partial(_check_same_file, url.database or ""))
    elif writes:
        _disconnect_if_read_only(engine.dialect)
    add_timeouts(engine)
    return engine


def add_timeouts(engine: Engine) -> None:
    """Make new connections notice a vanished host. Timeouts from the URL or from a `do_connect` listener win."""
    dialect: Any = engine.dialect
    connect = dialect.connect
    if dialect.driver == "pymysql":
        dialect.connect = connect_pymysql
    elif dialect.driver.startswith("psycopg"):
        dialect.connect = lambda *arguments, **options: connect(*arguments, **add_libpq_timeouts(options))


def follow_url(engine: Engine, who: str, read_url: Callable[[], str]) -> None:
    """Make each new connection of a sink's `engine` use the URL that `read_url` returns at that time.

    The engine itself is kept, because users' subclasses add their own listeners to it.
    """
    _, first_options = engine.dialect.create_connect_args(engine.url)
    changed_names: set[str] = set()

    def update_arguments(dialect: Any, _record: Any, arguments: list[Any], options: dict[str, Any]) -> None:
        url = parse_url(who, read_url(), writes=True)
        if url.get_dialect() is not engine.url.get_dialect():
            raise UsageError(f"{who}: its secret now names another kind of database", "Change it back, or deploy")
        arguments[:], new_options = dialect.create_connect_args(url)
        changed_names.update(
            name for name in {*first_options, *new_options} if first_options.get(name) != new_options.get(name)
        )
        for name in changed_names:
            options.pop(name, None)
        options.update({name: new_options[name] for name in changed_names.intersection(new_options)})

    sql.event.listen(engine, "do_connect", update_arguments)


def inode_of(path: str) -> int:
    try:
        return Path(path).stat().st_ino
    except OSError:
        return 0


def _disconnect_if_read_only(dialect: Any) -> None:
    """After a switchover, the connections to the former primary pass every ping, so the pool would keep them.

    The event `handle_error` would not do: SQLAlchemy turns it off on a connection that has reflected a MySQL table.
    """
    is_broken = dialect.is_disconnect

    def is_disconnect(error: Exception, connection: Any, cursor: Any) -> bool:
        codes = [getattr(error, "sqlstate", None), getattr(error, "pgcode", None), *error.args[:1]]
        return any(code in READ_ONLY_ERRORS for code in codes) or is_broken(error, connection, cursor)

    dialect.is_disconnect = is_disconnect


def _check_same_file(path: str, _connection: Any, record: Any, _proxy: Any) -> None:
    """A connection to SQLite would keep to a file that was deleted or replaced."""
    inode = inode_of(path)
    if (record.info.get("inode") or inode) != inode:
        raise sql.exc.DisconnectionError
    record.info["inode"] = inode
