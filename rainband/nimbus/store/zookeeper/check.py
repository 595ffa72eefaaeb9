"""Checks for `rainband doctor` whether this machine can use a ZooKeeper, without changing anything there."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator
from typing import NamedTuple

import msgspec
from kazoo import exceptions as zk

from rainband.core.clock import SystemClock
from rainband.errors import RainbandError
from rainband.nimbus.store.zookeeper.connection import LOST, ZooKeeperConnection, ZooKeeperTls, parse
from rainband.nimbus.store.zookeeper.store import ClusterFacts

CONNECT_S = 1.0
CALL_S = 4.0


class CheckResult(NamedTuple):
    """`state`: ok, warn or bad. `fix` says what to do."""

    state: str
    text: str
    fix: str = ""


def check(url: str, credentials: str, session_s: float, tls: ZooKeeperTls | None) -> Iterator[CheckResult]:
    """The results for the servers, the session, and the root node with its ACL. Raises UsageError."""
    place = parse(url)
    clock = SystemClock()
    servers = place.servers.split(",")
    silent = [server for server in servers if not _listens(server)]
    for server in silent:
        state = "warn" if len(silent) < len(servers) else "bad"
        yield CheckResult(state, f"{server} is not responding", "check whether it is running")
    if len(silent) == len(servers):
        return
    with contextlib.closing(ZooKeeperConnection(place, credentials, session_s, clock, lambda: None, tls)) as connection:
        try:
            with connection.guarded():
                yield from _look(connection, clock.now() + CALL_S, tls)
        except RainbandError as error:
            yield CheckResult("bad", error.message, error.fix)


def _look(connection: ZooKeeperConnection, until: float, tls: ZooKeeperTls | None) -> Iterator[CheckResult]:
    root = connection.place.root
    how = "TLS" if tls is not None else "no TLS"
    try:
        data = _facts(connection, until)
    except zk.NoNodeError:
        yield CheckResult("ok", f"{connection.place.servers} answers ({how})")
        yield from _look_at_root(connection, until)
        return
    facts = msgspec.json.decode(data, type=ClusterFacts)
    yield CheckResult("ok", f"{connection.place.servers} answers ({how}), session {connection.session_s:g} s")
    connection.check_acl(until)
    yield CheckResult("ok", f"{root} belongs to cluster {facts.cluster_id[:12]}, and only we may write to it")


def _facts(connection: ZooKeeperConnection, until: float) -> bytes:
    """The node that identifies the owner of the root. Waits for the connection."""
    while True:
        try:
            return connection.get_synced("facts", until=until)[0]
        except LOST:
            connection.pause(until)


def _look_at_root(connection: ZooKeeperConnection, until: float) -> Iterator[CheckResult]:
    """For a root without any data: whether it exists, and who may write to it."""
    try:
        connection.check_acl(until)
    except zk.NoNodeError:
        yield CheckResult("ok", f"{connection.place.root} does not exist yet: the first Nimbus will create it")
    else:
        yield CheckResult("ok", f"{connection.place.root} is empty: the first Nimbus will use it")


def _listens(server: str) -> bool:
    host, _, port = server.rpartition(":")
    with contextlib.suppress(OSError), socket.create_connection((host.strip("[]"), int(port)), CONNECT_S):
        return True
    return False
