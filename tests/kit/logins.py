"""The contract of every connector that logs in: after a failed connection or login, it reads its secret again.

Describe the server with a `Login`, and pass one probe for each connector. All of them use `secret=SECRET`:

    login = Login(lambda password: f"redis://app:{password}@...", set_password, cut_connections)
    check_login(login, SpoutProbe(spout, send), SinkProbe(sink, arrived), TableProbe(table, store))

Rows are pairs `(id, text)` from `kit.notes`.
"""

import socket
import socketserver
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from kit.connectors import QUICK, until
from kit.notes import Note, notes
from rainband import LocalCluster
from rainband.sources import PushSource
from rainband.streams import StreamBuilder

SECRET = "login"
PASSWORDS = "first-s3cret", "second-s3cret"
ROWS = 20  # before, during and after the outage


@dataclass
class Login:
    """A user of a server.

    `secret_for(password)` returns the text of the secret. `set_password(password)` makes the server accept only that
    password. `cut()` ends all connections of the user, for example by restarting the server.
    """

    secret_for: Callable
    set_password: Callable
    cut: Callable


class Relay(socketserver.ThreadingTCPServer):
    """Forwards connections to a port on loopback, so that a test can `cut` them without restarting a slow server."""

    daemon_threads = True

    def __init__(self, target_port):
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.port = self.server_address[1]
        self.target_port = target_port
        self.connections = set()
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def finish_request(self, client, address):
        self.connections.add(client)
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.target_port)) as server:
            answers = threading.Thread(target=_forward, args=[server, client], daemon=True)
            answers.start()
            _forward(client, server)
            answers.join()
        self.connections.discard(client)

    def cut(self):
        for connection in self.connections.copy():
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def __exit__(self, *error):
        self.shutdown()
        self.cut()
        self.server_close()


def _forward(source, target):
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 16):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


class SecretFolder:
    """A directory of secrets, whose files are replaced atomically, as by a secret manager."""

    def __init__(self, path):
        self.path = Path(path)

    def store(self, name, text):
        new = self.path / ".new"
        new.write_text(text)
        new.chmod(0o600)
        new.replace(self.path / name)


class Collected:
    """A step that keeps the rows that reach it. Its copies in this process share them."""

    rows_by_name = {}

    def __init__(self, name):
        self.name = name
        self.rows_by_name[name] = []

    def __call__(self, row):
        self.rows_by_name[self.name].append(row)

    def rows(self):
        return list(self.rows_by_name[self.name])


@dataclass
class SpoutProbe:
    """`spout` emits the fields `id` and `text`. `send(rows)` adds rows to its source, under another login."""

    spout: object
    send: Callable
    exactly_once: bool = True

    def add_to(self, builder, name):
        self.collected = Collected(name)
        builder.source(self.spout, name=name).map(self.collected)

    def arrived(self):
        rows = self.collected.rows()
        return [(row.id, row.text) if isinstance(row, Note) else (row["id"], row["text"]) for row in rows]


@dataclass
class SinkProbe:
    """`arrived()` returns all rows that `sink` has written, under another login."""

    sink: object
    arrived: Callable
    exactly_once: bool = True

    def add_to(self, builder, name):
        self.source = PushSource(outputs=["id", "text"])
        builder.source(self.source).write(self.sink, name=name)

    def send(self, rows):
        for row in rows:
            self.source.put(row)


@dataclass
class TableProbe:
    """`table` has rows with a `text` by `id`. `store(rows)` adds rows to it, under another login."""

    table: object
    store: Callable
    exactly_once = True

    def add_to(self, builder, name):
        self.source = PushSource(outputs=["id"])
        self.collected = Collected(name)
        builder.source(self.source).enrich(self.table, on="id", name=name).map(self.collected)

    def send(self, rows):
        self.store(rows)
        for number, _ in rows:
            self.source.put([number])

    def arrived(self):
        return [(row.left["id"], row.right and row.right["text"]) for row in self.collected.rows()]


def check_login(login, *probes):
    """Rotates the password and cuts the connections under a running job, which must recover without losing a row.

    The secret changes only after every connector has failed with the old password.
    """
    by_name = {f"probe{number}": probe for number, probe in enumerate(probes)}
    builder = StreamBuilder("logins")
    for name, probe in by_name.items():
        probe.add_to(builder, name)
    sent = []

    def send_more():
        rows = notes(len(sent), len(sent) + ROWS)
        sent.extend(rows)
        for probe in probes:
            probe.send(rows)

    def missing():
        counts = {name: len(set(sent) - set(probe.arrived())) for name, probe in by_name.items()}
        return {name: count for name, count in counts.items() if count}

    def explain():
        return missing(), running.errors(), running.statistics().health

    def failed():
        return {error.component for error in running.errors() if error.count}

    with TemporaryDirectory() as folder:
        secrets = SecretFolder(folder)
        login.set_password(PASSWORDS[0])
        secrets.store(SECRET, login.secret_for(PASSWORDS[0]))
        with LocalCluster(secrets=secrets.path) as cluster:
            running = cluster.submit(builder.create_topology(), config=QUICK)
            try:
                send_more()
                until(lambda: not missing(), explain)
                login.set_password(PASSWORDS[1])
                login.cut()
                send_more()
                until(lambda: failed() >= by_name.keys(), explain)
                secrets.store(SECRET, login.secret_for(PASSWORDS[1]))
                send_more()
                until(lambda: not missing(), explain)
                statistics = running.statistics()
                assert statistics.dead_letters == 0
                assert statistics.restarts == 0
                assert "s3cret" not in str(running.errors())
            finally:
                running.kill(wait_s=0)
    for name, probe in by_name.items():
        arrived = probe.arrived()
        assert sorted(arrived if probe.exactly_once else set(arrived)) == sent, name
