"""What a webhook does with the batches of log shippers, and what it tells the user about those that go wrong."""

import gzip
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import httpx
import pytest
from google.protobuf.api_pb2 import Mixin
from servers import free_port

from kit.connectors import QUICK, WAIT_S, reading, until
from kit.items import EVENTS
from kit.notes import Note
from kit.reading import keeping, kept
from rainband import LocalCluster
from rainband.connectors.http.source import budget, server
from rainband.formats import Csv, Lines, Protobuf
from rainband.sources import WebhookSpout
from rainband.sql import Query

pytestmark = pytest.mark.usefixtures("small_ca_bundle")


@pytest.fixture(autouse=True)
def patient_webhooks(monkeypatch):
    """A test that stalls must not look like back-pressure."""
    monkeypatch.setattr(server, "TAKEN_S", WAIT_S)


@pytest.fixture
def port():
    return free_port()


@pytest.fixture
def client(port):
    with httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=WAIT_S, trust_env=False) as made:
        yield made


@pytest.fixture
def later():
    with ThreadPoolExecutor() as threads:
        yield threads.submit


def post_once_listening(client, body, headers=None):
    def post():
        with suppress(httpx.ConnectError):
            return client.post("/", content=body, headers=headers)

    return until(post)


def begin_request(port, size, part):
    sender = socket.create_connection(("127.0.0.1", port), timeout=WAIT_S)
    sender.sendall(b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%b" % (size, part))
    return sender


def take_notices(hook):
    """Return the notices since the last call."""
    hook.reader.lag()
    notices = list(map(str, hook.errors))
    hook.errors.clear()
    return notices


def is_degraded(hook):
    return bool(hook.source.context.task.metrics.degraded)


def test_a_batch_of_ten_megabytes_is_accepted_by_default(port, client, later):
    line = b"x" * 9999 + b"\n"
    with reading(WebhookSpout(port, format=Lines())) as hook:
        answer = later(client.post, "/", content=gzip.compress(line * 1000), headers={"Content-Encoding": "gzip"})
        hook.take(1000)
        hook.reader.commit(1000)
        assert answer.result().json() == {"rows": 1000}


def test_all_bodies_share_a_budget_that_counts_what_has_arrived(port, client, later, monkeypatch):
    monkeypatch.setattr(budget, "BYTES_MIN", 1500)
    monkeypatch.setattr(budget, "BODIES_MIN", 1)
    with reading(WebhookSpout(port, format=Lines(), max_bytes=1000)) as hook:
        bodies = hook.reader.server.budget
        with begin_request(port, 1000, b"x" * 100) as slow:
            until(lambda: bodies.bytes_held == 100)
            waiting = later(client.post, "/", content=b"y" * 900)
            hook.take(1)
            packed = client.post("/", content=gzip.compress(b"z" * 600), headers={"Content-Encoding": "gzip"})
            assert (packed.status_code, packed.headers["Retry-After"]) == (429, "1")
            slow.sendall(b"x" * 600)
            assert slow.recv(100).startswith(b"HTTP/1.1 429")
        hook.reader.commit(1)
        assert waiting.result().status_code == 200
        (notice,) = take_notices(hook)
        assert "the bodies of all requests exceed 1500 bytes" in notice
        assert (bodies.bytes_held, hook.count("requests_refused"), is_degraded(hook)) == (0, 2, False)


def test_rows_count_against_the_budget_and_blank_lines_do_not(port, client, later, monkeypatch):
    monkeypatch.setattr(budget, "BYTES_MIN", 11 * budget.ROW_BYTES)
    with reading(WebhookSpout(port, format=Lines(), max_bytes=100)) as hook:
        waiting = later(client.post, "/", content=b"a\n" * 6 + b"\n" * 80)
        hook.take(6)
        assert client.post("/", content=b"\n" * 100).json() == {"rows": 0}
        assert client.post("/", content=b"b\n" * 6).status_code == 429
        assert client.post("/", content=b"c\n" * 11).status_code == 413  # a retry would never succeed
        hook.reader.commit(6)
        assert waiting.result().json() == {"rows": 6}
        assert "the body has over 10 rows" in take_notices(hook)[-1]
        assert hook.reader.server.budget.bytes_held == 0


@pytest.mark.parametrize(
    ("body", "headers", "words"),
    [
        (b"x" * 101, {}, "with 413, because the body exceeds 100 bytes"),
        (b"x", {"Content-Encoding": "zstd"}, "with 415, because the body is compressed with 'zstd'"),
        (b"x", {"Content-Encoding": "gzip"}, "with 400, because the body is not complete gzip"),
    ],
)
def test_refusals_get_one_notice_a_minute_and_degrade_health_for_as_long(port, client, body, headers, words):
    with reading(WebhookSpout(port, format=Lines(), max_bytes=100)) as hook:

        def at(now, requests):
            hook.source.refusals.now = lambda: now
            for _ in range(requests):
                client.post("/", content=body, headers=headers)
            return [words in notice for notice in take_notices(hook)], is_degraded(hook)

        assert at(0, requests=3) == ([True], True)
        assert at(30, requests=1) == ([], True)
        assert at(89, requests=0) == ([], True)
        assert at(90, requests=0) == ([], False)
        assert at(91, requests=1) == ([True], True)
        assert hook.count("requests_refused") == 5


def test_with_two_in_flight_each_request_starts_a_checkpoint(port, client, monkeypatch):
    monkeypatch.setattr("rainband.connectors.http.source.spout.PATIENCE_S", 3600)
    spout = WebhookSpout(port, format=Lines(), in_flight=2)
    with LocalCluster() as cluster:
        cluster.submit(keeping(spout, config={"topology.checkpoint.interval.secs": 3600}))
        assert [post_once_listening(client, b"line").status_code for _ in range(3)] == [200] * 3


def test_strangers_and_health_checks_are_not_reported(port, client):
    spout = WebhookSpout(port, path="/in", secret="hook", format=Lines(), max_bytes=10)
    with reading(spout, secrets={"hook": "t"}) as hook:
        answers = [client.post(path, content=b"x" * 11) for path in ("/in", "/?token=t")] + [client.get("/in?token=t")]
        assert [answer.status_code for answer in answers] == [401, 404, 405]
        assert (take_notices(hook), is_degraded(hook)) == ([], False)


@pytest.mark.parametrize("size", [5, 2_000_000])
def test_a_sender_that_gives_up_is_reported_and_its_rows_still_count(port, client, later, size):
    with reading(WebhookSpout(port, format=Lines())) as hook:
        answer = later(client.post, "/", content=b"patient")
        assert hook.take(1) == [("patient",)]
        hook.reader.commit(1)
        assert (answer.result().status_code, take_notices(hook)) == (200, [])
        connections = hook.reader.server.server.server_state.connections
        with begin_request(port, size, b"x" * size):
            until(lambda: hook.reader.server.untaken)
        until(lambda: len(connections) == 1)
        assert hook.take(1) == [("x" * size,)]
        hook.reader.commit(2)
        (notice,) = until(lambda: take_notices(hook))
        assert "Raise the sender's timeout, or send smaller batches" in notice
        assert (hook.count("requests_abandoned"), is_degraded(hook)) == (1, True)


def test_a_sender_that_gives_up_in_mid_body_is_reported(port):
    with reading(WebhookSpout(port, format=Lines())) as hook:
        with begin_request(port, 100, b"half\n"):
            until(lambda: hook.reader.server.budget.bytes_held)
        (notice,) = until(lambda: take_notices(hook))
        assert "gave up while it was sending a body" in notice
        assert (hook.read(), hook.reader.server.budget.bytes_held) == ([], 0)


def test_a_batch_that_outlasts_the_wait_of_the_spout_is_reported(port, client, later, monkeypatch):
    monkeypatch.setattr(server, "WAIT_S", 0.5)
    with reading(WebhookSpout(port, format=Lines())) as hook:
        answer = later(client.post, "/", content=b"slow")
        hook.take(1)
        (post,) = hook.reader.server.waiting
        hook.reader.server.loop.call_soon_threadsafe(post.settled.set)  # as if its time had passed
        assert answer.result().status_code == 503
        (notice,) = take_notices(hook)
        assert "send smaller batches" in notice


def test_a_refusal_shows_in_health_and_fails_no_test(port, client):
    with LocalCluster(raise_errors=True) as cluster:
        running = cluster.submit(keeping(WebhookSpout(port, of=Note, max_bytes=10)))
        assert post_once_listening(client, b"x" * 11).status_code == 413
        running.wait_until(lambda now: any("Raise max_bytes" in each.text for each in now.health.findings), WAIT_S)
        assert running.statistics().health.verdict == "degraded"
        until(lambda: any("Raise max_bytes" in record.error for record in running.errors()))


REPLAYS = {
    "protobuf": (
        Mixin(name="shop", root='\n{"name": 1}\n.').SerializeToString(),
        {"outputs": ["name", "root"], "format": Protobuf(Mixin)},
        [("shop", '\n{"name": 1}\n.')],
    ),
    "lines": (b"  at main\n\n{a} b \n", {"format": Lines()}, [("  at main",), ("{a} b ",)]),
    "one line": (b"disk is full\n", {"format": Lines()}, [("disk is full",)]),
    "csv": (b"text;id\na;1\nb;bad\nc;3\n", {"of": Note, "format": Csv()}, [(1, "a"), (3, "c")]),
}


@pytest.mark.parametrize(("body", "options", "rows"), REPLAYS.values(), ids=REPLAYS)
def test_a_body_in_the_wrong_format_is_replayed_as_if_it_were_posted(port, client, body, options, rows):
    with LocalCluster() as cluster:
        cluster.submit(keeping(WebhookSpout(port, of=Note)), config=QUICK)
        assert post_once_listening(client, body).status_code == 200
        running = cluster.submit(keeping(WebhookSpout(port, **options)), config=QUICK, replace=True)
        running.replay_dead_letters()
        until(lambda: kept(running) == rows, lambda: kept(running))
        assert len(running.dead_letters().letters) == body.count(b"bad")


@pytest.mark.parametrize("wrong_format", [Lines(), Csv()], ids=["lines", "csv"])
def test_a_body_that_is_declared_as_protobuf_is_not_cut_into_lines(port, client, wrong_format):
    root = "a\nb\n" * 50
    with LocalCluster() as cluster:
        cluster.submit(keeping(WebhookSpout(port, outputs=["name"], format=wrong_format)), config=QUICK)
        body = Mixin(name="shop", root=root).SerializeToString()
        post_once_listening(client, body, {"Content-Type": "application/x-protobuf"})
        spout = WebhookSpout(port, outputs=["name", "root"], format=Protobuf(Mixin))
        running = cluster.submit(keeping(spout), config=QUICK, replace=True)
        running.replay_dead_letters()
        until(lambda: kept(running) == [("shop", root)], lambda: kept(running))


def test_a_replayed_body_is_split_into_messages_and_those_into_items(port, client):
    body = b'{"text": "a", "events": [{"id": 1}, {"id": "bad"}]}\n{"text": "b", "events": [{"id": 3}]}'
    with LocalCluster() as cluster:
        cluster.submit(keeping(WebhookSpout(port, outputs=["name"], format=Protobuf(Mixin))), config=QUICK)
        post_once_listening(client, body)
        running = cluster.submit(keeping(WebhookSpout(port, of=Note, format=EVENTS)), config=QUICK, replace=True)
        running.replay_dead_letters()
        until(lambda: kept(running) == [(1, "a"), (3, "b")], lambda: kept(running))
        assert len(running.dead_letters().letters) == 1


def test_a_replayed_body_is_split_in_sql(port, client, tmp_path):
    def build(format):
        return Query(f"""
            CREATE TABLE a (id INT, text TEXT) WITH (connector = 'webhook', port = {port}, format = '{format}');
            CREATE TABLE b (id INT, text TEXT) WITH (connector = 'file', path = '{tmp_path}');
            INSERT INTO b FROM a""").topology()

    with LocalCluster() as cluster:
        cluster.submit(build("json"), config=QUICK)
        post_once_listening(client, b"id,text\n1,a\n2,b\n")
        cluster.submit(build("csv"), config=QUICK, replace=True).replay_dead_letters()
        until(lambda: sum(path.read_text().count("\n") for path in tmp_path.glob("[!.]*")) == 2)
