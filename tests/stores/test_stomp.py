"""STOMP, against ActiveMQ Classic and Artemis."""

import json
import signal

import pytest
from servers import free_port
from servers.daemon import LOGIN
from servers.queues import Artemis, Classic

from kit.connectors import WAIT_S, check_failing, until
from kit.queue_contract import QueueContract, collect, wait_until_deleted, write_rows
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


def test_a_restart_on_a_backlog_repeats_nothing_and_keeps_a_group_in_order(service, local, tmp_path):
    name, path = service.create(), tmp_path / "ids"
    service.send(name, numbered(0, 150), group="a")
    running = local.submit(recording(service.spout(name), Record(path, pause_s=0.02), has_state=False))
    until(lambda: len(recorded(path)) >= 10, running.errors)
    service.restart()
    service.send(name, numbered(150, 151), group="a")
    until(lambda: 150 in recorded(path), running.errors)
    assert recorded(path) == list(range(151))


def test_a_queue_that_serves_one_consumer(service, local, tmp_path):
    name, path = f"exclusive.{service.create()}", tmp_path / "ids"
    service.send(name, [json.dumps({"id": number, "text": "x" * 5000}) for number in range(30)])
    spout = service.spout(name, in_flight=20)
    running = local.submit(recording(spout, Record(path, pause_s=0.05), has_state=False))
    if isinstance(service.server, Classic):
        until(lambda: "pass exclusive=True" in str(running.errors()))
        running.kill(wait_s=0)
        running = local.submit(recording(service.spout(name, exclusive=True), Record(path), has_state=False))
    until(lambda: 29 in recorded(path), running.errors)
    assert recorded(path) == list(range(30))


def test_reading_the_queue_of_a_topic_leaves_the_topic_as_it_is(service, local):
    if isinstance(service.server, Classic):
        pytest.skip("it has virtual topics instead")
    running = local.submit(keeping(service.spout("prices::billing")))
    write_rows(local, [{"id": 0}], service.sink("/topic/prices"))
    until(lambda: kept(running) == [(0,)], running.errors)
    with service.connect() as stomp:
        stomp.protocol.subscribe("prices", "0", "auto", {"subscription-type": "MULTICAST"}, receipt="subscribed")
        stomp.flush()
        stomp.wait(lambda: stomp.receipts, WAIT_S)


def test_a_forwarded_ack_header_is_ignored_and_a_message_without_a_body_stays(service, local):
    name = service.create()
    with service.connect() as stomp:
        for body, ack in ("", None), ('{"id": 0}', "7,12345"):
            headers = {"destination-type": "ANYCAST", "ack": ack}
            stomp.protocol.send(stomp.destination_of(name), body, headers=headers, receipt=stomp.make_receipt())
        stomp.flush()
        stomp.wait(lambda: len(stomp.receipts) == 2, WAIT_S)
    running = local.submit(keeping(service.spout(name)))
    until(lambda: kept(running) == [(0,)] and "without a body" in str(running.errors()), running.errors)
    wait_until_deleted(running)
    running.kill(wait_s=0)
    assert collect(service, name, bool) == [""]


def test_empty_texts_that_fill_the_prefetch_are_reported_and_can_be_read(service, local):
    name = service.create()
    with service.connect() as stomp:
        for _ in range(12):
            headers = {"destination-type": "ANYCAST"}
            stomp.protocol.send(stomp.destination_of(name), "", headers=headers, receipt=stomp.make_receipt())
        stomp.flush()
        stomp.wait(lambda: len(stomp.receipts) == 12, WAIT_S)
    options = {"outputs": ["value"], "format": Raw(), "in_flight": 2}
    running = local.submit(keeping(service.spout(name, **options)))
    until(lambda: "filled its prefetch" in str(running.errors()), running.errors)
    running.kill(wait_s=0)
    running = local.submit(keeping(service.spout(name, read_empty=True, **options)))
    until(lambda: kept(running) == [(b"",)] * 12, running.errors)


def test_a_standby_host_is_skipped(service, local):
    name = service.create()
    service.send(name, numbered(0, 1))
    url = service.server.tls_url.replace("stomps", "stomp+ssl").replace("@", f"@127.0.0.1:{free_port()},")
    running = local.submit(keeping(service.spout(name, url=url, tls={"ca": service.server.cert})))
    until(lambda: kept(running) == [(0,)], running.errors)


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
    monkeypatch.setattr("rainband.connectors.activemq.transport.HEARTBEAT_S", 1)
    monkeypatch.setattr("rainband.connectors.activemq.transport.SILENCE_MAX_S", 4)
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
