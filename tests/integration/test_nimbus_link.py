"""The line to several Nimbuses: one that has died without a word costs a share of the lease, not all of it."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import closing

import pytest
import zmq

from kit.chaos import wait
from kit.clusters import heartbeat
from kit.keys import LOCAL_KEYS
from rainband.messaging.rpc.calls import RpcClient, RpcServer
from rainband.records.heartbeats import HeartbeatReply
from rainband.supervisor.nimbus_link import HeartbeatAnswered, HeartbeatUnanswered, NimbusLink, patience_s

LEASE_S = 16.0  # of which an answer may take an eighth, also from a leader on a busy machine


@pytest.fixture
def silent() -> Iterator[RpcServer]:
    """Takes connections and requests and never answers, as a process that was stopped."""
    with closing(RpcServer("127.0.0.1", 0, LOCAL_KEYS)) as server:
        yield server


@pytest.fixture
def leader() -> Iterator[RpcServer]:
    with closing(RpcServer("127.0.0.1", 0, LOCAL_KEYS)) as server:
        done = threading.Event()

        def serve() -> None:
            while not done.is_set():
                for peer, number, _ in server.poll(1.0):
                    server.reply(peer, number, HeartbeatReply(epoch=2))

        thread = threading.Thread(target=serve)
        thread.start()
        yield server
        done.set()
        server.wake()
        thread.join()


@pytest.mark.parametrize("lease_s", [0.5, 3.0, 5.0, 30.0])
def test_two_silent_nimbuses_leave_half_of_the_lease(lease_s: float) -> None:
    assert 2 * patience_s(lease_s) <= lease_s / 2


def test_a_silent_leader_is_left_for_another_seed_at_once(silent: RpcServer, leader: RpcServer) -> None:
    news: list[object] = []
    client = RpcClient([silent.address, leader.address], keys=LOCAL_KEYS)
    assert all(socket.poll(60_000, zmq.POLLOUT) for socket in client.sockets)  # or it asks whichever connects first
    nimbus_link = NimbusLink(client, lambda: None, LEASE_S)
    try:
        while HeartbeatAnswered not in map(type, news):
            nimbus_link.report(heartbeat())
            news += wait(nimbus_link.take, LEASE_S)
    finally:
        nimbus_link.close()
    assert [type(one) for one in news] == [HeartbeatUnanswered, HeartbeatAnswered]
