"""A process moves only if its address is gone, and its machine has another one at which peers can reach it."""

import errno

import pytest

from rainband.messaging.zeromq import own_address
from rainband.messaging.zeromq.own_address import OwnName, find_bind_error
from rainband.messaging.zeromq.resolver import Resolver, get_resolver
from rainband.supervisor import own_address as choosing

OLD = "192.0.2.2"
NEW = "192.0.2.3"


@pytest.fixture
def machine(monkeypatch):
    """The addresses that this machine has. No name is looked up."""
    addresses = {"127.0.0.1", "127.0.0.2"}
    monkeypatch.setattr(own_address, "find_bind_error", lambda ip: None if ip in addresses else errno.EADDRNOTAVAIL)
    monkeypatch.setattr(Resolver, "refresh", lambda *arguments: None)
    return addresses


@pytest.mark.parametrize(
    ("addresses", "answer", "expected"),
    [
        pytest.param({NEW}, (NEW,), NEW, id="new lease"),
        pytest.param({OLD, NEW}, (NEW,), "", id="two addresses"),
        pytest.param({NEW}, (OLD,), "", id="outdated answer"),
        pytest.param(set(), (NEW,), "", id="another machine"),
        pytest.param(set(), ("127.0.0.2",), "", id="offline"),
        pytest.param({NEW}, (), "", id="no answer"),
    ],
)
def test_a_name_is_followed(machine, addresses, answer, expected):
    machine |= addresses
    name = OwnName("host.test", OLD)
    get_resolver().find("host.test").addresses = answer
    assert name.find_new_address() == expected


def test_an_ip_address_has_no_name_to_follow(machine):
    assert OwnName(OLD, OLD).find_new_address() == ""


@pytest.mark.parametrize(
    ("addresses", "routes", "expected"), [({NEW}, [NEW], NEW), ({OLD, NEW}, [NEW], ""), (set(), ["127.0.0.1"], "")]
)
def test_a_chosen_address_follows_the_route_to_nimbus(machine, monkeypatch, addresses, routes, expected):
    machine |= addresses
    monkeypatch.setattr(choosing, "find_addresses_towards", lambda seeds: routes if seeds == ["192.0.2.1:6627"] else [])
    chosen = choosing.ChosenAddress(["nimbus.test:6627"])
    get_resolver().find("nimbus.test").addresses = ("192.0.2.1",)
    assert chosen.find_new_address(OLD) == expected


def test_loopback_is_an_address_of_this_machine():
    assert find_bind_error("127.0.0.1") is None
