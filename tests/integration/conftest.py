"""Servers and surroundings that several files use."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from servers.kafka import CACHE, KafkaBroker
from servers.postgres import Postgres

from kit.needs import missing, started
from rainband.messaging.keys import key_file


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KafkaBroker]:
    """A Kafka broker for one file, because four idle minutes take as much CPU as a start."""
    if not (CACHE / "jars").is_dir():
        missing("there is no Kafka")
    made = started(lambda: KafkaBroker(tmp_path_factory.mktemp("kafka")))
    made.start()
    yield made
    made.kill()


@pytest.fixture(scope="session")
def postgres() -> Iterator[Postgres]:
    """A PostgreSQL server."""
    made = started(Postgres)
    made.start()
    yield made
    made.close()


@pytest.fixture(scope="module")
def patient_stores() -> Iterator[None]:
    """Stores in this process wait for a ZooKeeper that is slow, as each is at its first requests."""
    with pytest.MonkeyPatch.context() as patch:
        for limit in ("CALL_S", "LOAD_S"):
            patch.setattr(f"rainband.nimbus.store.zookeeper.store.{limit}", 60.0)
        yield


@pytest.fixture
def patient_handshakes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Clients in this process wait for a slow Nimbus to show which keys it wants."""
    monkeypatch.setattr("rainband.messaging.rpc.handshake.LOOK_S", 60.0)


@pytest.fixture(scope="module")
def reachable_local_clusters() -> Iterator[None]:
    """A LocalCluster of processes has the user's key instead of its own, so that commands and clients can connect."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("rainband.local.processes.ensure_local_key", lambda directory: key_file())
        yield
