"""The address of a supervisor without `supervisor.host`."""

import pytest

from rainband.cli.commands import doctor
from rainband.core.config.settings import Config
from rainband.messaging.keys import Keys
from rainband.messaging.zeromq import sockets
from rainband.nimbus import service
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


@pytest.mark.parametrize(
    ("host", "ip", "is_warned"),
    [("alpha", "127.0.1.1", True), ("alpha", "::1", True), ("alpha", "10.0.0.2", False), ("localhost", "::1", False)],
)
def test_the_daemons_and_doctor_warn_of_a_name_that_resolves_to_loopback(monkeypatch, caplog, host, ip, is_warned):
    monkeypatch.setattr(sockets, "resolve_own_host", lambda host: ip)
    monkeypatch.setattr(service, "open_storage", lambda config: 1 / 0)
    monkeypatch.setattr(service, "cluster_keys", lambda directory: Keys.generate())
    config = Config.layer({"supervisor.host": host, "nimbus.host": host})
    with pytest.raises(ZeroDivisionError):
        service.NimbusService(config)
    assert own_address.choose_host(config) == host
    findings = [f"{finding.text}. {finding.fix}" for finding in doctor.check_hosts(config)]
    assert findings == caplog.messages
    starts = [f"{daemon}.host is alpha, which resolves to {ip} here" for daemon in ("nimbus", "supervisor")]
    assert [text.rpartition(", so ")[0] for text in findings] == (starts if is_warned else [])
