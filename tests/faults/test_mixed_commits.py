"""A job on committed offsets runs while its daemons and workers are of this release and the previous one.

Its commits keep advancing in every mix. They pass only finished rows once all are upgraded, and until then a kill
states the rows that it drops.
"""

import json
import os
import signal
import subprocess
import sys
import time

import pytest

from kit.chaos import QUICK, Arena, wait
from kit.placed import LONG
from rainband import __version__

ROWS_PER_STEP = 20
PATIENCE_S = 120
COMMIT_S = 2.5
JOB = '''
import os
from dataclasses import replace
from pathlib import Path

from rainband import Bolt, RetryLater, State, StatefulBolt, TopologyBuilder
from rainband.sinks import FileSink
from rainband.sources import Reader, SourceSpout

try:
    from rainband.sources.built_in import BuiltInSource as Source
except ImportError:  # 0.19.0 asks every source for its traits
    from rainband.sources import Source

class Topic(Source):
    """Like Kafka with start="committed". It has a row for each byte of the file `rows`."""

    def __init__(self, folder):
        self.folder = Path(folder)

    def _describe_source(self):
        return replace(super()._describe_source(), start="committed", confirms_rows=True)

    def open(self, partition, position):
        return TopicReader(self.folder, position or 0)

class TopicReader(Reader):
    def __init__(self, folder, position):
        self.folder, self.position = folder, position

    def read(self, limit):
        rows = range(self.position, min(self.position + limit, (self.folder / "rows").stat().st_size))
        self.position += len(rows)
        os.truncate(self.folder / "read", self.position)
        return list(rows)

    def commit(self, position):
        os.truncate(self.folder / "committed", position)

class Count(StatefulBolt):
    outputs = ("n", "seen")
    seen = State(0)

    def execute(self, tup):
        self.seen += 1
        self.emit([tup["n"], self.seen])

class Pass(Bolt):
    outputs = ("n", "seen")

    def execute(self, tup):
        self.emit([tup["n"], 1])

class Ledger(FileSink):
    def write(self, tups, batch):
        if Path(self.folder).with_name("down").exists():
            raise RetryLater(0.5)
        super().write(tups, batch)

def topology(folder: str, step: str):
    builder = TopologyBuilder("job", {"topology.workers": 2, "topology.spout.wait.ms": 50})
    builder.set_spout("rows", SourceSpout(Topic(folder), outputs=["n"]))
    builder.set_bolt("step", {"count": Count, "pass": Pass}[step](), 2).fields_grouping("rows", ["n"])
    builder.set_bolt("out", Ledger(f"{folder}/out"), 2).fields_grouping("step", ["n"])
    return builder.create_topology()
'''


class Job:
    """Is submitted to a cluster of the previous release."""

    def __init__(self, folder, arena, release, step):
        self.folder = folder
        self.arena = arena
        self.sent = 0
        for name in ("rows", "read", "committed"):
            (folder / name).touch()
        (folder / "code").mkdir()
        (folder / "code" / "job.py").write_text(JOB)
        self.run_command(release.prefix, "submit", "job.py", "--nimbus", arena.address, "--", folder, step)
        self.running = arena.client.topology("job")

    def run_command(self, prefix, *words):
        command = [*prefix, sys.executable, "-P", "-m", "rainband", *words]
        done = subprocess.run(command, cwd=self.folder / "code", capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    def read_size(self, name):
        return (self.folder / name).stat().st_size

    def read_written(self):
        lines = [line for path in self.folder.glob("out/[!.]*") for line in path.read_text().splitlines()]
        return sorted((row["n"], row["seen"]) for row in map(json.loads, lines))

    def send_rows(self):
        self.sent += ROWS_PER_STEP
        os.truncate(self.folder / "rows", self.sent)

    def send_rows_in_outage(self):
        """Return once the rows are read, and a commit that does not wait for them would have come."""
        (self.folder / "down").touch()
        self.send_rows()
        wait(lambda: self.read_size("read") == self.sent, PATIENCE_S, "rows are not read")
        time.sleep(COMMIT_S)

    def check_progress(self):
        """More rows are counted and written once, and committed."""
        (self.folder / "down").unlink(missing_ok=True)
        self.send_rows()
        wait(lambda: len(self.read_written()) >= self.sent, PATIENCE_S, "rows are not written")
        assert self.read_written() == [(n, 1) for n in range(self.sent)]
        wait(lambda: self.read_size("committed") == self.sent, PATIENCE_S, "rows are not committed")

    def upgrade(self, name):
        """Restart a daemon with this release, or the worker that has the spout, or the other one."""
        if name in self.arena.names:
            self.arena.terminate(name)
            del self.arena.prefix[name]
            self.arena.start(name)
            self.arena.wait_supervisors(1)
            return
        [worker] = [each for each in self.wait_for_workers() if has_spout(each) == (name == "reader")]
        os.kill(worker.pid, signal.SIGKILL)
        wait(lambda: is_upgraded(self.wait_for_workers(), worker.port), PATIENCE_S, f"the {name} is not upgraded")

    def wait_for_workers(self):
        return self.running.wait_until(lambda now: now.workers_running == 2, PATIENCE_S).workers


def has_spout(worker):
    return any(task.component == "rows" for task in worker.tasks)


def is_upgraded(workers, port):
    return any((worker.port, worker.release) == (port, __version__) for worker in workers)


@pytest.fixture
def job(tmp_path, previous_release, step):
    prefix = dict.fromkeys(["nimbus", "supervisor-1"], previous_release.prefix)
    with Arena(tmp_path / "cluster", settings=QUICK, prefix=prefix) as arena:
        job = Job(tmp_path, arena, previous_release, step)
        job.check_progress()
        yield job


ORDERS = [
    "nimbus supervisor-1 reader writer",
    "nimbus supervisor-1 writer reader",
    "supervisor-1 reader writer nimbus",
]


@pytest.mark.parametrize("step", ["count"])
@pytest.mark.parametrize("order", ORDERS if LONG else ORDERS[:1])
def test_commits_advance_in_each_mix_and_wait_for_the_sink_after_the_upgrade(job, order):
    *first, last = order.split()
    for name in first:
        job.upgrade(name)
        job.check_progress()

    job.send_rows_in_outage()  # which the previous release may commit
    job.upgrade(last)
    committed_max = job.sent
    job.send_rows_in_outage()
    assert job.read_size("committed") <= committed_max
    job.check_progress()

    committed = job.sent
    job.send_rows_in_outage()
    assert job.read_size("committed") == committed
    job.check_progress()


@pytest.mark.skipif(not LONG, reason="set RAINBAND_LONG=1")
@pytest.mark.parametrize("step", ["pass"])  # with state, a kill would keep its rows in any case
@pytest.mark.parametrize("upgraded", ["nimbus", "nimbus supervisor-1 reader", "supervisor-1 reader writer"])
def test_a_kill_keeps_the_rows_that_a_mix_has_committed_early(job, upgraded):
    for name in upgraded.split():
        job.upgrade(name)
    job.send_rows_in_outage()
    output = job.run_command([], "kill", "job", "--wait", "0", "--nimbus", job.arena.address)
    assert "only copy of its unfinished rows" in output or job.read_size("committed") <= len(job.read_written())
