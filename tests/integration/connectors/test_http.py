import gzip
import json
import shutil
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import httpx
import pytest
from servers import free_port
from servers.daemon import certificate

from kit.connectors import WAIT_S, check_failing, check_query, piped, reading, serving, survive, until
from kit.items import EVENTS, check_items
from kit.notes import Note, notes
from kit.reading import keeping, kept
from kit.sinks import FAULTS_S, prepared, tuples, writing
from rainband import Batch, LocalCluster, run_bolt
from rainband.connectors.http.sink import retry_after_s
from rainband.connectors.http.source import server
from rainband.formats import Csv, Json, Lines
from rainband.sinks import HttpSink
from rainband.sources import IterableSpout, WebhookSpout
from rainband.testing import check_sink, check_source

pytestmark = pytest.mark.usefixtures("small_ca_bundle")


class Receiver:
    """A service that honours idempotency keys. It gives the `answers` first; None is to store rows, but hang up."""

    def __init__(self):
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}/hook"
        self.stored, self.keys, self.answers = {}, [], []
        self.body = gzip.compress(b"noted")

    def start(self):
        self.server = HTTPServer(("127.0.0.1", self.port), Handler)
        self.server.receiver = self
        threading.Thread(target=self.server.serve_forever, args=[0.02]).start()

    def kill(self):
        self.server.shutdown()
        self.server.server_close()

    close = kill

    def rows(self):
        return [tuple(row.values()) for rows in list(self.stored.values()) for row in rows]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        receiver, rows = self.server.receiver, json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        receiver.keys.append(key := self.headers["Idempotency-Key"])
        usual = (422 if any(row["text"] == "bad" for row in rows) else 200, "")
        status, retry_after = receiver.answers.pop(0) if receiver.answers else usual
        if status in (200, None):
            receiver.stored.setdefault(key, rows)
        if status is not None:
            self.send_response_only(status)
            self.send_header("Retry-After", retry_after)
            self.send_header("Content-Encoding", "gzip")
            self.end_headers()
            self.wfile.write(receiver.body)


@pytest.fixture(autouse=True)
def patient_webhooks(monkeypatch):
    """A test that stalls must not look like back-pressure, or lose its last answers."""
    monkeypatch.setattr(server, "STOP_S", WAIT_S)
    monkeypatch.setattr(server, "TAKEN_S", WAIT_S)


@pytest.fixture
def receiver():
    yield from serving(Receiver)


@pytest.fixture
def client():
    with httpx.Client(base_url=f"http://127.0.0.1:{free_port()}", timeout=WAIT_S, trust_env=False) as made:
        yield made


@pytest.fixture
def later():
    with ThreadPoolExecutor() as threads:
        yield threads.submit


def deliver(client, rows):
    def is_taken():
        with suppress(httpx.TransportError):
            return client.post("/", json=[{"id": number, "text": text} for number, text in rows]).is_success

    until(is_taken)


def test_conformance(receiver, client, later):
    sent = later(deliver, client, [*notes(0, 30), ("x", "bad")])
    check_source(WebhookSpout(client.base_url.port, of=Note), notes(0, 30), bad=1)
    sent.result()
    check_sink(HttpSink(receiver.url, batch_rows=2), receiver.rows, refused="bad", faults_s=FAULTS_S)


def test_what_was_answered_is_there_although_worker_and_server_die(receiver, client, cluster):
    topology = piped("http", WebhookSpout(client.base_url.port, of=Note), HttpSink(receiver.url))
    rows = survive(cluster, receiver, topology, lambda rows: deliver(client, rows), receiver.rows)
    assert rows == notes(0, len(rows))


@pytest.mark.parametrize("format", [Json(), Csv()])
def test_from_sink_to_spout_with_tls_and_a_token(tmp_path, format):
    (cert, key), port, secrets = certificate(tmp_path), free_port(), {"token": "s3cret\n"}
    how = {"secret": "token", "tls": {"ca": cert, "cert": cert, "key": key}, "format": format}
    rows = [(1, 'a,"b"\r\nc'), *notes(2, 4)]
    with LocalCluster(secrets=secrets) as cluster:
        running = cluster.submit(keeping(WebhookSpout(port, of=Note, **how)))
        running.wait_until(lambda now: now.lag == 0, WAIT_S)
        run_bolt(HttpSink(f"https://127.0.0.1:{port}", **how), rows, fields=["id", "text"], secrets=secrets)
        assert kept(running) == rows
        with writing(HttpSink(f"https://127.0.0.1:{port}")) as write, pytest.raises(ConnectionError, match="verify"):
            write("id text", rows)


def test_answers_wait_for_the_commit_of_the_last_row(client, later, monkeypatch):
    with reading(WebhookSpout(client.base_url.port, outputs=["n"], in_flight=2)) as hook:
        first = later(client.post, "/", content=b'{"n": 1}')
        hook.take(1)
        second = later(client.post, "/", content=b'{"n": 2}\n{"n": 3}\n')
        assert hook.take(2) == [(2,), (3,)]
        full = client.post("/", json={"n": 4})
        assert (full.status_code, full.headers["Retry-After"], first.done()) == (429, "1", False)
        hook.reader.commit(2)
        assert first.result().json() == {"rows": 1}
        monkeypatch.setattr(server, "TAKEN_S", 0.01)
        assert (client.post("/", json={"n": 5}).status_code, hook.read()) == (429, [])  # nobody has read it
    assert second.result().status_code == 503


def test_an_answer_does_not_wait_for_a_long_checkpoint_interval(client):
    topology = keeping(WebhookSpout(client.base_url.port, of=Note), config={"topology.checkpoint.interval.secs": 3600})
    with LocalCluster() as cluster:
        running = cluster.submit(topology)
        deliver(client, notes(0, 1))
        assert kept(running) == notes(0, 1)


def test_compressed_bodies(client, later):
    def post(*chunks, encoding="gzip"):
        return client.post("/", content=iter(chunks), headers={"Content-Encoding": encoding}).status_code

    row = gzip.compress(b'{"n": 1}\n')
    with reading(WebhookSpout(client.base_url.port, outputs=["n"], max_bytes=100)) as hook:
        assert [post(row[:-3]), post(gzip.compress(b" " * 101)), post(row, encoding="br")] == [400, 413, 415]
        later(post, row, row)
        assert hook.take(2) == [(1,), (1,)]


def test_requests_that_are_refused(client, later):
    spout = WebhookSpout(client.base_url.port, path="/in", outputs=["n"], secret="t", max_bytes=50, metadata=["query"])
    with reading(spout, secrets={"t": "old\nnew\n"}) as hook:
        answers = [
            client.post("/in"), client.post("/in?token=né"), client.post("/?token=new"), client.get("/in?token=old"),
            client.post("/in?token=new", content=b"x" * 51), client.post("/in?token=new", content=iter([b"x" * 51])),
            client.post("/in", auth=("anybody", "new"), json=[]),
        ]  # fmt: skip
        assert [answer.status_code for answer in answers] == [401, 401, 404, 405, 413, 413, 200]
        later(client.post, "/in?token=new&shop=7", content=b'{\n  "n": 1\n}')
        assert hook.take(1) == [(1, {"shop": "7"})]


def test_mistakes(receiver):
    check_failing((WebhookSpout(receiver.port, of=Note), "Address already in use"))
    receiver.answers = [(status, "") for status in (401, 404, 301)]
    with writing(HttpSink(receiver.url)) as write:
        for why in ("401 Unauthorized", "404 Not Found", "301 Moved"):
            with pytest.raises(ConnectionError, match=why):
                write("id text", notes(0, 2))


def test_a_request_whose_answer_was_lost_keeps_its_key(receiver):
    receiver.answers = [(413, ""), (200, ""), (None, ""), (429, "0")]
    sink, tups = prepared(HttpSink(receiver.url)), tuples("id text", [(1, "same")] * 4)
    with pytest.raises(ConnectionError):
        sink.write(tups, Batch("w-1"))
    sink.write(tups, Batch("w-1"))
    sink.cleanup()
    assert (receiver.rows(), receiver.keys[2:]) == ([(1, "same")] * 4, receiver.keys[2:3] * 3)


@pytest.mark.parametrize("later_s", [0, 0.1])
def test_keys_stay_when_the_worker_dies_after_refusals(receiver, later_s):
    """It dies at once, or a checkpoint later."""
    rows = [*notes(0, 3), (3, "bad"), *notes(4, 6), (6, "bad"), *notes(7, 9)]
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(piped("keys", IterableSpout(rows, of=Note), HttpSink(receiver.url, batch_rows=4)))
        while not receiver.keys:
            cluster.advance(0.005)
        cluster.advance(later_s)
        cluster.kill_worker("sink")
        assert running.wait_drained(WAIT_S).dead_letters == 2
    assert receiver.rows() == [row for row in rows if row[1] != "bad"]


def test_other_statuses_can_be_refusals(receiver):
    receiver.answers = [(409, "")] * 2
    with writing(HttpSink(receiver.url, refusals=[409], headers={"X-Shop": "Köln"})) as write:
        assert "409 Conflict" in write("id text", notes(0, 2))[0]
    assert receiver.rows() == notes(1, 2)


@pytest.mark.parametrize(("accepts_207", "letters"), [(False, 3), (True, 0)])
def test_a_multi_status_is_never_sent_again(receiver, accepts_207, letters):
    """RFC 4918, section 13: only its body tells what has succeeded."""
    receiver.answers = [(207, "")]
    sink = HttpSink(receiver.url, accepts_207=accepts_207)
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(piped("multi", IterableSpout(notes(0, 3), of=Note), sink))
        assert running.wait_drained(WAIT_S).dead_letters == letters
        assert str(running.dead_letters()).count("207 Multi-Status: noted") >= letters
    assert len(receiver.keys) == 1


def test_nothing_is_sent_before_retry_after(receiver):
    receiver.answers = [(503, "3600")]
    with writing(HttpSink(receiver.url)) as write:
        for _ in range(2):
            with pytest.raises(ConnectionError, match="asked to wait"):
                write("id text", notes(0, 1))
    assert len(receiver.keys) == 1
    assert [retry_after_s(text, 20) for text in ("Thu, 01 Jan 1970 00:01:00 GMT", "soon")] == [40, None]


def test_a_refusal_with_retry_after_is_final_when_it_repeats(receiver):
    receiver.answers = [(400, "0"), (200, ""), *[(400, "0")] * 6]
    with writing(HttpSink(receiver.url)) as write:
        assert write("id text", notes(0, 2)) == {}
        assert write("id text", notes(2, 4))[2].endswith("returned 400 Bad Request: noted")
    assert (receiver.rows(), len(receiver.keys)) == (notes(0, 2) + notes(3, 4), 9)


def test_the_status_counts_although_the_body_of_the_answer_is_broken(receiver):
    receiver.body = b"no gzip"
    with writing(HttpSink(receiver.url, batch_rows=1000)) as write:
        assert list(write("id text", [(1, "good"), (2, "bad")])) == [2]
    assert (receiver.rows(), len(receiver.keys)) == ([(1, "good")], 3)


def test_a_line_break_does_not_make_two_rows():
    with writing(HttpSink(f"http://127.0.0.1:{free_port()}", format=Lines())) as write:
        assert write("line", [["one\ntwo"], ["one\rtwo"]]).keys() == {"one\ntwo", "one\rtwo"}


def test_repeated_headers_and_parameters_keep_all_values(client, later):
    with reading(WebhookSpout(client.base_url.port, outputs=["n"], metadata=["headers", "query"])) as hook:
        later(client.post, "/?tag=a&tag=b", json={"n": 1}, headers=[("Via", "one"), ("Via", "two")])
        ((_, headers, query),) = hook.take(1)
    assert (headers["via"], query) == ("one, two", {"tag": "a,b"})


def test_a_body_that_is_not_in_its_charset_is_refused(client):
    with reading(WebhookSpout(client.base_url.port, format=Lines())):
        answer = client.post("/", content=b"t\0e", headers={"Content-Type": "text/plain; charset=UTF-16"})
    assert (answer.status_code, "is not utf-16" in answer.text) == (400, True)


def test_in_sql(receiver, client, later):
    sent = later(deliver, client, notes(0, 3))
    script = f"""
        CREATE TABLE a (id INT, text TEXT) WITH (connector = 'webhook', port = {client.base_url.port});
        CREATE TABLE b (id INT, text TEXT) WITH (connector = 'http', url = '{receiver.url}');
        INSERT INTO b FROM a WHERE id > 0"""
    check_query(script, lambda: sent.done() and receiver.rows() == notes(1, 3))


def test_a_webhook_serves_a_renewed_certificate_once_its_key_has_come(tmp_path):
    (cert, key), port = certificate(tmp_path), free_port()
    (tmp_path / "new").mkdir()
    renewed = certificate(tmp_path / "new")
    old = Path(cert).read_text()
    with reading(WebhookSpout(port=port, of=Note, tls={"cert": cert, "key": key})) as hook:
        for source, target, served in (renewed[0], cert, old), (renewed[1], key, Path(renewed[0]).read_text()):
            shutil.copy(source, target)
            hook.reader.lag()
            assert ssl.get_server_certificate(("127.0.0.1", port)) == served


@pytest.mark.parametrize("has_state", [True, False])
def test_items_survive_a_kill(client, shared_cluster, tmp_path, has_state):
    def post(body):
        with suppress(httpx.TransportError):
            return client.post("/", content=body).json() == {"rows": len(json.loads(body)["events"])}

    spout = WebhookSpout(client.base_url.port, of=Note, format=EVENTS)
    check_items(shared_cluster, tmp_path, spout, lambda body: until(lambda: post(body)), has_state)
