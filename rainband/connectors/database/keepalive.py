"""TCP settings by which a database connection notices that its host has vanished, without limiting slow queries.

Keepalives pause while a request is unacknowledged, and Linux then retransmits for 16 minutes. The TCP user timeout
covers that case.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from rainband.connectors.addresses import TIMEOUT_S
from rainband.connectors.database.tls import choose_pymysql_class

IDLE_S = 10
INTERVAL_S = 5
SILENCE_S = 20  # a request on a silent connection starts it again, so leaving a host can take twice as long


def add_libpq_timeouts(given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the `given` connection parameters, with defaults for the timeouts that they lack."""
    parameters = {
        "connect_timeout": os.environ.get("PGCONNECT_TIMEOUT") or str(TIMEOUT_S),
        "keepalives_idle": str(IDLE_S),
        "keepalives_interval": str(INTERVAL_S),
        **given,
    }
    silence_s = SILENCE_S
    with suppress(KeyError, ValueError):  # the user timeout overrides a count of keepalives, so it must match that
        probing_s = int(given["keepalives_count"]) * int(parameters["keepalives_interval"])
        silence_s = int(parameters["keepalives_idle"]) + probing_s
    return {"tcp_user_timeout": str(1000 * silence_s), **parameters}


def limit_silence(connection: socket.socket, silence_s: float | None = None) -> None:
    """Give a socket that has keepalives enabled the same limits as libpq's."""
    silence_s = silence_s or SILENCE_S
    options = {"TCP_KEEPIDLE": IDLE_S, "TCP_KEEPINTVL": INTERVAL_S, "TCP_USER_TIMEOUT": round(1000 * silence_s)}
    for name, value in options.items():
        with suppress(AttributeError, OSError):  # macOS lacks some, and a Unix socket all of them
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), min(value, 2**31 - 1))


def connect_pymysql(**options: Any) -> Any:
    """Open a PyMySQL connection that notices a vanished host. A `write_timeout` replaces the default limit."""
    # PyMySQL's connect_timeout does not cover the login.
    read_timeout = options.pop("read_timeout", None)
    login_s = read_timeout or options.get("connect_timeout") or SILENCE_S
    connection: Any = choose_pymysql_class()(read_timeout=login_s, **options)
    connection._read_timeout = read_timeout
    limit_silence(connection._sock, options.get("write_timeout"))
    return connection
