"""Spare workers and the load check that stays, with real daemons."""

import os
import signal
import subprocess

import pytest

from kit.chaos import QUICK, Arena, alive, wait
from rainband.supervisor.processes import LINUX, python_command

JOB = """
import fcntl, os, sys
from pathlib import Path
from rainband import State, StatefulBolt, TopologyBuilder
from rainband.sources import IterableSpout

role = "spare" if "--spare" in sys.orig_argv else "worker" if "--home" in sys.orig_argv else "check"
if Path.cwd().name != "project":
    imports = open({imports!r}, "a")
    print(role, os.getpid(), file=imports, flush=True)
    print("imported by", os.getpid())
    {on_import}

class Count(StatefulBolt):
    count = State(0)
    def prepare(self, context):
        assert Path(__file__).samefile("job.py")
    def execute(self, tup):
        self.count += 1

builder = TopologyBuilder("job")
builder.set_spout("rows", IterableSpout([(n,) for n in range({rows})], outputs=["n"]))
builder.set_bolt("count", Count()).global_grouping("rows")
topology = builder.create_topology()
"""


class Job:
    def __init__(self, arena):
        self.arena = arena
        self.folder = arena.directory / "project"
        self.folder.mkdir()
        self.imports = arena.directory / "imports"
        self.rows = 0

    def run(self, *words):
        argv = python_command("rainband", *words, "--nimbus", self.arena.address)
        done = subprocess.run(argv, cwd=self.folder, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    def deploy(self, spares, *more, on_import=""):
        self.rows += 2
        self.imports.write_text("")
        (self.folder / "job.py").write_text(JOB.format(imports=str(self.imports), rows=self.rows, on_import=on_import))
        output = self.run("submit", "job.py", "-c", f"topology.spare.workers={spares}", *more)
        self.wait_counted()
        return output

    def wait_counted(self):
        wait(lambda: self.arena.client.topology("job").state("count") == {"count": self.rows}, 30)

    def list_pids(self, role):
        return [int(line.split()[1]) for line in self.imports.read_text().splitlines() if line.startswith(role)]

    def wait_for_spare(self, number):
        wait(lambda: len(self.list_pids("spare")) == number and self.arena.client.cluster().supervisors[0].spares, 30)
        return self.list_pids("spare")[-1]

    def list_workers(self):
        return list(self.arena.workers().values())


@pytest.fixture
def job(tmp_path):
    with Arena(tmp_path, slots=1, settings=QUICK) as arena:
        job = Job(arena)
        job.deploy("never")
        yield job


def test_spares_become_workers_and_only_then_outlive_their_supervisor(job):
    arena = job.arena
    assert "not available" not in job.deploy("always", "--replace")
    assert job.list_workers() == job.list_pids("spare")[:1]
    successor = job.wait_for_spare(2)
    assert "has 1 spare worker" in job.run("list", "-v")

    os.kill(job.list_workers()[0], signal.SIGKILL)
    unused = job.wait_for_spare(3)
    assert f"imported by {successor}" in arena.worker_logs()
    if LINUX:
        arena.stop(unused)
    arena.kill("supervisor-1")
    wait(lambda: not alive(unused))

    arena.start("supervisor-1")
    unused = job.wait_for_spare(4)
    job.wait_counted()
    assert job.list_workers() == [successor]
    assert not job.list_pids("worker")
    arena.client.topology("job").kill(wait_s=0, drop_state=True)
    wait(lambda: not alive(unused) and len(os.listdir(arena.topologies("supervisor-1"))) == 2)  # the two addresses


def test_code_that_takes_a_lock_on_import_is_checked_once_and_starts_without_a_spare(job):
    output = job.deploy("planned", "--replace", on_import="fcntl.flock(imports, fcntl.LOCK_EX | fcntl.LOCK_NB)")
    assert output.count("is not available") == 1
    assert "BlockingIOError" in output
    assert job.imports.read_text().split()[::2] == ["check", "spare", "worker"]
