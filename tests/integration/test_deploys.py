"""Deploys as users type them: on real daemons, and with `rainband local --state`."""

import json
import signal
import sqlite3
import subprocess
import sys

import pytest

from rainband import LocalCluster

JOB = """
import os, signal
from dataclasses import dataclass
from rainband import ReliableSpout, State, StatefulBolt, TopologyBuilder
from rainband.sinks import SqlSink

@dataclass
class Sum:
    total: int

class Numbers(ReliableSpout):
    outputs = ("n",)
    def __init__(self, rows, signal):
        self.rows, self.signal, self.n = rows, signal, 0
    def next_tuple(self):
        if self.n >= self.rows:
            return self.finish()
        self.n += 1
        self.emit([self.n], message_id=self.n)
    def ack(self, n):
        if self.signal:
            number, self.signal = self.signal, 0
            os.kill(os.getpid(), number)
    def position(self):
        return self.n
    def seek(self, n):
        self.n = n

class Add(StatefulBolt):
    outputs = ("n", "total")
    sum = State(None)
    def execute(self, tup):
        self.sum = Sum(1 + (self.sum.total if self.sum else 0))
        self.emit([tup["n"], self.sum.total])

def topology(database: str, rows: int, signal: int = 0):
    builder = TopologyBuilder("job")
    builder.set_spout("numbers", Numbers(rows, signal))
    builder.set_bolt("add", Add()).global_grouping("numbers")
    builder.set_bolt("out", SqlSink("totals", url=f"sqlite:///{database}")).global_grouping("add")
    return builder.create_topology()
"""


class Project:
    def __init__(self, folder):
        self.folder, self.database, self.options = folder / "job", folder / "out.db", []
        self.folder.mkdir()
        self.query("CREATE TABLE totals (n INTEGER, total INTEGER)")

    def query(self, statement="SELECT * FROM totals"):
        connection = sqlite3.connect(self.database)
        try:
            return connection.execute(statement).fetchall()
        finally:
            connection.close()

    def run(self, command, *words, code=0):
        argv = [sys.executable, "-B", "-m", "rainband", command, *self.options, *map(str, words)]
        done = subprocess.run(argv, cwd=self.folder, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def start(self, command, *arguments, source=JOB, code=0):
        (self.folder / "job.py").write_text(source)
        return self.run(*command.split(), "job.py", "--", self.database, *arguments, code=code)


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


def test_bad_deploys_are_refused_or_undone(project):
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:
        project.options = ["--nimbus", cluster._processes.cluster.address]
        project.start("submit", 2)
        running = cluster.topology("job")
        (worker,) = running.wait_drained(60).workers
        elsewhere = f"import os\nif os.getcwd() != {str(project.folder)!r}: "
        for source, problem in (
            (f"{elsewhere}import only_on_the_laptop{JOB}", "No module named 'only_on_the_laptop'"),
            (f"{elsewhere}os._exit(9){JOB}", "exit code 9"),
            (JOB.replace("total: int", "total: int; owner: str"), "the new field Sum.owner has no default"),
        ):
            assert problem in project.start("submit --replace", 3, source=source, code=3)
        assert (running.summary().status, running.statistics().workers[0].pid) == ("ACTIVE", worker.pid)
        project.start("submit --replace", 3, source=JOB.replace("Sum(1 +", "Sum(100 +"))
        running.wait_drained(60)
        assert "sink out will repeat" in project.run("rollback", "job", "--with-state")
        assert running.state("add") == {"sum": {"total": 2}}
        versions = json.loads(project.run("versions", "job", "--json"))["versions"]
        assert [(one["number"], one["has_savepoint"]) for one in versions] == [(1, True), (2, True), (3, False)]
        assert project.query() == [(1, 1), (2, 2), (3, 102)]


def test_a_local_run_continues_after_a_crash_and_after_ctrl_c(project):
    command = "local --state ../state"
    assert "from the beginning" in project.start(command, 2000, int(signal.SIGKILL), code=-signal.SIGKILL)
    assert "continues from" in project.start(command, 4000, int(signal.SIGINT), code=130)
    renamed = JOB.replace('"add"', '"plus"')
    assert "--rename-state" in project.start(command, 5000, source=renamed, code=3)
    project.start(f"{command} --rename-state add=plus --workers 2", 5000, source=renamed)
    assert project.query() == [(n, n) for n in range(1, 5001)]
