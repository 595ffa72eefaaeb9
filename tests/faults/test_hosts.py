"""Nimbuses on hosts of their own (network namespaces, keys required), cut off from ZooKeeper or from each other.

And two more hosts with supervisors, on which a topology works all the time.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator

import pytest

from kit import zookeeper
from kit.chaos import CALL_S, QUICK, Case, answered, now, wait
from kit.chaos_host import Hosts, needs_ip
from kit.clusters import heartbeat, word_count
from kit.nimbuses import SESSION_S, Nimbuses, sessions_of
from kit.patience import PATIENCE
from kit.shared import Shared
from kit.timings import record_time
from rainband.client.client import Client
from rainband.client.deploys.submission import deliver
from rainband.errors import NotAllowed, NotCopied
from rainband.messaging.rpc.calls import RpcClient
from rainband.records.requests import Done, Kill, ListTopologies, Submit, Upload
from rainband.records.statistics import Topologies

zookeeper.require()
pytestmark = [pytest.mark.faults, needs_ip]

COUNT = 3
STORE = COUNT + 1
WORKING = (STORE + 1, STORE + 2)
STANDSTILL_S = 2.0
BUNDLE = b"PK"
DIGEST = hashlib.sha256(BUNDLE).hexdigest()


@pytest.fixture(scope="module")
def hosts() -> Iterator[Hosts]:
    with Hosts(WORKING[-1]) as made:
        yield made


@pytest.fixture(scope="module")
def ensemble(hosts: Hosts, tmp_path_factory: pytest.TempPathFactory) -> Iterator[zookeeper.Ensemble]:
    """Each test has its own root in it."""
    directory = tmp_path_factory.mktemp("zookeeper")
    with zookeeper.ensemble(directory, host=hosts.address(STORE), prefix=hosts.prefix(STORE)) as made:
        yield made


@pytest.fixture
def nimbuses(
    hosts: Hosts, ensemble: zookeeper.Ensemble, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Nimbuses]:
    """Nimbuses 0, 1, 2 on hosts 1, 2, 3; ZooKeeper on host 4; the test on host 0."""
    directory = tmp_path_factory.mktemp("hosts")
    where = [hosts.address(number) for number in range(1, COUNT + 1)]
    how = [hosts.prefix(number) for number in range(1, COUNT + 1)]
    url, settings = ensemble.url(f"/{directory.name}"), sessions_of(request)
    with Nimbuses(directory / "n", url, COUNT, settings, hosts=where, prefixes=how, keys=True) as made:
        made.start(*range(COUNT))
        made.wait_members(COUNT)
        yield made


@pytest.fixture
def cluster(nimbuses: Nimbuses, hosts: Hosts, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shared]:
    names = {f"supervisor-{n}": host for n, host in enumerate(WORKING, 1)}
    extra = {name: {"supervisor.host": hosts.address(host)} for name, host in names.items()}
    prefix = {name: hosts.prefix(host) for name, host in names.items()}
    directory = tmp_path_factory.mktemp("working")
    with Shared(directory, nimbuses, supervisors=2, slots=4, settings=QUICK, extra=extra, prefix=prefix) as made:
        yield made
        made.end_cleanly()


@pytest.fixture
def rpc(nimbuses: Nimbuses) -> Iterator[RpcClient]:
    client = RpcClient(nimbuses.seeds, CALL_S, keys=nimbuses.keys)
    yield client
    client.close()


@pytest.mark.short_sessions
@pytest.mark.parametrize("one_way", [False, pytest.param(True, marks=pytest.mark.slow)], ids=["both ways", "one way"])
def test_f21_leader_cut_off_from_zookeeper(nimbuses: Nimbuses, hosts: Hosts, rpc: RpcClient, one_way: bool) -> None:
    """It leads no more before another does, though people and supervisors reach it all the time."""
    rpc.call(heartbeat("a", ports=()))
    first = nimbuses.leader()
    others = [number for number in range(COUNT) if number != first]
    hosts.cut(first + 1, STORE, one_way=one_way)
    at = led_at = now()
    try:
        second: int | None = None
        while second is None:
            assert now() - at < PATIENCE * (SESSION_S + 3.0), nimbuses.logs()
            if leads(nimbuses, first):
                led_at = now()
            second = next((number for number in others if leads(nimbuses, number)), None)
        next_at = now()
        assert led_at < next_at
        assert not leads(nimbuses, first)
        print(f"led for {led_at - at:.2f} s more; the next one after {next_at - at:.2f} s")
        wait(lambda: "stale leader" in nimbuses.log(first), 10.0, nimbuses.logs)
        rpc.call(heartbeat("a", ports=()))
        assert rpc.leader == nimbuses.seeds[second]
    finally:
        hosts.heal(first + 1, STORE)
    nimbuses.wait_members(COUNT)
    assert nimbuses.leader() == second


@pytest.mark.attacked(shape="chain", workers=2)
def test_f23_nobody_sees_anybody_but_zookeeper(
    nimbuses: Nimbuses, hosts: Hosts, rpc: RpcClient, case: Case, cluster: Shared
) -> None:
    """One leader; what one machine alone would hold is refused, and nothing of it is seen. Tuples do not notice.

    Each Nimbus sees no other one, and each supervisor two of the three: no two views are the same.
    """
    first = nimbuses.leader()
    others = [number + 1 for number in range(COUNT) if number != first]
    pairs = [(1, 2), (2, 3), (1, 3), *zip(WORKING, others, strict=True)]
    before, placed = {w.pid for w in case.workers()}, case.assignment().placements
    alive = cluster.alive_supervisors()
    case.fault()
    for one, other in pairs:
        hosts.cut(one, other)
    try:
        case.wait_flowing()
        rpc.call(Upload(DIGEST, 0, BUNDLE, True))
        with pytest.raises(NotCopied, match="is only on this Nimbus"):
            rpc.call(Submit("alone", word_count("alone", bundle=DIGEST).encode()))
        listed = rpc.call(ListTopologies())
        assert isinstance(listed, Topologies)
        assert [topology.name for topology in listed.topologies] == [case.name]
        assert nimbuses.leader() == first
        assert [number for number in range(COUNT) if leads(nimbuses, number, CALL_S)] == [first]
        assert cluster.alive_supervisors() == alive
    finally:
        for one, other in pairs:
            hosts.heal(one, other)
    nimbuses.wait_members(COUNT)
    assert nimbuses.leader() == first
    case.wait_flowing()
    case.mended()
    verdict = case.judge()
    assert verdict["again"] == 0, verdict
    record_time(verdict["standstill_s"], STANDSTILL_S)
    assert {w.pid for w in case.workers()} == before
    assert case.assignment().placements == placed
    assert isinstance(deliver(rpc, Submit("alone", word_count("alone", bundle=DIGEST).encode()), DIGEST, BUNDLE), Done)
    copies = [path for path in nimbuses.directory.glob(f"*/nimbus/blobs/{DIGEST}") if path.is_file()]
    assert len(copies) >= 2
    rpc.call(Kill("alone", 0.0))


def test_without_the_keys_nobody_is_heard(nimbuses: Nimbuses) -> None:
    with Client(nimbuses.seeds[0], timeout_s=1.0) as stranger, pytest.raises(NotAllowed):
        answered(stranger.topologies)


def leads(nimbuses: Nimbuses, number: int, timeout_s: float = 0.3) -> bool:
    """Whether it says of itself that it leads."""
    found = nimbuses.summary(number, timeout_s=timeout_s)
    return found is not None and found.leader == nimbuses.seeds[number]
