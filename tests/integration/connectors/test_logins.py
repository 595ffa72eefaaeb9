"""The contract in `kit.logins`, for servers that start quickly. The other connectors run it in their own files."""

import json
import threading
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import Empty, SimpleQueue

import psycopg
import redis
from servers.brokers import Redis
from servers.postgres import LogicalPostgres
from websockets.exceptions import ConnectionClosed
from websockets.sync.server import serve

from kit.logins import SECRET, Login, SinkProbe, SpoutProbe, TableProbe, check_login
from kit.needs import started
from kit.notes import Note
from kit.relay import Relay
from rainband.sinks import HttpSink, RedisSink, SqlSink
from rainband.sources import PostgresChanges, RedisStreamSpout, SqlSpout, SseSpout, WebSocketSpout
from rainband.tables import RedisTable, SqlTable


def test_postgres():
    with closing(started(LogicalPostgres)) as server:
        server.start()
        with psycopg.connect(server.url, autocommit=True) as database:

            def inserter(table):
                return lambda rows: database.cursor().executemany(f"INSERT INTO {table} VALUES (%s, %s)", rows)

            database.execute("CREATE ROLE app LOGIN SUPERUSER")
            for table in "polled", "captured", "looked_up", "written":
                database.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, text text)")
            sessions = "FROM pg_stat_activity WHERE usename = 'app'"
            login = Login(
                secret_for=lambda password: f"postgresql://app:{password}@127.0.0.1:{server.port}/postgres",
                set_password=lambda password: database.execute(f"ALTER ROLE app PASSWORD '{password}'"),
                cut=lambda: database.execute(f"SELECT pg_terminate_backend(pid, 10000) {sessions}"),
            )
            polling = SqlSpout("SELECT * FROM polled", secret=SECRET, of=Note, growing="id", poll_s=0.1)
            check_login(
                login,
                SpoutProbe(polling, inserter("polled")),
                SpoutProbe(PostgresChanges("captured", secret=SECRET, of=Note), inserter("captured")),
                TableProbe(SqlTable("looked_up", key="id", secret=SECRET), inserter("looked_up")),
                SinkProbe(SqlSink("written", secret=SECRET), lambda: list(database.execute("TABLE written"))),
            )


def test_redis():
    with closing(started(Redis)) as server:
        server.start()
        with redis.Redis.from_url(server.url, decode_responses=True, protocol=2) as client:

            def add(rows):
                for number, text in rows:
                    client.xadd("in", {"id": number, "text": text})

            def store(rows):
                for number, text in rows:
                    client.hset(f"notes:{number}", "text", text)

            def written():
                return [(int(fields["id"]), fields["text"]) for _, fields in client.xrange("out")]

            rights = ["on", "~*", "+@all", "resetpass"]
            login = Login(
                secret_for=lambda password: f"redis://app:{password}@127.0.0.1:{server.port}",
                set_password=lambda password: client.execute_command("ACL", "SETUSER", "app", *rights, f">{password}"),
                cut=lambda: client.client_kill_filter(user="app"),
            )
            check_login(
                login,
                SpoutProbe(RedisStreamSpout("in", secret=SECRET, of=Note), add),
                TableProbe(RedisTable("notes", secret=SECRET), store),
                SinkProbe(RedisSink("out", secret=SECRET), written),
            )


class TokenService(BaseHTTPRequestHandler):
    """Stores posted rows, and streams the `events` of its server. Both need its `token`."""

    def do_POST(self):
        rows = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.answer("application/json"):
            self.server.posted += [(row["id"], row["text"]) for row in rows]

    def do_GET(self):
        if self.answer("text/event-stream"):
            self.wfile.write(b"retry: 50\n\n")
            for number, text in self.server.events[int(self.headers.get("Last-Event-ID", -1)) + 1 :]:
                self.wfile.write(f"id: {number}\ndata: {json.dumps({'id': number, 'text': text})}\n\n".encode())

    def answer(self, content_type):
        is_allowed = self.headers["Authorization"] == f"Bearer {self.server.token}"
        self.send_response_only(200 if is_allowed else 401)
        self.send_header("Content-Type", content_type)
        self.end_headers()
        return is_allowed


def test_http():
    with ThreadingHTTPServer(("127.0.0.1", 0), TokenService) as server:
        server.posted = []
        server.events = []
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/notes"
        try:
            check_login(
                Login(str, lambda token: setattr(server, "token", token), cut=lambda: None),  # it keeps no connection
                SpoutProbe(SseSpout(url, secret=SECRET, of=Note), server.events.extend),
                SinkProbe(HttpSink(url, secret=SECRET), server.posted.copy, exactly_once=False),
            )
        finally:
            server.shutdown()


def test_websocket():
    tokens, unsent = [], SimpleQueue()

    def authorize(connection, request):
        return None if request.headers["Authorization"] == f"Bearer {tokens[-1]}" else connection.respond(401, "")

    def send_rows(connection):
        with suppress(ConnectionClosed):
            while True:
                with suppress(TimeoutError):
                    connection.recv(0.05)
                with suppress(Empty):
                    while connection.request.headers["Authorization"].endswith(tokens[-1]):
                        connection.send(unsent.get_nowait())

    def send(rows):
        for number, text in rows:
            unsent.put(json.dumps({"id": number, "text": text}))

    with serve(send_rows, "127.0.0.1", 0, process_request=authorize) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        with Relay(server.socket.getsockname()[1]) as relay:
            spout = WebSocketSpout(f"ws://127.0.0.1:{relay.port}", secret=SECRET, of=Note)
            check_login(Login(str, tokens.append, relay.cut), SpoutProbe(spout, send))
