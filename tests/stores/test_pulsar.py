"""Pulsar, against a standalone broker."""

import json
import signal
import subprocess
import sys
from contextlib import contextmanager
from datetime import UTC, datetime

import pytest
from servers import free_port
from servers.daemon import certificate
from servers.pulsar import Pulsar, sign_token

from kit.connectors import WAIT_S, check_failing, piped, until
from kit.pulsar import SUBSCRIPTION, Topics, pulsar
from kit.queue_contract import QueueContract, collect, wait_until_deleted, write_rows
from kit.queue_jobs import Record, recorded, recording
from kit.queues import ids_in, numbered, serving_queues
from kit.reading import check_divided_in_order, check_first_window, keeping, kept
from kit.server_pages import follow
from kit.sinks import FAULTS_S
from rainband import LocalCluster
from rainband.formats import Avro, Lines, Raw
from rainband.sources import GeneratedSpout
from rainband.testing import check_sink

KEYS = 7
EXITING = """
import sys, time
from rainband import LocalCluster
from rainband.sinks import PulsarSink
from rainband.sources import GeneratedSpout, PulsarSpout
from rainband.streams import StreamBuilder

url, source, target = sys.argv[1:]
builder = StreamBuilder("exiting")
builder.source(PulsarSpout(source, subscription="billing", url=url, outputs=["id"])).to("show", repr)
builder.source(GeneratedSpout(outputs=["id"])).write(PulsarSink(target, url=url))
with LocalCluster() as cluster:
    running = cluster.submit(builder.create_topology())
    running.wait_until(lambda stats: stats.components["show"].executed and stats.emitted > 30, timeout_s=60)
    print("running", flush=True)
    input()
    time.sleep(6)  # until the spout has asked the broker
"""


@pytest.fixture(scope="module")
def service():
    with serving_queues(Pulsar, Topics) as service:
        yield service


@pytest.fixture
def local():
    with LocalCluster() as cluster:
        yield cluster


class TestContract(QueueContract):
    pass


def findings_of(running):
    return str(running.statistics().health.findings)


def send_keyed(service, name, start, end):
    with service.producing(name) as send:
        for number, body in enumerate(numbered(start, end), start):
            send(body.encode(), partition_key=f"key-{number % KEYS}")


def by_key(numbers):
    return sorted(numbers, key=lambda number: number % KEYS)


def record_schema(**types):
    fields = [{"name": name, "type": kind} for name, kind in types.items()]
    return {"type": "record", "name": "Order", "fields": fields}


@contextmanager
def frozen(service):
    service.server.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        service.server.process.send_signal(signal.SIGCONT)


@pytest.mark.timeout(300)
def test_keys_stay_in_order_with_several_tasks_through_an_unload_and_a_restart(service, local, tmp_path):
    name, path = service.create(partitions=3), tmp_path / "ids"
    send_keyed(service, name, 0, 900)
    spout = service.spout(name, in_flight=40)
    running = local.submit(recording(spout, Record(path, pause_s=0.005), has_state=False, tasks=2))
    until(lambda: len(recorded(path)) >= 60, running.errors)
    service.administer("PUT", name, "unload")  # the client reconnects at once, and hides that
    until(lambda: len(recorded(path)) >= 300, running.errors)
    service.restart()
    send_keyed(service, name, 900, 950)
    until(lambda: len(set(recorded(path))) == 950, running.errors)
    until(lambda: not service.count_backlog(name), running.errors)
    assert by_key(recorded(path)) == by_key(range(950))


def test_after_a_kill_each_key_ends_with_its_last_message(service, local, tmp_path):
    """The first batch returns whole for the sake of one row, so the later ones must return too."""
    name, path = service.create(partitions=0), tmp_path / "ids"
    service.send(name, numbered(1000, 1001) + numbered(0, 10))
    service.send(name, numbered(10, 20))
    spout = service.spout(name)
    spout.retry_delay_s = spout.retry_delay_max_s = 1000
    running = local.submit(recording(spout, Record(path, failures={1000: 1}), has_state=False))
    until(lambda: len(recorded(path)) == 20, running.errors)
    running.kill(wait_s=0)
    assert ids_in(collect(service, name, bool)) == [1000, *range(20)]


@pytest.mark.parametrize("kind", ["failover", "key_shared", "shared"])
def test_other_subscription_types(service, local, kind):
    name = service.create()
    running = local.submit(piped("copy", service.spout(name, subscription_type=kind), service.sink(service.create())))
    send_keyed(service, name, 0, 100)
    until(lambda: running.statistics().emitted >= 100 and not service.count_backlog(name), running.errors)
    subscription = service.administer("GET", f"{name}-partition-0", "stats")["subscriptions"][SUBSCRIPTION]
    assert subscription["type"].lower() == kind


def test_several_topics_and_new_partitions(service, local):
    first, second = service.create(partitions=1), service.create(partitions=0)
    running = local.submit(keeping(service.spout(first, topic=[first, f"public/default/{second}"])))
    service.send(second, numbered(0, 1))
    until(lambda: kept(running), running.errors)
    service.administer("POST", first, "partitions", 2)
    service.send(f"{first}-partition-1", numbered(1, 2))
    until(lambda: kept(running) == [(0,), (1,)], running.errors)


def test_one_number_divides_the_partitions_and_keeps_each_in_order(service, local):
    name = service.create(partitions=3)
    for number in range(3):
        service.send(f"{name}-partition-{number}", numbered(0, 90)[number::3])
    check_divided_in_order(local, service.spout(name), keys=3, count=90)


def test_a_task_without_a_partition_does_not_delay_windows(service, local):
    name = service.create(partitions=0)
    service.send(name, numbered(0, 30))
    check_first_window(local, service.spout(name, event_time="id"))


def test_a_new_subscription_begins_at_start(service, local):
    name = service.create(partitions=0)
    service.send(name, numbered(0, 1))
    earliest = local.submit(keeping(service.spout(name, subscription="earliest")))
    until(lambda: kept(earliest) == [(0,)], earliest.errors)
    earliest.kill(wait_s=0)
    latest = local.submit(keeping(service.spout(name, subscription="latest", start="latest")))
    until(lambda: "latest" in service.administer("GET", name, "subscriptions"))
    service.send(name, numbered(1, 2))
    until(lambda: kept(latest) == [(1,)], latest.errors)


def test_metadata_tombstones_and_chunks_over_tls(service, local):
    name, large = service.create(partitions=0), bytes(range(256)) * 10_000
    with service.producing(name, batching_enabled=False, chunking_enabled=True) as send:
        send(b"", partition_key="é ☕", properties={"shop": "tea"}, event_timestamp=1500)
        send(None, partition_key="deleted")
        send(large)
    secured = {"url": service.server.tls_url, "tls": {"ca": service.server.cert}}
    metadata = ["key", "properties", "event_timestamp", "topic"]
    running = local.submit(keeping(service.spout(name, outputs=["value"], format=Raw(), metadata=metadata, **secured)))
    until(lambda: len(kept(running)) == 2 and not service.count_backlog(name), running.errors)
    topic = f"persistent://public/default/{name}"
    assert kept(running) == [(b"", "é ☕", {"shop": "tea"}, 1.5, topic), (large, None, {}, None, topic)]


def test_a_chunked_message_gets_a_notice_unless_the_prefetch_is_safe(service, local):
    name = service.create()

    def start(subscription, **options):
        spout = service.spout(name, subscription=subscription, outputs=["value"], format=Raw(), **options)
        return local.submit(piped(subscription, spout, service.sink(service.create(), format=Raw())))

    with service.producing(name, batching_enabled=False, chunking_enabled=True) as send:
        send(bytes(10_000))
        send(bytes(2 * service.too_large))
    safe = start("safe", prefetch=2)
    until(lambda: safe.statistics().emitted >= 2, safe.errors)
    usual = start("usual")
    until(lambda: "Set prefetch=2" in str(usual.errors()), usual.errors)
    assert "prefetch" not in str(safe.errors())


def test_each_version_of_an_avro_schema_is_read_with_its_own(service, local):
    name, time = service.create(), datetime(2026, 3, 1, tzinfo=UTC)
    old = record_schema(id="long", cents="long", at={"type": "long", "logicalType": "timestamp-millis"})
    new = {**old, "fields": old["fields"][::-1]}
    for number, schema in enumerate([old, new]):
        with service.producing(name, schema=pulsar.schema.AvroSchema(None, schema)) as send:
            send({"id": number, "cents": 310, "at": time})
    corrupt = pulsar.schema.AvroSchema(None, old)
    corrupt.encode = bytes
    with service.producing(name, schema=corrupt) as send:
        send(b"\2\2\2\2")
    running = local.submit(keeping(service.spout(name, outputs=["id", "cents", "at"], format=Avro(new))))
    until(lambda: len(kept(running)) == 2 and running.statistics().dead_letters == 1, running.errors)
    assert sorted(kept(running)) == [(0, 310, time), (1, 310, time)]
    assert "longer than its Avro schema" in str(running.dead_letters().letters)


def test_a_json_schema_is_read(service, local):
    class Order(pulsar.schema.Record):
        id = pulsar.schema.Integer()

    name = service.create()
    with service.producing(name, schema=pulsar.schema.JsonSchema(Order)) as send:
        send(Order(id=7))
    running = local.submit(keeping(service.spout(name)))
    until(lambda: kept(running) == [(7,)], running.errors)


def test_a_schema_that_does_not_fit_the_format_is_named_and_its_messages_stay(service, local):
    name, schema = service.create(partitions=0), record_schema(id="long")
    write_rows(local, [{"id": 7}], service.sink(name, format=Avro(schema)))
    check_failing(
        (service.spout(name), "a schema of the type AVRO, but the format is Json"),
        (service.spout(name, subscription="b", format=Avro(record_schema(id="string"))), "schema cannot read"),
    )
    running = local.submit(piped("json", GeneratedSpout(outputs=["id"]), service.sink(name)))
    until(lambda: "type AVRO, but the format is Json" in str(running.errors()), running.errors)
    with service.connect() as client:
        consumer = client.subscribe(name, SUBSCRIPTION, schema=pulsar.schema.AvroSchema(None, schema))
        assert consumer.receive(10_000).value() == {"id": 7}


def test_the_contract_of_a_sink(service):
    name, rows = service.create(), []

    def read():
        rows.extend(json.loads(body).values() for body in service.take(name))
        return rows

    sink = service.sink(name, key=["text"], url=service.server.tls_url, tls={"ca": service.server.cert})
    check_sink(sink, read, exactly_once=False, refused="x" * service.too_large, values=["", "\n"], faults_s=FAULTS_S)


def test_the_limit_of_a_topic_dead_letters_only_the_row_beyond_it(service, local):
    name = service.create(partitions=0)
    service.administer("POST", name, "maxMessageSize", 20_000)
    until(lambda: service.administer("GET", name, "maxMessageSize") == 20_000)
    lines = [f"{number}{'x' * 9000}" for number in range(6)]
    rows = [{"line": line} for line in [*lines[:3], "y" * 30_000, *lines[3:]]]
    sink = service.sink(name, format=Lines(), max_bytes=20_000)
    assert write_rows(local, rows, sink).statistics().dead_letters == 1
    assert service.take(name) == lines
    large = GeneratedSpout(outputs=["line"], choices={"line": ["y" * 30_000]}, rows=1)
    running = local.submit(piped("unaware", large, service.sink(name)))
    until(lambda: "set max_bytes" in findings_of(running), running.errors)


@pytest.mark.timeout(300)
def test_a_frozen_broker_is_noticed_also_by_a_full_spout_and_a_sink(service, local, tmp_path):
    idle, full, target = service.create(), service.create(), service.create(partitions=0)
    service.send(idle, numbered(0, 1))
    service.send(full, numbered(0, 2), group="a")
    stuck = service.spout(full, in_flight=2)
    stuck.retry_delay_s = stuck.retry_delay_max_s = 1000
    reading = local.submit(keeping(service.spout(idle)))
    waiting = local.submit(recording(stuck, Record(tmp_path / "ids", failures={0: 1}), has_state=False))
    writing = local.submit(piped("writing", GeneratedSpout(outputs=["id"]), service.sink(target)))
    until(lambda: kept(reading) and waiting.statistics().failed and service.count_backlog(target))
    with frozen(service):
        for running in reading, waiting, writing:
            until(lambda: "does not respond" in findings_of(running), lambda: findings_of(running))  # noqa: B023
    service.send(idle, numbered(1, 2))
    until(lambda: kept(reading) == [(0,), (1,)], reading.errors)
    until(lambda: "Pulsar at" not in "".join(map(findings_of, [reading, waiting, writing])))


def test_a_process_exits_cleanly_while_it_waits_for_a_frozen_broker(service):
    argv = [sys.executable, "-c", EXITING, service.server.url, service.create(), service.create()]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        service.send(argv[-2], numbered(0, 1))
        assert process.stdout.readline() == b"running\n"
        with frozen(service):
            _, errors = process.communicate(b"\n", WAIT_S)
    assert process.returncode == 0, errors


def test_a_changed_token_is_read_again(service, tmp_path):
    name = service.create()
    service.send(name, numbered(0, 1))
    (tmp_path / "secrets").mkdir(0o700)
    secret = tmp_path / "secrets/broker"
    secret.touch(0o600)
    secret.write_text(service.server.url.replace(service.server.token, "s3cret"))
    with LocalCluster(secrets=secret.parent) as cluster:
        running = cluster.submit(keeping(service.spout(name, url="", secret="broker")))
        until(lambda: "token is missing, invalid or expired" in findings_of(running), running.errors)
        assert "s3cret" not in findings_of(running)
        secret.write_text(service.server.url.replace("@", f"@127.0.0.1:{free_port()},"))
        until(lambda: kept(running) == [(0,)], running.errors)
        wait_until_deleted(running)


def test_mistakes_show_in_health(service, tmp_path):
    server, (other_ca, _) = service.server, certificate(tmp_path)
    server.administer(
        "PUT", "namespaces/public/strict", {"autoTopicCreationOverride": {"allowAutoTopicCreation": False}}
    )
    trusting = {"tls": {"ca": server.cert}}
    check_failing(
        (service.spout("a", url=f"pulsar://127.0.0.1:{free_port()}"), "refused"),
        (service.spout("a", url=f"pulsar://127.0.0.1:{server.port}"), "token is missing"),
        (service.spout("a", url=server.url.replace(server.token, sign_token("guest"))), "this role may not use"),
        (service.spout("a", url=server.tls_url, tls={"ca": other_ca}), "CERTIFICATE_VERIFY_FAILED"),
        (service.spout("a", url=server.tls_url.replace("127.0.0.1", "localhost"), **trusting), "Hostname mismatch"),
        (service.spout("a", url=server.tls_url.replace("+ssl", "")), "whether it uses TLS"),
        (service.spout("a", url=f"{server.url}/shop/eu"), "must not have a path"),
        (service.spout("public/strict/ordres"), "persistent://public/strict/ordres or its namespace does not exist"),
        (service.spout("public/missing/orders"), "namespace does not exist"),
    )


def test_a_topic_that_the_broker_has_just_created_gets_a_notice(service, local):
    running = local.submit(keeping(service.spout("ordres")))
    until(lambda: "public/default/ordres has no messages yet" in str(running.errors()), running.errors)


def test_the_page(service, tmp_path):
    follow("pulsar", tmp_path, "pulsar://localhost", service.server.url)
