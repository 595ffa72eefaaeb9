"""A call keeps its timeout while the lookup of Nimbus's name hangs. Waits only advance a virtual clock."""

import socket
import threading
from contextlib import closing
from types import SimpleNamespace

import pytest
import zmq

from rainband.clock import VirtualClock
from rainband.errors import ClusterUnavailable
from rainband.messaging import outgoing, rpc
from rainband.messaging.resolver import Resolver
from rainband.messaging.rpc import RpcClient
from rainband.records.requests import GetCluster

NIMBUS = "nimbus.invalid:6627"


@pytest.fixture
def clock(monkeypatch):
    clock = VirtualClock()
    pause = SimpleNamespace(wait=clock.advance)
    monkeypatch.setattr(rpc, "SystemClock", lambda: clock)
    monkeypatch.setattr(rpc, "threading", SimpleNamespace(RLock=threading.RLock, Event=lambda: pause))
    monkeypatch.setattr(zmq, "zmq_poll", lambda sockets, timeout_ms: clock.advance(timeout_ms / 1000))
    return clock


@pytest.fixture(autouse=True)
def hanging_lookup(monkeypatch, clock):
    asked = threading.Event()
    released = threading.Event()

    def getaddrinfo(*arguments, **options):
        asked.set()
        released.wait()
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    monkeypatch.setattr(outgoing, "get_resolver", lambda: Resolver(clock))
    yield
    released.set()
    assert asked.wait(30)  # a thread that starts late must not find the real function


@pytest.mark.parametrize(
    ("client_timeout_s", "call_timeout_s", "expected_s"),
    [(4.0, None, 4.0), (1.0, None, 1.0), (20.0, None, 20.0), (30.0, 3.05, 3.05), (4.0, 30.0, 4.0)],
)
def test_a_first_lookup_that_hangs_ends_the_call_at_its_timeout(clock, client_timeout_s, call_timeout_s, expected_s):
    with closing(RpcClient(NIMBUS, client_timeout_s)) as client, pytest.raises(ClusterUnavailable):
        client.call(GetCluster(), call_timeout_s)
    assert clock.now() == pytest.approx(expected_s, abs=0.01)


def test_the_error_tells_how_to_wait_longer_for_the_name_server():
    with closing(RpcClient(NIMBUS)) as client, pytest.raises(ClusterUnavailable) as raised:
        client.call(GetCluster())
    assert raised.value.message.endswith("no IP address was found for nimbus.invalid")
    assert "nimbus.client.timeout.secs" in raised.value.fix
