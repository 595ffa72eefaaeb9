"""A name is reached by whichever family connects. Here a stand-in resolves it, as libzmq would."""

from contextlib import closing
from types import SimpleNamespace

import pytest
import zmq

from rainband.messaging.network import RACE_AFTER_S, ZmqNetwork
from rainband.messaging.outgoing import OutgoingSockets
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


class FakeSocket:
    is_broken = False
    is_connected = False
    closed = False

    def setsockopt(self, option, value):
        self.ipv6 = value

    def getsockopt(self, option):
        return self.ipv6

    def connect(self, target):
        if self.is_broken:
            raise zmq.ZMQError

    def poll(self, timeout, event):
        return self.is_connected

    def close(self):
        self.closed = True


@pytest.mark.parametrize(("connected", "winner"), [([0], 0), ([1], 1), ([0, 1], 0)])
def test_a_race_lasts_until_a_socket_connects_and_the_first_wins_a_tie(connected, winner):
    sockets = [FakeSocket(), FakeSocket()]
    outgoing = OutgoingSockets(iter(sockets).__next__)
    outgoing.connect(NAME)
    for _ in range(2):
        outgoing.start_race(NAME)
        assert not outgoing.settle_race(NAME)
    for index in connected:
        sockets[index].is_connected = True
    assert [outgoing.settle_race(NAME), outgoing.settle_race(NAME)] == [True, False]
    assert [socket for socket in sockets if not socket.closed] == [outgoing.sockets[NAME]] == [sockets[winner]]


def test_a_rival_that_cannot_be_opened_is_tried_again_and_no_socket_leaks():
    sockets = [FakeSocket() for _ in range(3)]
    sockets[1].is_broken = True
    with closing(OutgoingSockets(iter(sockets).__next__)) as outgoing:
        outgoing.connect(NAME)
        for _ in range(2):
            outgoing.start_race(NAME)
    assert all(socket.closed for socket in sockets)
