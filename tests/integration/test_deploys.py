"""Deploys as users type them: on real daemons, and with `rainband local --state`."""

import json
import signal
import sqlite3
import subprocess
import sys

import pytest

from rainband import LocalCluster
from rainband.cli.main import run

pytestmark = pytest.mark.usefixtures("reachable_local_clusters")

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
    builder.set_spout("numbers", Numbers(rows, signal), config={"topology.spout.ack": "saved"})
    builder.set_bolt("add", Add()).global_grouping("numbers")
    builder.set_bolt("out", SqlSink("totals", url=f"sqlite:///{database}")).global_grouping("add")
    return builder.create_topology()
"""


class Project:
    def __init__(self, folder, capsys):
        self.capsys = capsys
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
        argv = [command, *self.options, *map(str, words)]
        if command == "local":  # which signals its own process
            done = subprocess.run([sys.executable, "-B", "-m", "rainband", *argv], capture_output=True, text=True)
            status, said = done.returncode, done.stdout + done.stderr
        else:
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(sys, "path", list(sys.path))
                status, said = run(argv), "".join(self.capsys.readouterr())
            sys.modules.pop("job", None)  # the test reads state as a client that lacks the job's classes
        assert status == code, said
        return said

    def start(self, command, *arguments, source=JOB, code=0):
        (self.folder / "job.py").write_text(source)
        return self.run(*command.split(), "job.py", "--", self.database, *arguments, code=code)


@pytest.fixture
def project(tmp_path, capsys, monkeypatch):
    made = Project(tmp_path, capsys)
    monkeypatch.chdir(made.folder)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)  # versions of job.py may have the same size and time
    return made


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


def test_deploys_are_previewed_paused_verified_and_undone(project):
    broken = JOB.replace('tup["n"]', 'tup["m"]')
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:
        project.options = ["--nimbus", cluster._processes.cluster.address]
        assert "verified: it has run for 1 s without failing" in project.start("submit --verify 1", 2)
        running = cluster.topology("job")
        running.wait_drained(60)

        said = project.start("submit --replace --dry-run", 3)
        assert "add: continues with the state add.sum" in said
        renamed = JOB.replace('"add"', '"plus"')
        found = json.loads(project.start("submit --replace --dry-run --json", 3, source=renamed, code=3))
        assert {one["component"]: one["result"] for one in found["components"]}["add"] == "refused"
        assert len(running.versions()) == 1

        for option, code in ("", 0), (" --verify-strict", 6):
            said = project.start(f"submit --replace --verify 1s --json{option}", 2, source=broken, code=code)
            assert (json.loads(said)["verified"], json.loads(said)["idle_bolts"]) == (False, ["add", "out"])
        said = project.start("submit --replace", 3, source=broken)
        assert "(rainband rollback job)" in said
        assert "first tuple acked" not in said

        assert "rainband activate job" in project.run("rollback", "job", "--to", 1, "--with-state", "--inactive")
        assert running.summary().status == "INACTIVE"
        said = project.start("submit --replace --verify 1", 4, source=broken, code=1)
        assert "is active again now" in said
        assert "Its last error: add: " in said
        assert "rolled back to version 5, with the current state" in said
        assert "rainband dead-letters job --replay" in said
        running.wait_drained(60)

        said = project.start("submit --replace --inactive", 5)
        assert "rainband activate job" in said
        assert "has errors" not in said
        assert (running.summary().status, running.statistics().emitted) == ("INACTIVE", 0)
        running.activate()
        running.wait_drained(60)
        assert "replayed" in project.run("dead-letters", "job", "--replay")
        running.wait_drained(60)
        assert [sorted(column) for column in zip(*project.query(), strict=True)] == [[1, 2, 3, 4, 5]] * 2


def test_a_local_run_continues_after_a_crash_and_after_ctrl_c(project):
    command = "local --state ../state"
    assert "from the beginning" in project.start(command, 2000, int(signal.SIGKILL), code=-signal.SIGKILL)
    assert "continues from" in project.start(command, 4000, int(signal.SIGINT), code=130)
    renamed = JOB.replace('"add"', '"plus"')
    assert "--rename-state" in project.start(command, 5000, source=renamed, code=3)
    project.start(f"{command} --rename-state add=plus --workers 2", 5000, source=renamed)
    assert project.query() == [(n, n) for n in range(1, 5001)]


def test_a_call_that_never_returns_does_not_block_its_fix(project):
    go, hung = project.folder.parent / "go", project.folder.parent / "hung"
    waiting = f"if self.n == 2 and not os.path.exists({str(go)!r}): return\n        if self.n >= self.rows"
    hanging = f"while tup['n'] == 3: open({str(hung)!r}, 'a').close(); signal.pause()\n        self.sum = Sum("
    hangs = JOB.replace("if self.n >= self.rows", waiting).replace("self.sum = Sum(", hanging)
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:
        project.options = ["--nimbus", cluster._processes.cluster.address]
        project.start("submit", 4, source=hangs)
        running = cluster.topology("job")
        running.wait_until(lambda _: len(project.query()) == 2, 60)
        go.touch()
        running.wait_until(lambda _: hung.exists(), 60)
        said = project.start("submit --replace --from-last-checkpoint --wait 1", 4)
        assert "it resumes from its last checkpoint" in said
        running.wait_drained(60)
        assert project.query() == [(1, 1), (2, 2), (3, 3), (4, 4)]


def test_once_honors_the_plan_of_a_savepoint(project):
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:
        project.options = ["--nimbus", cluster._processes.cluster.address]
        project.start("submit --drop-state add --once reset", 2)
        cluster.topology("job").wait_drained(60)
        project.run("kill", "job", "--savepoint", "../saved")
        said = project.start("submit --from ../saved --drop-state add --once reset --dry-run", 3)
        assert "add: continues with the state add.sum" in said
