"""The contract of every connector that logs in: after a failed connection or login, it reads its secret again.

Describe the server with a `Login`, and pass one probe for each connector. All of them use `secret=SECRET`:

    login = Login(lambda password: f"redis://app:{password}@...", set_password, cut_connections)
    check_login(login, SpoutProbe(spout, send), SinkProbe(sink, arrived), TableProbe(table, store))

Rows are pairs `(id, text)` from `kit.notes`.
"""

from collections.abc import Callable
from contextlib import contextmanager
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


class ProbedJob:
    """A topology with all probes, and the rows that were `sent` through each."""

    def __init__(self, cluster, probes):
        self.probes = {f"probe{number}": probe for number, probe in enumerate(probes)}
        builder = StreamBuilder("probes")
        for name, probe in self.probes.items():
            probe.add_to(builder, name)
        self.sent = []
        self.running = cluster.submit(builder.create_topology(), config=QUICK)

    def send_more(self):
        rows = notes(len(self.sent), len(self.sent) + ROWS)
        self.sent.extend(rows)
        for probe in self.probes.values():
            probe.send(rows)

    @contextmanager
    def sending_to_sinks_first(self):
        """The other probes get the same rows after the block."""
        rows = notes(len(self.sent), len(self.sent) + ROWS)
        self.sent.extend(rows)
        for probe in self.probes.values():
            if isinstance(probe, SinkProbe):
                probe.send(rows)
        yield
        for probe in self.probes.values():
            if not isinstance(probe, SinkProbe):
                probe.send(rows)

    def missing(self):
        counts = {name: len(set(self.sent) - set(probe.arrived())) for name, probe in self.probes.items()}
        return {name: count for name, count in counts.items() if count}

    def wait_until(self, look):
        until(look, lambda: str((self.missing(), self.errors(), self.running.statistics().health)))

    def pass_rows(self):
        self.send_more()
        self.wait_until(lambda: not self.missing())

    def errors(self):
        return "\n".join([f"{error.component}: {error.error}" for error in self.running.errors()])


@contextmanager
def probing(probes, secrets=None):
    """Runs a job that must pass rows before and after the block, and lose none."""
    with LocalCluster(secrets=secrets) as cluster:
        job = ProbedJob(cluster, probes)
        try:
            job.pass_rows()
            yield job
            job.pass_rows()
            statistics = job.running.statistics()
            assert statistics.dead_letters == 0
            assert statistics.restarts == 0
            assert "s3cret" not in str(job.running.errors())
        finally:
            job.running.kill(wait_s=0)
    for name, probe in job.probes.items():
        arrived = probe.arrived()
        assert sorted(arrived if probe.exactly_once else set(arrived)) == job.sent, name


def check_login(login, *probes):
    """Rotates the password and cuts the connections under a running job, which must recover without losing a row.

    The secret changes only after every connector has failed with the old password.
    """
    with TemporaryDirectory() as folder:
        secrets = SecretFolder(folder)
        login.set_password(PASSWORDS[0])
        secrets.store(SECRET, login.secret_for(PASSWORDS[0]))
        with probing(probes, secrets.path) as job:
            login.set_password(PASSWORDS[1])
            login.cut()
            job.send_more()
            job.wait_until(lambda: {each.component for each in job.running.errors() if each.count} >= job.probes.keys())
            secrets.store(SECRET, login.secret_for(PASSWORDS[1]))
