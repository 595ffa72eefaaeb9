"""Pub/Sub, against Google's pstest. A proxy with TLS adds the logins and faults that pstest lacks."""

import json
import subprocess
from base64 import urlsafe_b64decode
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest
from servers import free_port
from servers.daemon import certificate
from servers.queues import Pstest

from kit.connectors import check_failing, until
from kit.queue_contract import QueueContract, collect, wait_until_deleted, write_rows
from kit.queues import PubSub, ids_in, numbered, serving_queues
from kit.reading import keeping
from kit.server_pages import follow
from rainband import LocalCluster

pytest.importorskip("google.pubsub_v1")

import grpc
from google.pubsub_v1 import AcknowledgeRequest, PublishRequest
from google.rpc import error_details_pb2, status_pb2
from grpc_status import rpc_status


@pytest.fixture(scope="module")
def service():
    with serving_queues(Pstest, PubSub) as service:
        yield service


class Proxy(grpc.GenericRpcHandler):
    """`fault(method, request, account)` returns the status with which to fail, or nothing."""

    def __init__(self, channel, folder):
        self.channel, self.fault, self.failures = channel, lambda *_: None, Counter()
        cert, key = certificate(folder)
        self.pool = ThreadPoolExecutor(20)
        self.server = grpc.server(self.pool, [self])
        credentials = grpc.ssl_server_credentials([(Path(key).read_bytes(), Path(cert).read_bytes())])
        port = self.server.add_secure_port("127.0.0.1:0", credentials)
        self.server.start()
        self.options = {"endpoint": f"https://127.0.0.1:{port}", "tls": {"ca": cert}, "secret": "google"}
        self.secrets = folder / "secrets"
        self.secrets.mkdir(0o700)
        self.private_key = subprocess.run(["openssl", "genrsa"], capture_output=True, text=True, check=True).stdout
        self.write_key("first")

    def write_key(self, account):
        key = {"client_email": account, "private_key": self.private_key, "token_uri": self.options["endpoint"]}
        (self.secrets / "google").touch(0o600)
        (self.secrets / "google").write_text(json.dumps(key))

    def service(self, details):
        def forward(request, context):
            claims = dict(context.invocation_metadata())["authorization"].split(".")[1]
            account = json.loads(urlsafe_b64decode(claims + "=="))["iss"]
            if status := self.fault(details.method.rpartition("/")[2], request, account):
                self.failures[status.message] += 1
                context.abort_with_status(rpc_status.to_status(status))
            return self.channel.unary_unary(details.method)(request)

        return grpc.unary_unary_rpc_method_handler(forward)

    def close(self):
        self.server.stop(0).wait()
        self.pool.shutdown()


def make_status(name, reasons=None):
    status = status_pb2.Status(code=grpc.StatusCode[name].value[0], message=name)
    if reasons:
        status.details.add().Pack(error_details_pb2.ErrorInfo(reason="EXACTLY_ONCE_ACKID_FAILURE", metadata=reasons))
    return status


@pytest.fixture
def proxy(service, tmp_path):
    with closing(Proxy(service.channel, tmp_path)) as proxy:
        yield proxy


@pytest.fixture
def local(proxy):
    with LocalCluster(secrets=proxy.secrets) as cluster:
        yield cluster


class TestContract(QueueContract):
    pass


def test_throttling_and_a_revoked_key_lose_nothing(service, proxy, local):
    source, target, calls = service.create(), service.create(), count()
    proxy.fault = lambda *_: None if next(calls) % 3 else make_status("RESOURCE_EXHAUSTED")
    sink = service.sink(target, key=["id"], **proxy.options)
    running = local.submit(keeping(service.spout(source, in_flight=10, **proxy.options), bolt=sink))
    service.send(source, numbered(0, 40))
    assert sorted(ids_in(collect(service, target, lambda bodies: len(bodies) >= 40, running.errors))) == list(range(40))
    proxy.fault = lambda _, __, account: make_status("UNAUTHENTICATED") if account == "first" else None
    service.send(source, numbered(40, 60))
    until(lambda: "UNAUTHENTICATED" in str(running.statistics().health.findings), running.errors)
    proxy.write_key("second")
    collect(service, target, lambda bodies: set(ids_in(bodies)) >= set(range(40, 60)), running.errors)
    assert not running.statistics().dead_letters


def test_only_transient_ack_failures_are_retried(service, proxy, local):
    name, attempts = service.create(), []

    def fail_first_acks(method, request, _):
        if method == "Acknowledge":
            attempts.append(list(AcknowledgeRequest.deserialize(request).ack_ids))
            if len(attempts) == 1:
                reasons = ["PERMANENT_FAILURE_INVALID_ACK_ID", "TRANSIENT_FAILURE_INVALID_ACK_ID"]
                return make_status("INVALID_ARGUMENT", dict(zip(attempts[0], reasons, strict=False)))
        return None

    proxy.fault = fail_first_acks
    service.send(name, numbered(0, 3))
    running = local.submit(keeping(service.spout(name, **proxy.options)))
    until(lambda: len(attempts) == 2, lambda: attempts)
    wait_until_deleted(running)
    assert attempts[1] == [attempts[0][1]]


def test_only_the_row_that_a_schema_refuses_is_dead_lettered(service, proxy, local):
    def validate(_, request, __):
        is_invalid = any(message.data == b'{"id":13}' for message in PublishRequest.deserialize(request).messages)
        return make_status("INVALID_ARGUMENT") if is_invalid else None

    name, proxy.fault = service.create(), validate
    running = write_rows(local, [{"id": number} for number in range(20)], service.sink(name, **proxy.options))
    assert running.statistics().dead_letters == 1
    assert ids_in(service.take(name)) == [*range(13), *range(14, 20)]


def test_a_low_delivery_limit_gets_a_notice(service, local):
    topic, dead = (service.sink_options(service.create())["topic"] for _ in range(2))
    policy = {"dead_letter_topic": dead, "max_delivery_attempts": 6}
    path = service.source_options("limited")["subscription"]
    service.subscriber.create_subscription({"name": path, "topic": topic, "dead_letter_policy": policy})
    running = local.submit(keeping(service.spout("limited")))
    until(lambda: "after delivery number 6" in str(running.errors()), running.errors)


def test_mistakes_show_in_health(service):
    check_failing(
        (service.spout("missing"), "the Pub/Sub subscription missing: NOT_FOUND"),
        (service.spout("down", endpoint=f"http://127.0.0.1:{free_port()}"), "subscription down: UNAVAILABLE"),
    )


def test_the_page(service, tmp_path):
    service.create("orders")
    follow("pubsub", tmp_path, "localhost:8085", f"127.0.0.1:{service.server.port}")
