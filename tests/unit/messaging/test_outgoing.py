"""A name is reached by whichever family connects. Here a stand-in resolves it, as libzmq would."""

from contextlib import closing
from types import SimpleNamespace

import pytest
import zmq

from rainband.messaging.network import RACE_AFTER_S, ZmqNetwork
from rainband.messaging.rpc import RpcClient, RpcServer

NOBODY = "127.0.0.1:9"
NAME = "both:9"


@pytest.fixture
def resolved(monkeypatch):
    """The address of NAME, by whether a socket has the option IPV6."""
    addresses = {True: NOBODY, False: NOBODY}
    connect = zmq.Socket.connect
    monkeypatch.setattr(zmq.Socket, "connect", lambda self, url: connect(self, url.replace(NAME, addresses[self.ipv6])))
    return addresses


@pytest.mark.parametrize("ipv6", [True, False])
def test_a_client_keeps_the_family_that_reaches_nimbus(resolved, ipv6):
    with closing(RpcServer("127.0.0.1", 0)) as server:
        resolved[ipv6] = server.address
        with closing(RpcClient(NAME)) as client:
            assert client._poll([NAME], 30) == [NAME]
            assert (client.sockets[0].ipv6, client._outgoing.rivals) == (ipv6, {})


def test_a_worker_tries_both_families_at_first_but_not_as_soon_as_it_is_blocked(resolved):
    with closing(ZmqNetwork("127.0.0.1", 0)) as sender, closing(ZmqNetwork("127.0.0.1", 0)) as receiver:
        resolved[False] = receiver.address
        rivals = sender._outgoing.rivals
        sender._clock = SimpleNamespace(now=lambda: 0.0)
        assert sender.send(NAME, b"frame") or rivals[NAME].poll(30_000, zmq.POLLOUT)
        assert sender.send(NAME, b"frame")
        receiver.wait(30)
        assert receiver.receive(1) == [b"frame"]
        receiver.close()
        while sender._out[NAME].poll(0, zmq.POLLOUT):  # until libzmq has noticed
            pass
        assert not sender.send(NAME, b"frame")
        assert not rivals
        sender._clock.now = lambda: RACE_AFTER_S
        assert not sender.send(NAME, b"frame")
        assert rivals[NAME].ipv6


def test_a_numeric_address_gets_one_socket():
    with closing(RpcClient(NOBODY)) as client:
        assert (client._poll([NOBODY], 0), client._outgoing.rivals) == ([], {})
