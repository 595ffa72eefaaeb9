"""Sockets follow host names. These tests use fake sockets, and set the answers of the resolver."""

from types import SimpleNamespace

import pytest
import zmq

from rainband.core.clock import VirtualClock
from rainband.messaging.zeromq.outgoing import CONFIRM_S, IDLE_S, REFRESH_S, RETRY_S, OutgoingSockets
from rainband.messaging.zeromq.resolver import HostName

NAME = "peer:9"
PATIENCE_S = 5.0


class FakeSocket:
    def __init__(self, world):
        self.world = world
        self.target = ""
        self.closed = False

    def connect(self, target):
        if target in self.world.broken:
            raise zmq.ZMQError
        self.target = target

    def poll(self, timeout, event):
        assert not self.closed
        return self.target in self.world.ready

    def close(self):
        self.closed = True


class World:
    """Outgoing sockets with one named peer."""

    def __init__(self):
        self.ready = set()
        self.broken = set()
        self.made = []
        self.ages = []
        self.host = HostName("peer")
        self.clock = VirtualClock()
        self.outgoing = OutgoingSockets(self.make_socket, PATIENCE_S)
        self.outgoing._clock = self.clock
        self.outgoing._resolver = SimpleNamespace(
            find=lambda name: self.host, refresh=lambda host, age_s: self.ages.append(age_s)
        )
        self.outgoing.connect(NAME)

    def make_socket(self):
        self.made.append(FakeSocket(self))
        return self.made[-1]

    def follow(self, ips, ready=()):
        """Returns whether the peer is reached, and the IP addresses that are tried, starting with that in use."""
        self.host.addresses = tuple(ips)
        self.ready = {f"tcp://{ip}:9" for ip in ready}
        is_reached = self.outgoing.follow(NAME)
        sockets = self.outgoing.list_sockets(NAME)
        assert set(sockets) == {socket for socket in self.made if not socket.closed}
        return is_reached, "".join(socket.target[len("tcp://") : -len(":9")] for socket in sockets)


@pytest.fixture
def world():
    world = World()
    yield world
    world.outgoing.close()
    assert all(socket.closed for socket in world.made)


@pytest.mark.parametrize(("ready", "winner"), [("a", "a"), ("c", "c"), ("abc", "a")])
def test_all_addresses_race_and_the_first_wins_a_tie(world, ready, winner):
    assert world.follow("") == (False, "")
    assert world.follow("abc") == (False, "abc")
    assert world.follow("abc", ready) == (True, winner)


def test_after_an_idle_time_the_address_that_a_name_has_left_is_not_used(world):
    assert world.follow("a", ready="a") == (True, "a")
    world.clock.advance(IDLE_S)
    world.host.is_pending = True
    assert world.follow("a", ready="a") == (False, "a")
    world.host.is_pending = False
    assert world.follow("b", ready="a") == (False, "ab")
    assert world.follow("b", ready="ab") == (True, "b")


def test_after_an_idle_time_a_slow_lookup_delays_a_connection_only_briefly(world):
    world.follow("a", ready="a")
    world.clock.advance(IDLE_S)
    world.host.is_pending = True
    assert world.follow("a", ready="a") == (False, "a")
    world.clock.advance(CONFIRM_S)
    assert world.follow("a", ready="a") == (True, "a")


def test_a_full_socket_keeps_its_queue_for_a_while(world):
    world.follow("ab")
    assert world.follow("ab", ready="a") == (True, "a")
    assert world.follow("ab", ready="b") == (False, "a")
    world.clock.advance(PATIENCE_S)
    assert world.follow("ab", ready="b") == (True, "b")


def test_a_full_socket_with_the_only_address_is_kept(world):
    world.follow("a", ready="a")
    socket = world.outgoing.sockets[NAME]
    for _ in range(2):
        assert world.follow("a") == (False, "a")
        world.clock.advance(PATIENCE_S)
    assert world.outgoing.sockets[NAME] is socket


def test_a_lost_peer_is_sought_at_its_new_address_at_once(world):
    world.follow("a", ready="a")
    assert world.follow("b") == (False, "b")


def test_an_open_connection_is_given_up_only_for_another(world):
    world.follow("a", ready="a")
    assert world.follow("", ready="a") == (True, "a")
    assert world.follow("ba", ready="ab") == (True, "a")
    assert world.follow("b", ready="a") == (True, "ab")
    assert world.follow("b", ready="ab") == (True, "b")


def test_the_address_of_a_name_that_is_gone_is_not_tried_for_ever(world):
    world.follow("a", ready="a")
    world.follow("a", ready="a")
    assert world.follow("") == (False, "a")
    world.clock.advance(PATIENCE_S)
    assert world.follow("") == (False, "")


def test_a_name_is_looked_up_less_often_while_it_is_reached(world):
    world.follow("a")
    world.follow("a", ready="a")
    assert world.ages == [RETRY_S, REFRESH_S]


def test_a_socket_that_cannot_be_opened_is_tried_again(world):
    world.broken = {"tcp://b:9"}
    assert world.follow("ab", ready="b") == (False, "a")
    world.broken = set()
    assert world.follow("ab", ready="b") == (True, "b")


def test_a_reconnect_needs_no_lookup(world):
    world.follow("a", ready="a")
    socket = world.outgoing.sockets[NAME]
    world.outgoing.reconnect(NAME)
    assert socket.closed
    assert world.outgoing.follow(NAME)


@pytest.mark.parametrize(("address", "target"), [("10.0.0.1:9", "tcp://10.0.0.1:9"), ("[::1]:9", "tcp://[::1]:9")])
def test_an_ip_address_is_not_looked_up(world, address, target):
    assert world.outgoing.connect(address).target == target
    assert not world.outgoing.follow(address)
    assert world.ages == []


@pytest.mark.parametrize("address", ["two words:9", "tcp://peer:9", "-x:9", "a\0b:9"])
def test_an_invalid_name_is_refused(world, address):
    with pytest.raises(zmq.ZMQError, match="Invalid argument"):
        world.outgoing.connect(address)
