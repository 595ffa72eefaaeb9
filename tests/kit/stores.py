"""Stores on a real ZooKeeper, as a Nimbus opens them, and plain connections past them."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

from kazoo.client import KazooClient

from kit.chaos import wait
from rainband.core.clock import SystemClock
from rainband.nimbus.store.election import ElectionStatus
from rainband.nimbus.store.zookeeper.connection import parse
from rainband.nimbus.store.zookeeper.store import ZooKeeperStore

CLOCK = SystemClock()
CREDENTIALS = "rainband:a secret of the tests"
SESSION_S = 30.0  # kazoo drops its connection if a ping takes a third of this


@contextlib.contextmanager
def opened(url: str, credentials: str = CREDENTIALS, **options: Any) -> Iterator[ZooKeeperStore]:
    with contextlib.closing(ZooKeeperStore(url, credentials, **{"session_s": SESSION_S, **options})) as store:
        yield store


@contextlib.contextmanager
def raw(url: str, **options: Any) -> Iterator[KazooClient]:
    """A plain connection, as anyone could have."""
    client = KazooClient(parse(url).servers, timeout=SESSION_S, **options)
    client.start()
    try:
        yield client
    finally:
        client.stop()
        client.close()


def standing(
    store: ZooKeeperStore, want: Callable[[ElectionStatus], object], timeout_s: float = 10.0
) -> ElectionStatus:
    """What the store says once that is as wanted."""
    found: list[ElectionStatus] = []

    def as_wanted() -> object:
        found.append(store.standing(CLOCK.now()))
        return want(found[-1])

    wait(as_wanted, timeout_s)
    return found[-1]


def stand(store: ZooKeeperStore, address: str) -> None:
    store.stand(address, lambda: None)
