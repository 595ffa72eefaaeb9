"""SQS, against ElasticMQ. A proxy with TLS adds the faults that ElasticMQ lacks."""

import json
import ssl
import threading
from collections import Counter
from contextlib import closing
from itertools import count

import pytest
from servers.daemon import certificate
from servers.queues import ElasticMq

from kit.connectors import check_failing, until
from kit.flaky_proxy import FlakyProxy, Handler
from kit.queue_contract import QueueContract, collect, wait_until_deleted, write_rows
from kit.queue_jobs import Record, recorded, recording
from kit.queues import KEYS, SECRETS, Sqs, ids_in, numbered, serving_queues
from kit.reading import keeping, kept
from kit.server_pages import follow
from kit.sinks import FAULTS_S
from rainband import LocalCluster
from rainband.formats import Decoder, Lines
from rainband.testing import check_sink


@pytest.fixture(scope="module")
def service():
    with serving_queues(ElasticMq, Sqs) as service:
        yield service


@pytest.fixture
def local():
    with LocalCluster(secrets=SECRETS) as cluster:
        yield cluster


class SqsHandler(Handler):
    def forward(self, body):
        operation, request = self.headers["X-Amz-Target"].rpartition(".")[2], json.loads(body)
        if code := self.server.fail_request(operation, self.headers["Authorization"]):
            self.server.failures[code] += 1
            return 400, {}, json.dumps({"__type": code, "message": "as ordered"}).encode()
        failed = []
        for entry in list(request.get("Entries", ())):
            if code := self.server.fail_entry(operation, entry):
                self.server.failures[code] += 1
                failed.append({"Id": entry["Id"], "Code": code, "SenderFault": code != "InternalError"})
                request["Entries"].remove(entry)
        if request.get("Entries") == []:
            return 200, {}, json.dumps({"Failed": failed}).encode()
        del self.headers["Content-Length"]
        status, headers, content = super().forward(json.dumps(request).encode())
        return status, headers, json.dumps({**json.loads(content), "Failed": failed}).encode() if failed else content


class SqsProxy(FlakyProxy):
    """`fail_request` and `fail_entry` return the code of an error, or nothing. `failures` counts those codes."""

    def __init__(self, port, folder):
        self.cert, key = certificate(folder)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self.cert, key)
        self.fail_request = self.fail_entry = lambda *_: None
        self.failures = Counter()
        super().__init__(port)
        self.RequestHandlerClass = SqsHandler
        self.options = {"endpoint": f"https://127.0.0.1:{self.server_port}", "tls": {"ca": self.cert}}

    def finish_request(self, request, address):
        with self.tls.wrap_socket(request, server_side=True) as secured:
            super().finish_request(secured, address)


def find_receivers():
    return {thread for thread in threading.enumerate() if thread.name == "rainband-queue-receiver"}


@pytest.fixture
def proxy(service, tmp_path):
    earlier_receivers = find_receivers()
    with closing(SqsProxy(service.server.port, tmp_path)) as proxy:
        yield proxy
        # A spout does not wait for its last poll. Closing the proxy could reset that connection just before its
        # handshake, and then `wrap_socket` leaks the socket in early releases of Python 3.11.
        until(lambda: find_receivers() <= earlier_receivers, find_receivers)


def every(period, code):
    calls = count(1)
    return lambda *_: code if next(calls) % period == 0 else None


class TestContract(QueueContract):
    pass


def test_throttling_and_partly_failed_batches_lose_and_repeat_nothing(service, proxy, local):
    name = service.create(ordered=True)
    proxy.fail_request, proxy.fail_entry = every(3, "RequestThrottled"), every(4, "InternalError")
    rows = [{"id": number, "shop": number % 5} for number in range(40)]
    write_rows(local, rows, service.sink(name, key=["shop"], **proxy.options))
    running = local.submit(keeping(service.spout(name, **proxy.options)))
    until(lambda: len(kept(running)) >= 40, running.errors)
    wait_until_deleted(running)
    assert sorted(kept(running), key=lambda row: row[0] % 5) == sorted(zip(range(40)), key=lambda row: row[0] % 5)
    assert proxy.failures.keys() == {"RequestThrottled", "InternalError"}


@pytest.mark.parametrize("fault", ["fail_request", "fail_entry"])
def test_stale_receipts_stop_nothing(service, proxy, local, tmp_path, fault):
    """Extending and deleting with them crashed the workers in celery/kombu#1391 and celery/kombu#1198."""
    name, path = service.create(ordered=True), tmp_path / "ids"
    codes = {"ChangeMessageVisibilityBatch": "InvalidParameterValue", "DeleteMessageBatch": "ReceiptHandleIsInvalid"}
    setattr(proxy, fault, lambda operation, _: codes.get(operation))
    service.send(name, numbered(0, 3), group="a")
    spout = service.spout(name, lease_s=1, **proxy.options)
    running = local.submit(recording(spout, Record(path, pauses_s={0: 0.7}), has_state=False))
    until(lambda: proxy.failures.keys() == set(codes.values()), running.errors)
    codes.clear()
    service.send(name, numbered(3, 6), group="a")
    until(lambda: set(recorded(path)) == set(range(6)), running.errors)
    assert not running.errors()


def test_an_expired_key_is_an_outage_until_the_secret_changes(service, proxy, tmp_path):
    """celery/kombu#2031"""
    source, target = service.create(), service.create()
    (tmp_path / "secrets").mkdir(0o700)
    secret = tmp_path / "secrets/aws"
    secret.touch(0o600)
    secret.write_text(SECRETS["aws"])
    with LocalCluster(secrets=secret.parent) as cluster:
        spout, sink = service.spout(source, **proxy.options), service.sink(target, **proxy.options)
        running = cluster.submit(keeping(spout, bolt=sink))
        service.send(source, numbered(0, 5))
        collect(service, target, lambda bodies: len(bodies) == 5, running.errors)
        proxy.fail_request = lambda _, signature: "ExpiredToken" if "=dummy/" in signature else None
        service.send(source, numbered(5, 25))
        until(lambda: "ExpiredToken" in str(running.statistics().health.findings), running.errors)
        secret.write_text(SECRETS["aws"].replace("dummy", "renewed"))
        collect(service, target, lambda bodies: set(ids_in(bodies)) == set(range(5, 25)), running.errors)
        assert not running.statistics().dead_letters


def test_a_pause_releases_what_a_poll_still_brings(service, local):
    name = service.create()
    running = local.submit(keeping(service.spout(name, lease_s=600)))
    service.send(name, numbered(0, 1))
    until(lambda: running.statistics().acked, running.errors)
    running.deactivate()
    until(lambda: running.instances("rows")[0].make_source().consumer.is_paused)
    service.send(name, numbered(1, 2))
    assert ids_in(collect(service, name, bool)) == [1]
    running.activate()
    service.send(name, numbered(2, 3))
    until(lambda: kept(running) == [(0,), (2,)], lambda: kept(running))


def test_a_low_redrive_limit_gets_a_notice(service, local):
    dead = service.client.get_queue_attributes(QueueUrl=service.urls[service.create()], AttributeNames=["QueueArn"])
    policy = {"deadLetterTargetArn": dead["Attributes"]["QueueArn"], "maxReceiveCount": "3"}
    service.client.create_queue(QueueName="redriven", Attributes={"RedrivePolicy": json.dumps(policy)})
    running = local.submit(keeping(service.spout("redriven")))
    until(lambda: "after delivery number 3" in str(running.errors()), running.errors)


def test_s3_notifications_give_a_row_per_object(service, local):
    name, event = service.create(), {"eventName": "ObjectCreated:Put", "eventTime": "2026-03-04T10:00:00Z"}
    events = {"Records": [{**event, "s3": {"bucket": {"name": "b"}, "object": {"key": key}}} for key in ("a+%2B", "c")]}
    through_sns = {"Type": "Notification", "Message": json.dumps(events)}
    service.send(name, [*map(json.dumps, [events, {"id": 1}, through_sns, {"Event": "s3:TestEvent"}])])
    running = local.submit(keeping(service.spout(name, unwrap="s3", outputs=["bucket", "key"])))
    until(lambda: len(kept(running)) == 4 and running.statistics().dead_letters == 1, running.errors)
    wait_until_deleted(running)
    assert sorted(kept(running)) == [("b", "a +"), ("b", "a +"), ("b", "c"), ("b", "c")]
    assert "not an S3 event notification" in str(running.errors())


def test_an_sns_notification_with_its_metadata(service, local):
    url = service.urls[service.create()]
    attributes = {"shop": {"DataType": "String", "StringValue": "east"}}
    body = json.dumps({"Type": "Notification", "Message": '{"id": "cGFy"}'})
    service.client.send_message(QueueUrl=url, MessageBody=body, MessageAttributes=attributes)
    spout = service.spout(url, endpoint="", unwrap="sns", metadata=["attributes", "group", "receive_count"])
    assert spout.make_source().queue.sqs.endpoint == service.server.endpoint
    running = local.submit(keeping(spout))
    assert until(lambda: kept(running), running.errors) == [("cGFy", {"shop": "east"}, None, 1)]


def test_text_that_sqs_forbids_is_dead_lettered(service, local):
    name = service.create()
    rows = [{"line": line} for line in ["first", "", "a\0b", "\uffff", "x" * (2 << 20), "last"]]
    assert write_rows(local, rows, service.sink(name, format=Lines())).statistics().dead_letters == 4
    assert sorted(service.take(name)) == ["first", "last"]


def test_a_fifo_queue_drops_the_repeats_of_a_sink(service):
    name, rows = service.create(ordered=True), []

    def read():
        rows.extend([tuple(json.loads(body).values()) for body in service.take(name)])
        return rows

    check_sink(service.sink(name, key=["id"]), read, secrets=SECRETS, faults_s=FAULTS_S)


def test_mistakes_show_in_health(service, proxy, monkeypatch):
    for name, value in KEYS.items():
        monkeypatch.setenv(name.upper(), value)
    check_failing(
        (service.spout("missing", secret=""), "the SQS queue missing: An error occurred"),
        (service.spout("untrusted", secret="", endpoint=proxy.options["endpoint"]), "CERTIFICATE_VERIFY_FAILED"),
    )


def test_the_page(service, tmp_path):
    service.create("orders")
    environment = {name.upper(): value for name, value in KEYS.items()}
    where = f'region="eu-west-1", endpoint="{service.server.endpoint}"'
    follow("sqs", tmp_path, 'region="eu-west-1"', where, environment)


def test_a_batch_that_could_not_be_decoded_is_read_again_without_a_release(service, local, monkeypatch):
    """As in an outage of a schema registry."""
    name, decode, errors = service.create(), Decoder.decode, [ConnectionError("the registry is down")]

    def fail_once(decoder, records):
        if errors:
            raise errors.pop()
        return decode(decoder, records)

    monkeypatch.setattr(Decoder, "decode", fail_once)
    service.send(name, numbered(0, 5))
    running = local.submit(keeping(service.spout(name, metadata=["receive_count"])))
    until(lambda: len(kept(running)) >= 5, running.errors)
    wait_until_deleted(running)
    assert sorted(kept(running)) == [(number, 1) for number in range(5)]
    assert "the registry is down" in str(running.errors())


def test_an_envelope_is_replayed_with_the_corrected_option(service, local):
    name, event = service.create(), {"eventName": "ObjectCreated:Put", "eventTime": "2026-03-04T10:00:00Z"}
    events = {"Records": [{**event, "s3": {"bucket": {"name": "b"}, "object": {"key": key}}} for key in "ac"]}
    service.send(name, [json.dumps(events)])
    options = {"outputs": ["key"], "metadata": ["receive_count"]}
    running = local.submit(keeping(service.spout(name, unwrap="sns", **options)))
    until(lambda: running.statistics().dead_letters == 1, running.errors)
    wait_until_deleted(running)
    running = local.submit(keeping(service.spout(name, unwrap="s3", **options)), replace=True)
    assert running.replay_dead_letters().left == 0
    until(lambda: kept(running) == [("a", 1), ("c", 1)], lambda: kept(running))
