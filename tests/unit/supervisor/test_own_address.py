"""The address of a supervisor without `supervisor.host`."""

import pytest

from rainband.config.settings import Config
from rainband.supervisor import own_address

KEY = {"keys.dir": "/etc/rainband"}


@pytest.mark.parametrize(
    ("settings", "routes", "host"),
    [
        (KEY, [["127.0.0.1", "10.0.0.2"]], "10.0.0.2"),
        (KEY, [["::1"]], "127.0.0.1"),
        (KEY, [[], [], ["10.0.0.2"]], "10.0.0.2"),
        (KEY | {"supervisor.host": "127.0.0.1"}, [["10.0.0.2"]], "127.0.0.1"),
        ({}, [["10.0.0.2"]], "127.0.0.1"),
    ],
)
def test_only_a_supervisor_with_a_key_and_no_host_leaves_loopback(monkeypatch, settings, routes, host):
    answers = iter(routes)
    monkeypatch.setattr(own_address, "find_addresses_towards", lambda seeds: next(answers))
    monkeypatch.setattr(own_address, "RETRY_S", 0)
    assert own_address.choose_host(Config.layer(settings)) == host


def test_the_route_to_a_local_nimbus_is_loopback():
    assert own_address.find_addresses_towards(["127.0.0.1:6627"]) == ["127.0.0.1"]
