"""STOMP, against ActiveMQ Classic and Artemis."""

import signal

import pytest
from servers import free_port
from servers.daemon import LOGIN
from servers.queues import Artemis, Classic

from kit.connectors import check_failing, until
from kit.queue_contract import QueueContract, collect, write_rows
from kit.queue_jobs import Record, recorded, recording
from kit.queues import Stomp, ids_in, numbered, serving_queues
from kit.reading import keeping, kept
from kit.server_pages import follow
from rainband import LocalCluster
from rainband.formats import Raw
from rainband.sources import MqttSpout

pytest.importorskip("stomp")


@pytest.fixture(scope="module", params=[Classic, Artemis])
def service(request):
    with serving_queues(request.param, Stomp) as service:
        yield service


@pytest.fixture
def local():
    with LocalCluster() as cluster:
        yield cluster


class TestContract(QueueContract):
    pass


def test_large_binary_messages_over_tls_outlast_a_restart(service, local):
    name, secured = service.create(), {"url": service.server.tls_url, "tls": {"ca": service.server.cert}}
    values = [b"", b"\n", *[bytes([number, 0, 10, 255]) * 10_000 for number in range(12)]]
    write_rows(local, [{"value": value} for value in values], service.sink(name, format=Raw(), **secured))
    running = local.submit(keeping(service.spout(name, outputs=["value"], format=Raw(), in_flight=10, **secured)))
    until(lambda: {row[0] for row in kept(running)} >= set(values[1:]), running.errors)
    service.restart()
    service.send(name, ["later"])
    until(lambda: (b"later",) in kept(running), running.errors)


@pytest.mark.parametrize(("ordered", "expected"), [(True, [3, 4]), (False, [1, 2, 3, 4])])
def test_a_retry_holds_only_grouped_messages(service, local, tmp_path, ordered, expected):
    name, path = service.create(), tmp_path / "ids"
    service.send(name, numbered(0, 3), group="a")
    spout = service.spout(name, ordered=ordered)
    spout.retry_delay_s = spout.retry_delay_max_s = 1000
    running = local.submit(recording(spout, Record(path, failures={0: 1}), has_state=False))
    until(lambda: running.statistics().failed, running.errors)
    service.send(name, numbered(3, 5))
    until(lambda: sorted(recorded(path)) == expected, lambda: recorded(path))


def test_a_changed_password_is_read_again(service, tmp_path):
    name = service.create()
    service.send(name, numbered(0, 3))
    (tmp_path / "secrets").mkdir(0o700)
    secret = tmp_path / "secrets/broker"
    secret.touch(0o600)
    secret.write_text(service.server.url.replace("s3cret", "expired"))
    with LocalCluster(secrets=secret.parent) as cluster:
        running = cluster.submit(keeping(service.spout(name, url="", secret="broker")))
        until(lambda: "password is invalid" in str(running.statistics().health.findings), running.errors)
        secret.write_text(service.server.url)
        until(lambda: kept(running) == [(0,), (1,), (2,)], running.errors)


def test_a_silent_broker_is_noticed(service, local, monkeypatch):
    monkeypatch.setattr("rainband.connections.stomp_transport.HEARTBEAT_S", 1)
    monkeypatch.setattr("rainband.connections.stomp_transport.SILENCE_MAX_S", 4)
    name = service.create()
    running = local.submit(keeping(service.spout(name)))
    service.send(name, numbered(0, 1))
    until(lambda: kept(running), running.errors)
    service.server.process.send_signal(signal.SIGSTOP)
    try:
        until(lambda: "no heartbeat" in str(running.statistics().health.findings), running.errors)
    finally:
        service.server.process.send_signal(signal.SIGCONT)
    service.send(name, numbered(1, 2))
    until(lambda: (1,) in kept(running), running.errors)


def test_a_field_names_only_one_queue(service, local):
    name = service.create()
    rows = [{"id": number, "to": to} for number, to in enumerate(["a", f"a,{name}.b", ">", "a"])]
    assert write_rows(local, rows, service.sink(f"{name}.{{to}}")).statistics().dead_letters == 2
    assert ids_in(collect(service, f"/queue/{name}.a", lambda bodies: len(bodies) >= 2)) == [0, 3]


def test_mistakes_show_in_health(service):
    server = service.server
    check_failing(
        (service.spout("a", url=f"stomp://127.0.0.1:{free_port()}"), "refused"),
        (service.spout("a", url=server.tls_url), "CERTIFICATE_VERIFY_FAILED"),
        (service.spout("a", url=server.tls_url.replace("stomps", "stomp")), "is not valid for stomp://"),
    )


def test_mqtt_names_the_version_that_classic_needs(service):
    if isinstance(service.server, Artemis):
        pytest.skip("it has MQTT 5")
    url = f"mqtt://{LOGIN}@127.0.0.1:{service.server.mqtt_port}"
    check_failing((MqttSpout("a", url=url, outputs=["id"]), 'version="3.1.1"'))


def test_the_page(service, tmp_path):
    follow("activemq", tmp_path, "stomp://localhost", service.server.url)
