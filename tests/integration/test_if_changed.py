"""`submit --replace --if-changed` deploys what differs from the last submit, and leaves the rest alone."""

import json
import shutil
import subprocess
import sys

import pytest

from rainband import Client
from rainband.cli.requirements import ListedRequirements
from rainband.cli.submitting.if_changed import make_fingerprint
from rainband.streams import StreamBuilder
from rainband.supervisor.embedded import EmbeddedCluster, kill_process

JOB = """
from rainband import State, StatefulBolt, TopologyBuilder
from rainband.sources import IterableSpout

class Count(StatefulBolt):
    count = State(0)

    def prepare(self, context):
        pass

    def execute(self, tup):
        self.count += 1

builder = TopologyBuilder("shop")
builder.set_spout("rows", IterableSpout([[1]] * 5, outputs=["n"]))
builder.set_bolt("count", Count()).global_grouping("rows")
topology = builder.create_topology()
"""


def test_the_fingerprint_covers_each_input_but_not_the_location(tmp_path):
    (project := tmp_path / "project").mkdir()
    (project / "job.py").write_text("first")
    (project / "limits.txt").write_text("greeting<2")

    def fingerprint(folder=project, config=None, lines=("greeting",), arguments=(), revision="", name="topology"):
        builder = StreamBuilder("shop", config=config)
        builder.source([1]).map(str)
        return make_fingerprint(
            builder.create_topology(),
            target=f"{folder / 'job.py'}:{name}",
            arguments=arguments,
            project=folder,
            requirements=ListedRequirements(folder, [*lines, f"-c {folder / 'limits.txt'}"]),
            revision=revision,
        )

    first = fingerprint()
    assert fingerprint(shutil.copytree(project, tmp_path / "elsewhere", copy_function=shutil.copy)) == first
    assert fingerprint(config={"topology.requirements": ["greeting==1"]}) == first
    changed = [
        fingerprint(config={"app": {"limit": 1}}),
        fingerprint(lines=["greeting>1"]),
        fingerprint(arguments=["1"]),
        fingerprint(revision="1"),
        fingerprint(name="other"),
    ]
    (project / "job.py").write_text("second")
    assert len({first, *changed, fingerprint()}) == 7


@pytest.fixture
def submit(tmp_path):
    (project := tmp_path / "project").mkdir()
    with EmbeddedCluster(tmp_path / "cluster") as cluster, Client(cluster.address) as client:

        def run(code, *options):
            (project / "job.py").write_text(code)
            words = ["submit", "job.py", "--replace", "--if-changed", "--json", "--nimbus", cluster.address, *options]
            argv = [sys.executable, "-P", "-m", "rainband", *words]
            return subprocess.run(argv, cwd=project, capture_output=True, text=True)

        run.client = client
        yield run


def is_unchanged(done):
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["unchanged"]


def test_operators_changes_stay_and_state_is_dropped_once(submit):
    assert not is_unchanged(submit(JOB))
    running = submit.client.topology("shop")
    running.wait_until(lambda _: running.state("count") == {"count": 5}, 60)
    assert "--once NAME" in submit(JOB, "--drop-state=rows").stderr

    once = ("--drop-state=rows", "--once=read-again")
    assert not is_unchanged(submit(JOB, *once))
    running.wait_until(lambda _: running.state("count") == {"count": 10}, 60)
    assert not is_unchanged(submit(f"{JOB}# edited", *once))
    running.rollback(active=False)
    assert is_unchanged(submit(f"{JOB}# edited", *once))
    assert (running.summary().status, running.state("count")) == ("INACTIVE", {"count": 10})

    broken = JOB.replace("pass", "raise KeyError('bug')")
    for _ in range(2):  # a version that was rolled back for failing is tried again
        assert "rolled back" in submit(broken, "--verify=20").stderr


def test_a_version_that_has_never_run_fails_again(submit, tmp_path):
    secret = tmp_path / "secret"
    job = JOB.replace("pass", f"open({str(secret)!r}).close()")
    assert submit(job, "--timeout=0").returncode == 6
    again = submit(job, "--timeout=1")
    assert again.returncode == 6
    assert "has never run" in again.stderr
    secret.touch()
    running = submit.client.topology("shop")
    (worker,) = running.wait_until(lambda now: now.workers_running == 1, 60).workers

    secret.unlink()
    kill_process(worker.pid)
    running.wait_until(lambda now: now.workers_running == 0, 60)
    assert is_unchanged(submit(job, "--timeout=1"))
