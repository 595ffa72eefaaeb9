"""The connections of a DRPC server: who may be its worker, and what happens when callers leave or it stops."""

import asyncio
import contextlib
import http.client
import json
import socket
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from kit import needs
from kit.chaos import wait
from rainband import Bolt, LocalCluster, ManualBolt, NotAllowed, State, StatefulBolt, TopologyBuilder
from rainband.core.config.settings import Config
from rainband.drpc import AsyncDRPCClient, DRPCClient, DRPCTimeout, LinearDRPCTopologyBuilder, serve
from rainband.drpc.client import Server
from rainband.drpc.link import open_link
from rainband.drpc.server import AT_ONCE, DRPCServer, Stopping
from rainband.messaging.tunnels import ANSWER, REQUEST, hash_token
from rainband.sources import IterableSpout
from rainband.ui.access import Role
from rainband.ui.connections import accept_tunnels

BUSY, FREE, RAN = threading.Event(), threading.Event(), []


def work(kind):
    if kind == "slow":
        BUSY.set()
        FREE.wait(60)
    RAN.append(kind)
    return kind


class Card(StatefulBolt):
    rows = State(0)

    def execute(self, row):
        self.rows += 1

    @serve
    def score(self, request):
        return work(request["kind"])


class Report(Bolt):
    outputs, blocking = ("id", "result"), True

    def execute(self, tup):
        self.emit([tup["id"], work(tup["args"])])


class AsyncReport(Bolt):
    outputs, max_in_flight = ("id", "result"), 1

    async def execute(self, tup):
        self.emit([tup["id"], await asyncio.to_thread(work, tup["args"])])


class ManualReport(ManualBolt):
    outputs, blocking = ("id", "result"), True

    def execute(self, tup):
        self.emit([tup["id"], work(tup["args"])], anchors=[tup])
        self.ack(tup)


@pytest.fixture
def start_server(tmp_path):
    for event in BUSY, FREE:
        event.clear()
    RAN.clear()
    config = Config({"ui.tokens.file": str(tmp_path / "tokens.json")})
    return lambda stopping=AT_ONCE: DRPCServer("127.0.0.1", 0, config, 1000, stopping=stopping)


@contextlib.contextmanager
def running(topology):
    with LocalCluster() as cluster:
        try:
            yield cluster.submit(topology)
        finally:
            FREE.set()


def cards(address):
    builder = TopologyBuilder("cards", {"topology.drpc.servers": [address]})
    builder.set_spout("payments", IterableSpout([(7,)], outputs=["card"]))
    builder.set_bolt("card", Card()).fields_grouping("payments", ["card"])
    return builder.create_topology()


def reports(address, bolt=Report):
    builder = LinearDRPCTopologyBuilder("report")
    builder.add_bolt(bolt())
    return builder.create_topology(address)


def score(kind):
    return json.dumps({"card": 7, "kind": kind})


def send(server, method, path, body=None, **headers):
    """Return the connection, without reading the response."""
    connection = http.client.HTTPConnection(server.address.removeprefix("http://"), timeout=60)
    connection.request(method, path, body, headers)
    return connection


def finish(connection):
    with contextlib.closing(connection), connection.getresponse() as response:
        return response.status, response.read().decode()


def connect(server):
    known = Server.at(server.address, None)
    return socket.create_connection((known.host, known.port), timeout=60)


def count_running(server):
    return len(server._relay._requests._running)


@contextlib.contextmanager
def listening(handle):
    """Yield the address of a listener that is no DRPC server."""

    def accept():
        with contextlib.suppress(OSError):
            while True:
                with listener.accept()[0] as connection, contextlib.suppress(OSError):
                    handle(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as thread:
        thread.submit(accept)
        try:
            yield f"127.0.0.1:{listener.getsockname()[1]}"
        finally:
            with contextlib.suppress(OSError):  # macOS refuses it, and wakes the thread at close
                listener.shutdown(socket.SHUT_RDWR)
            listener.close()


@pytest.mark.parametrize("door", ["/workers", "/tasks/report", "/cancels/report"])
def test_a_worker_needs_a_token_with_the_role_operate_also_on_loopback(start_server, door):
    with start_server() as server:
        tokens = {role: server.tokens.create(role, role) for role in (Role.CALL, Role.OPERATE)}

        def status_with(token):
            headers = {"content-type": "application/json"} | ({"authorization": f"Bearer {token}"} if token else {})
            with contextlib.closing(send(server, "POST", door, **headers)) as connection:
                return connection.getresponse().status

        stored = hash_token(tokens[Role.OPERATE]).hex()
        assert list(map(status_with, ["", stored, *tokens.values()])) == [401, 401, 403, 200]


def test_a_worker_without_the_key_opens_its_tunnel_with_a_token(start_server, monkeypatch):
    monkeypatch.setattr("rainband.drpc.link.list_call_tokens", lambda: ["the key of another cluster"])
    with start_server() as server:
        token, address = server.tokens.create("workers", Role.OPERATE), Server.at(server.address, None)
        with open_link(address, "/workers", lambda _: f"{token}\n") as (connection, _):
            assert connection.sock.version() == "TLSv1.3"
        server.tokens.revoke("workers")
        with pytest.raises(NotAllowed, match="has not proved"), open_link(address, "/workers", lambda _: token):
            pass


def test_an_empty_secret_is_no_key(start_server, monkeypatch):
    monkeypatch.setattr("rainband.drpc.link.list_call_tokens", lambda: ["the key of another cluster"])
    stranger = start_server()
    stranger.protocol = accept_tunnels(lambda: [hash_token("")])
    with stranger, pytest.raises(NotAllowed, match="has not proved"):
        open_link(Server.at(stranger.address, None), "/workers", lambda _: "\n").__enter__()


@pytest.mark.parametrize(("build", "call"), [(cards, ("score", score("a"))), (reports, ("report", "a"))])
def test_a_link_ends_when_its_token_is_revoked(start_server, monkeypatch, build, call):
    monkeypatch.setattr("rainband.drpc.link.list_call_tokens", list)
    monkeypatch.setattr("rainband.drpc.server.TOKEN_LOOK_S", 0.01)
    with start_server() as server, DRPCClient(server.address) as client:
        with LocalCluster(secrets={"drpc-token": server.tokens.create("workers", Role.OPERATE)}) as cluster:
            job = cluster.submit(build(server.address))
            assert "a" in client.execute(*call)
            server.tokens.revoke("workers")
            wait(lambda: not server._relay._links and any("has not proved" in one.error for one in job.errors()))
            with pytest.raises(DRPCTimeout):
                client.execute(*call, timeout_s=0.05)


def test_a_listener_with_a_certificate_instead_of_the_key_gets_no_token(tmp_path):
    needs.program("openssl")
    pem, received = tmp_path / "server.pem", []
    options = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=rainband".split()
    subprocess.run(["openssl", *options, "-keyout", pem, "-out", pem], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)

    def show_certificate(connection):
        received.append(connection.recv(4096))
        connection.sendall(ANSWER)
        with context.wrap_socket(connection, server_side=True) as tunnel:
            received.append(tunnel.recv(4096))

    with listening(show_certificate) as address, pytest.raises(NotAllowed, match="has not proved"):
        open_link(Server.at(address, None), "/workers", lambda _: "secret").__enter__()
    assert set(received) == {REQUEST}


@pytest.mark.parametrize("build", [cards, reports])
def test_a_refused_link_is_reported_once(build):
    tries = []

    def refuse(connection):
        tries.append(connection.recv(4096))
        connection.sendall(b"HTTP/1.1 401 Unauthorized\r\n\r\n")

    with listening(refuse) as address, running(build(address)) as job:
        wait(lambda: job.errors() and job.statistics().health.verdict != "healthy" and len(tries) > 10)
        (notice,) = job.errors()
    assert "has not proved that it is a DRPC server of this cluster" in notice.error


def test_abandoned_calls_of_a_served_function_do_not_run(start_server):
    with start_server() as server, running(cards(server.address)):
        slow = send(server, "POST", "/drpc/score", score("slow"))
        assert BUSY.wait(60)
        callers = [send(server, "POST", "/drpc/score", score("abandoned")) for _ in range(30)]
        wait(lambda: count_running(server) == 31)
        for caller in callers:
            caller.close()
        wait(lambda: count_running(server) == 1)
        finish(send(server, "GET", "/ready"))  # by its answer, the server has sent all cancels
        FREE.set()
        assert [finish(one)[0] for one in (slow, send(server, "POST", "/drpc/score", score("new")))] == [200, 200]
    assert RAN == ["slow", "new"]


@pytest.mark.parametrize("bolt", [Report, AsyncReport, ManualReport])
def test_abandoned_requests_of_a_drpc_topology_are_skipped(start_server, bolt):
    with start_server() as server, running(reports(server.address, bolt)) as job:
        wait(lambda: len(server._relay._tasks._watchers) == 2)
        slow = send(server, "GET", "/drpc/report/slow")
        assert BUSY.wait(60)
        callers = [send(server, "GET", "/drpc/report/abandoned") for _ in range(10)]
        wait(lambda: job.statistics().components[f"{bolt.__name__}-1"].queued >= 10)
        for caller in callers:
            caller.close()
        ((_, worker),) = job._cluster.do(lambda engine: list(engine.workers(job.statistics().topology_id)))
        wait(lambda: len(worker.wiring.cancelled._ids) == 10)
        FREE.set()
        assert [finish(one) for one in (slow, send(server, "GET", "/drpc/report/new"))] == [(200, "slow"), (200, "new")]
        now = job.wait_until(lambda now: not now.pending and now.acked > 20, 60)
    assert (RAN, now.failed, now.errors) == (["slow", "new"], 0, 0)


def test_a_server_is_ready_once_workers_have_come_and_says_so_to_anybody(start_server):
    with start_server() as server:
        assert finish(send(server, "GET", "/ready", host="10.0.0.7")) == (503, "waiting for workers\n")
        with running(cards(server.address)):
            wait(lambda: finish(send(server, "GET", "/ready", host="10.0.0.7")) == (200, "ready\n"))


@pytest.mark.parametrize(("finish_s", "status"), [(60, 200), (0.05, 504)])
def test_a_server_that_stops_finishes_its_calls_or_answers_504(start_server, finish_s, status):
    server = start_server(Stopping(finish_s=finish_s)).__enter__()
    with running(cards(server.address)), ThreadPoolExecutor(1) as thread:
        slow = send(server, "POST", "/drpc/score", score("slow"))
        assert BUSY.wait(60)
        half = send(server, "POST", "/drpc/score", **{"content-length": str(len(score("late")))})
        wait(lambda: server._relay._bodies)
        stopped = thread.submit(server.__exit__)
        wait(lambda: server._server.should_exit)
        if status == 200:
            half.send(score("late").encode())
            FREE.set()
        assert [finish(one)[0] for one in (slow, half)] == [status, status]
        stopped.result(60)


def test_a_server_in_use_tells_pools_to_leave_before_it_stops(start_server):
    with start_server() as server, running(cards(server.address)), DRPCClient(server.address) as client:
        client.execute("score", score("first"))
        notice = asyncio.run_coroutine_threadsafe(server._relay.give_notice(600), server._loop)
        wait(lambda: finish(send(server, "GET", "/ready")) == (503, "stopping\n"))
        assert (client.execute("score", score("last")), client._idle.take(), notice.cancel()) == ('"last"', None, True)


@pytest.mark.parametrize("begun", [b"POST /drpc/score HTTP/1.1\r\nhost: 127", REQUEST[:9], REQUEST], ids=len)
def test_unfinished_headers_and_handshakes_have_a_deadline(start_server, monkeypatch, begun):
    monkeypatch.setattr("rainband.ui.connections.HEAD_S", 0.05)
    with start_server() as server, connect(server) as idle, connect(server) as caller:
        caller.sendall(begun)
        with caller.makefile("rb") as received:
            assert received.read() == (ANSWER if begun == REQUEST else b"")
        idle.sendall(b"GET /ready HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n")
        assert idle.recv(4096).startswith(b"HTTP/1.1 503")


def test_an_unfinished_body_ends_at_its_timeout(start_server):
    with start_server() as server:
        assert finish(send(server, "POST", "/drpc/score?timeout_s=0.05", **{"content-length": "9"}))[0] == 504


def test_the_async_client_reuses_a_connection_but_not_after_a_cancelled_call_or_a_close(start_server):
    async def call():
        async with AsyncDRPCClient(server.address) as client:
            assert [await client.execute("score", score(kind)) for kind in "ab"] == ['"a"', '"b"']
            (connection,) = [one for one in server._server.server_state.connections if one.scheme == "http"]
            server._loop.call_soon_threadsafe(connection.transport.close)
            with pytest.raises(DRPCTimeout):
                await client.execute("absent", "", timeout_s=0.01)
            slow = asyncio.create_task(client.execute("score", score("slow")))
            await asyncio.to_thread(BUSY.wait, 60)
            slow.cancel()
            await asyncio.wait([slow])
            FREE.set()
            assert await client.execute("score", score("c")) == '"c"'

    with start_server() as server, running(cards(server.address)):
        asyncio.run(call())
