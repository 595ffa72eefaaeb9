"""The options that make the drivers of PostgreSQL and MySQL insist on TLS. By default, they fall back to clear text."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any

from rainband import UsageError
from rainband.core.tls_urls import OFF, STRICT_MODES

LIBPQ_FILES = {"sslrootcert", "sslcert", "sslkey", "sslcrl"}


def add_tls_options(who: str, driver: str, options: Mapping[str, Any], has_suffix: bool) -> dict[str, Any]:
    """Return a URL's `options` for a SQLAlchemy driver. `has_suffix` is true after `+ssl`. Raises UsageError."""
    if driver.startswith("psycopg"):
        return add_sslmode(who, options, has_suffix)
    if driver == "pymysql":
        return _add_pymysql_options(who, options, has_suffix)
    if not has_suffix:
        return dict(options)
    if driver == "mysqldb":
        return {**options, "ssl_mode": "VERIFY_IDENTITY"}
    raise UsageError(f"{who} cannot turn on TLS for the driver {driver}", "Remove +ssl, and use that driver's options")


def add_sslmode(who: str, options: Mapping[str, Any], has_suffix: bool) -> dict[str, Any]:
    """Return libpq's `options`. Without a mode, they verify the server after `+ssl`, and require TLS with a file."""
    if "sslmode" in options:
        if has_suffix and options["sslmode"] not in STRICT_MODES:
            raise UsageError(f"{who}: its URL asks for TLS, but its sslmode does not", "Write sslmode=verify-full")
        return dict(options)
    if not has_suffix and LIBPQ_FILES.isdisjoint(options):
        return dict(options)
    if "service" in options or os.environ.get("PGSERVICE"):  # a default could weaken the mode in its file
        if has_suffix:
            raise UsageError(f"{who}: its URL asks for TLS, but leaves the mode to a service", "Add sslmode to the URL")
        return dict(options)
    if has_suffix or options.get("sslrootcert") == "system":  # libpq allows no other mode with that
        return {**_find_system_roots(), **options, "sslmode": "verify-full"}
    default = os.environ.get("PGSSLMODE")
    return {**options, "sslmode": default if default in STRICT_MODES else "require"}


def _find_system_roots() -> dict[str, str]:
    """The machine's certificate authorities, unless the user has some for libpq, which knows no others before 16."""
    import ssl

    if os.environ.get("PGSSLROOTCERT") or os.path.exists(os.path.expanduser("~/.postgresql/root.crt")):
        return {}
    return {"sslrootcert": ssl.get_default_verify_paths().cafile or "system"}


def choose_pymysql_class() -> Any:
    """Return PyMySQL's connection class. Before 1.2, its own logs in without TLS if the server offers none."""
    import pymysql
    from pymysql.constants import CLIENT, CR

    if pymysql.VERSION >= (1, 2):
        return pymysql.connect

    class StrictConnection(pymysql.connect):  # type: ignore[misc]
        def _request_authentication(self) -> None:
            if self.client_flag & CLIENT.SSL and not self.server_capabilities & CLIENT.SSL:
                raise pymysql.OperationalError(CR.CR_SSL_CONNECTION_ERROR, "TLS is required, but the server has none")
            super()._request_authentication()

    return StrictConnection


def _add_pymysql_options(who: str, given: Mapping[str, Any], has_suffix: bool) -> dict[str, Any]:
    options = dict(given)
    if str(options.get("ssl_disabled")).lower() in OFF:  # PyMySQL would get a string, and take any for true
        del options["ssl_disabled"]
    if options.get("ssl_disabled") and (has_suffix or "ssl_ca" in options or "ssl_cert" in options):
        raise UsageError(f"{who}: its URL both asks for TLS and turns it off", "Remove one of the two")
    if has_suffix and "ssl_ca" not in options and "ssl_capath" not in options:
        import ssl

        paths = ssl.get_default_verify_paths()  # PyMySQL verifies the server only if it is given a CA
        if paths.cafile:
            options["ssl_ca"] = paths.cafile
        else:
            options["ssl_capath"] = paths.capath or paths.openssl_capath
    return options
