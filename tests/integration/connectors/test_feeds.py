"""Live feeds against servers on loopback that break off, stall and send garbage."""

import json
import re
import socketserver
import sqlite3
import ssl
import threading
import time
from contextlib import closing, contextmanager, suppress
from email.utils import formatdate

import pytest
from servers import free_port
from servers.daemon import certificate
from websockets.sync.server import serve
from websockets.utils import accept_key

from kit.connectors import check_failing, check_query, reading, until
from kit.items import EVENTS, check_items
from kit.items import message as wrapped
from kit.notes import Note
from kit.reading import keeping, kept
from rainband import LocalCluster
from rainband.connectors.feeds import reader, sse, tcp, websocket
from rainband.sources import SocketSpout, SseSpout, WebSocketSpout
from rainband.streams import Latest, StreamBuilder

HEAD = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream; charset=utf-8\r\n\r\n"
STAY = object()


class Server(socketserver.ThreadingTCPServer):
    """Sends the bytes of `script(number of the connection, request)`, and hangs up, unless the last item is STAY."""

    daemon_threads = True

    def __init__(self, script, is_http):
        super().__init__(("127.0.0.1", 0), None)
        self.script, self.is_http, self.requests = script, is_http, []
        self.port = self.server_address[1]
        self.url = f"http://127.0.0.1:{self.port}/feed"

    def finish_request(self, connection, address):
        with suppress(OSError):
            self.requests.append(request := connection.recv(65_536) if self.is_http else b"")
            for piece in self.script(len(self.requests), request):
                connection.recv(1) if piece is STAY else connection.sendall(piece)


@pytest.fixture
def start():
    servers = []

    def start(script, is_http=False):
        servers.append(server := Server(script, is_http))
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        return server

    yield start
    for server in servers:
        server.shutdown()
        server.server_close()


@contextmanager
def websocket_server(handler, **how):
    with serve(handler, "127.0.0.1", 0, **how) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"ws{'s' * ('ssl' in how)}://127.0.0.1:{server.socket.getsockname()[1]}"


@pytest.fixture
def cluster():
    with LocalCluster(secrets={"token": "s3cret"}) as made:
        yield made


def rows_after(running, count):
    return until(lambda: len(rows := kept(running)) >= count and rows, lambda: (kept(running), running.errors()))


def outage(running):
    return " ".join(each.text for each in running.statistics().health.findings if each.verdict.value == "failing")


def letters(running, count):
    until(lambda: len(running.dead_letters().letters) == count)
    return [each.error for each in running.dead_letters().letters]


def test_a_socket_reconnects_and_sets_bad_lines_aside(start, cluster):
    first = [b"one\r\n\n\xff\n", b"x" * 3000, b"\ntwo\nhal"]
    server = start(lambda number, _: first if number == 1 else [b"three\n", STAY])
    running = cluster.submit(keeping(SocketSpout("127.0.0.1", server.port, max_bytes=2000)))
    assert rows_after(running, 4) == [("one",), ("",), ("two",), ("three",)]
    assert all(map(re.search, ["utf-8", "exceeds 2,000 bytes", "before its line break"], letters(running, 3)))
    assert any(" closed the connection" in each.error for each in running.errors())
    until(lambda: not outage(running))


def test_a_socket_that_is_never_idle_can_be_the_table_of_a_latest_join(start, cluster):
    def rates(*_):
        while True:
            yield b'{"currency": "USD", "rate": 2}\n'
            threading.Event().wait(0.02)

    feed = SocketSpout("127.0.0.1", start(rates).port, outputs=["currency", "rate"])
    feed.idle_s = 1
    builder = StreamBuilder("priced")
    orders = builder.source([{"currency": "USD", "amount": 3}]).key_by("currency")
    joined = orders.latest_join(builder.source(feed).key_by("currency"))
    joined.map(lambda pair: {"total": pair.left["amount"] * pair.right["rate"]}).key_by("total").count(name="count")
    running = cluster.submit(builder.create_topology())
    until(lambda: running.state("count", 6))
    assert running.errors() == ()


def test_rows_wait_only_for_the_first_value_of_a_feed(start, cluster):
    feed = SseSpout(start(lambda *_: [HEAD, b'id: 1\ndata: {"rate": 2}\n\n', STAY], is_http=True).url, outputs=["rate"])
    feed.idle_s = 1e6
    builder = StreamBuilder("priced")
    totals = builder.source([3]).map(lambda amount, row: amount * row["rate"], side=Latest(builder.source(feed)))
    totals.key_by(int).count(name="count")
    running = cluster.submit(builder.create_topology())
    until(lambda: running.state("count", 6), running.errors)


def test_a_whole_object_needs_no_line_break(start, cluster):
    pieces = [b'{"id": 1, "text": "a"}'], [b'\n{"id": 2, "te'], [STAY]
    server = start(lambda number, _: pieces[min(number, 3) - 1])
    running = cluster.submit(keeping(SocketSpout("127.0.0.1", server.port, of=Note)))
    assert "before its line break" in letters(running, 1)[0]
    assert kept(running) == [(1, "a")]


def test_a_stalled_feed_is_failing_until_it_sends_again(start, cluster):
    is_back = threading.Event()
    server = start(lambda *_: [b"back\n" * is_back.is_set(), STAY])
    running = cluster.submit(keeping(SocketSpout("127.0.0.1", server.port, timeout_s=0.3)))
    until(lambda: len(server.requests) >= 3)
    assert "it has sent nothing for 0.3 s" in until(lambda: outage(running))
    is_back.set()
    assert rows_after(running, 1)[0] == ("back",)


def test_a_paused_topology_slows_the_server_down(start, cluster):
    sent = []

    def flood(*_):
        while True:
            yield b"data: %b\n\n" % (b"x" * 1_000_000)
            sent.append(1)

    server = start(lambda *_: (piece for part in ([HEAD], flood()) for piece in part), is_http=True)
    running = cluster.submit(keeping(SseSpout(server.url, event="none", timeout_s=1)))
    until(lambda: sent)
    running.deactivate()
    until(lambda: len(sent) == (cluster.pause(1.5) or len(sent)))
    running.activate()
    before = len(sent)
    until(lambda: len(sent) > before + 10)
    assert len(server.requests) == 1


def test_events_count_once_through_breaks_and_a_kill(start, cluster):
    def script(number, request):
        last = re.search(rb"(?i)last-event-id: \xc3\xbc(\d+)", request)
        first = int(last[1]) + 1 if last else 0
        yield HEAD + b"retry: 20\n: hello\n\nevent: other\ndata: ?\n\n"
        for n in range(first, min(first + 7, 60)):
            yield b'id: \xc3\xbc%d\nevent: note\ndata: {"id": %d,\ndata: "text": "a"}\n\n' % (n, n)
        yield b'id: \xc3\xbc99\nevent: note\ndata: {"id": 99, "text": "cut"}\n' if first < 60 else STAY

    server = start(script, is_http=True)
    running = cluster.submit(
        keeping(SseSpout(server.url, event="note", of=Note, metadata=["event_id"], secret="token"))
    )
    rows_after(running, 15)
    cluster.kill_worker()
    assert rows_after(running, 60) == [(n, "a", f"ü{n}") for n in range(60)]
    assert b"authorization: bearer s3cret" in server.requests[0].lower()
    assert b"last-event-id" not in server.requests[0].lower()
    assert running.statistics().dead_letters == 0


def test_a_quiet_feed_is_healthy_and_204_ends_it(start, cluster, monkeypatch):
    monkeypatch.setattr(sse, "TIMEOUT_S", 1)
    monkeypatch.setattr(sse, "QUIET_MAX_S", 1.5)
    moved = b"HTTP/1.1 307 Moved\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n"
    answers = [[moved], [HEAD, b"id: 1\ndata: a\n\n", STAY], [b"HTTP/1.1 204 No Content\r\n\r\n"]]
    server = start(lambda number, _: answers[min(number, 3) - 1], is_http=True)
    running = cluster.submit(keeping(SseSpout(server.url)))
    running.wait_drained(60)
    assert kept(running) == [("a",)]
    assert not [each.error for each in running.errors() if "was interrupted" in each.error]


def test_a_websocket_subscribes_again_after_each_break(cluster, tmp_path):
    subscriptions = []

    def handler(connection):
        subscriptions.append([connection.recv(), connection.recv(), connection.request.headers["x-key"]])
        connection.send(['{"id": %d, ' % len(subscriptions), '"text": "fragments"}'])  # noqa: UP031
        if len(subscriptions) == 1:
            connection.send(b"\xff", text=True)
            connection.send(b'{"id": 0, "text": "binary"}')
        elif len(subscriptions) == 2:
            connection.send("x" * 3000)
        if len(subscriptions) > 1:
            list(connection)

    cert, key = certificate(tmp_path)
    (context := ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)).load_cert_chain(cert, key)
    with websocket_server(handler, ssl=context) as url:
        how = {"secret": "token", "token_header": "X-Key", "tls": {"ca": cert}, "max_bytes": 2000}
        running = cluster.submit(keeping(WebSocketSpout(url, send=["hello", {"to": "notes"}], of=Note, **how)))
        assert rows_after(running, 4) == [(1, "fragments"), (0, "binary"), (2, "fragments"), (3, "fragments")]
        assert subscriptions == [["hello", '{"to": "notes"}', "s3cret"]] * 3
        assert "not JSON" in letters(running, 1)[0]
        until(lambda: not outage(running))
        cluster.close()


def accept_websocket(request):
    key = accept_key(re.search(rb"(?i)sec-websocket-key: (\S+)", request)[1].decode()).encode()
    return b"HTTP/1.1 101 OK\r\nupgrade: websocket\r\nconnection: upgrade\r\nsec-websocket-accept: %b\r\n\r\n" % key


def websocket_at(server, **how):
    return WebSocketSpout(server.url.replace("http", "ws"), **how)


def pause_after_failure(spout, times):
    """The pauses that the source asks for after each of so many connections, on a clock that only they move."""
    pauses = []
    with reading(spout, secrets={"token": "s3cret"}) as made:
        made.source.context.now = lambda: sum(pauses)
        for _ in range(times):
            made.reader = made.source.open("0", None)
            with closing(made.reader), suppress(ConnectionError):
                until(lambda: made.read() is None or made.source.not_before > sum(pauses))
            pauses.append(made.source.not_before - sum(pauses))
    return pauses


@pytest.mark.parametrize("greeting", [b"", b"busy\n"])
def test_pauses_grow_although_the_server_greets(start, greeting):
    lines = start(lambda *_: [greeting])
    events = start(lambda *_: [HEAD, b"data: %b\n" % greeting if greeting else b": bye\n"], is_http=True)
    frames = start(lambda _, request: [accept_websocket(request), b"\x81\1a" if greeting else b""], is_http=True)
    for spout in (SocketSpout("127.0.0.1", lines.port), SseSpout(events.url), websocket_at(frames)):
        assert pause_after_failure(spout, 7) == [0.5, 1, 2, 4, 8, 10, 10]


@pytest.mark.parametrize("as_date", [False, True])
def test_retry_after_is_obeyed(start, as_date):
    wait = formatdate(time.time() + 7200, usegmt=True).encode() if as_date else b"7200"
    server = start(lambda *_: [b"HTTP/1.1 429 Busy\r\nRetry-After: %b\r\ncontent-length: 0\r\n\r\n" % wait], True)
    for spout in (SseSpout(server.url), websocket_at(server)):
        assert pause_after_failure(spout, 1) == [pytest.approx(7200, abs=600)]
        with reading(spout) as made:
            made.source.failure, made.source.not_before = ConnectionError("429"), time.time() + 7200
            assert (made.read(), made.reader.outage_reason) == ([], "429")
    assert len(server.requests) == 2


@pytest.mark.parametrize("make", [lambda server, **how: SseSpout(server.url, **how), websocket_at])
@pytest.mark.parametrize("header", ["", "X-Key"])
def test_credentials_follow_a_redirect_only_within_their_origin(start, make, header):
    other = start(lambda *_: [b"HTTP/1.1 401 Who\r\ncontent-length: 0\r\n\r\n"], is_http=True)
    moved = b"HTTP/1.1 307 Moved\r\nlocation: %b\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"
    first = start(lambda number, _: [moved % (b"/next" if number == 1 else other.url.encode())], is_http=True)
    spout = make(first, secret="token", token_header=header, headers={"X-Tenant": "s3cret", "User-Agent": "shop"})
    with reading(spout, secrets={"token": "s3cret"}) as made, pytest.raises(ConnectionError, match="Another origin"):
        made.take(1)
    assert [request.count(b"s3cret") for request in first.requests + other.requests] == [2, 2, 0]
    assert b"shop" in other.requests[0]


def test_a_quiet_feed_without_ids_keeps_its_connection_also_before_its_headers(start):
    has_news, seconds = threading.Event(), [0]

    def script(*_):
        has_news.wait()
        yield from [HEAD, b"data: hello\n\n", STAY]

    def be_quiet():
        for _ in range(8):
            seconds[0] += 1
            made.reader.silent_s += 10
            assert made.read() == []

    server = start(script, is_http=True)
    with reading(SseSpout(server.url)) as made:
        made.source.context.now = lambda: seconds[0]
        until(lambda: made.read() or server.requests)
        be_quiet()
        has_news.set()
        assert made.take(1) == [("hello",)]
        be_quiet()
        assert (len(server.requests), made.reader.outage_reason) == (1, "")
        assert ["only with their first event" in str(error) for error in made.errors] == [True]
        thread = made.reader.body.thread
    until(lambda: not thread.is_alive())


@pytest.mark.parametrize("offer", [{"subprotocols": ["v1", "v2"]}, {"headers": {"Sec-WebSocket-Protocol": "v1, v2"}}])
def test_a_websocket_with_a_subprotocol_heartbeats_and_arrays(offer):
    beats = []

    def handler(connection):
        connection.send('{"type": "subscribed", "to": "notes"}')
        for message in connection:
            beats.append(message)
            connection.send("pong")
            if len(beats) == 3:
                connection.send(json.dumps([{"id": n, "text": connection.subprotocol} for n in (1, 2)]))

    how = {"heartbeat": {"op": "ping"}, "heartbeat_s": 0.02, "skip": ["pong", {"type": "subscribed"}], **offer}
    with websocket_server(handler, subprotocols=["v2"]) as url, reading(WebSocketSpout(url, of=Note, **how)) as made:
        rows = made.read()
        until(lambda: len(beats) >= 3)  # while nothing is read
        assert rows + (made.take(2) if not rows else []) == [(1, "v2"), (2, "v2")]
    assert set(beats) == {'{"op": "ping"}'}


def test_each_fault_is_named(start, monkeypatch):
    for module in (tcp, sse, websocket):
        monkeypatch.setattr(module, "STALL_S", 0.4)
    monkeypatch.setattr(websocket.WebSocketReader, "ping_at_s", 0.2)
    monkeypatch.setattr(reader, "PROVEN_S", 60)

    def socket_of(*pieces, **how):
        return SocketSpout("127.0.0.1", start(lambda *_: pieces).port, **how)

    def url_of(*pieces):
        return start(lambda *_: pieces, is_http=True).url + "?key=s3cret"

    def websocket_of(*pieces):
        server = start(lambda _, request: [accept_websocket(request), *pieces], is_http=True)
        return WebSocketSpout(server.url.replace("http", "ws"), max_bytes=5)

    page = b"HTTP/1.1 200 OK\r\ncontent-type: text/html\r\ncontent-length: 0\r\n\r\n"
    check_failing(
        (SocketSpout("127.0.0.1", free_port()), "Connection refused"),
        (socket_of(), " closed the connection"),
        (socket_of(b"half", STAY), " part of a line"),
        (socket_of(b"x" * 100, STAY, max_bytes=10), "exceeds 10 bytes, and is still incomplete"),
        (socket_of(b"<html>\n" * 20, STAY, of=Note), "it has not decoded any row"),
        (SseSpout(url_of(b"HTTP/1.1 401 Unauthorized\r\n\r\n")), "401 Unauthorized"),
        (SseSpout(url_of(page)), "'text/html', not text/event-stream"),
        (SseSpout(url_of(b"\0\1garbage\r\n\r\n")), "is not valid for http://"),
        (SseSpout(url_of(HEAD)), "without sending anything"),
        (SseSpout(url_of(HEAD, b"data: half", STAY)), " part of an event"),
        (WebSocketSpout(url_of(page).replace("http", "ws")), "HTTP 200"),
        (WebSocketSpout(url_of(b"\0\1garbage\r\n\r\n").replace("http", "ws")), "is not valid for ws://"),
        (websocket_of(b"\x8f\0", STAY), "invalid opcode"),
        (websocket_of(b"\x81\6abcdef", STAY), "exceeds 5 bytes"),
        (websocket_of(*[STAY] * 100), "is not responding to pings"),
    )


def test_all_three_are_connectors_of_sql(start, tmp_path):
    def handler(connection):
        connection.send(json.dumps({"line": connection.recv()}))
        list(connection)

    lines = start(lambda number, _: [b"from a socket\n"] if number == 1 else [STAY])
    events = start(lambda number, _: [HEAD, b"data: an event\n\n"] if number == 1 else [HEAD, STAY], is_http=True)
    with websocket_server(handler) as url:
        text = f"""
        CREATE TABLE a (line VARCHAR) WITH (connector = 'socket', host = '127.0.0.1', port = {lines.port});
        CREATE TABLE b (line VARCHAR) WITH (connector = 'sse', url = '{events.url}');
        CREATE TABLE c (line VARCHAR) WITH (connector = 'websocket', url = '{url}', send = 'hi', format = 'json');
        CREATE TABLE d (line VARCHAR) WITH (connector = 'sqlite', url = 'sqlite:///{tmp_path}/out.db');
        INSERT INTO d SELECT line FROM a UNION ALL SELECT line FROM b UNION ALL SELECT line FROM c
        """

        def written():
            with suppress(sqlite3.OperationalError), closing(sqlite3.connect(tmp_path / "out.db")) as db:
                return db.execute("SELECT line FROM d ORDER BY 1").fetchall()

        check_query(text, lambda: written() == [("an event",), ("from a socket",), ("hi",)])


@pytest.mark.parametrize("has_state", [True, False])
def test_items_survive_a_kill(start, cluster, tmp_path, has_state):
    sent = []

    def script(number, request):
        last = re.search(rb"(?i)last-event-id: (\d+)", request)
        events = [b"id: %d\ndata: %b\n\n" % event for event in enumerate(sent, 1)]
        return [HEAD, b"retry: 20\n\n", *events[int(last[1]) if last else 0 :]]

    spout = SseSpout(start(script, is_http=True).url, of=Note, format=EVENTS)
    check_items(cluster, tmp_path, spout, sent.append, has_state, replays=True)


def test_items_of_a_socket_and_a_websocket(start):
    lines = "\n".join([wrapped([1, 2]), wrapped(range(100)), wrapped([3])]).encode()
    server = start(lambda *_: [lines])
    with reading(SocketSpout("127.0.0.1", server.port, of=Note, format=EVENTS, max_bytes=200)) as socket:
        first, second, error, third = socket.take(4)
    assert [first, second, third] == [(1, "a"), (2, "a"), (3, "a")]
    assert "Raise max_bytes" in str(error)
    with websocket_server(lambda connection: connection.send(f"[{wrapped([1, 2])}, {wrapped([3], 'b')}]")) as url:
        with reading(WebSocketSpout(url, of=Note, format=EVENTS)) as feed:
            assert feed.take(3) == [(1, "a"), (2, "a"), (3, "b")]
