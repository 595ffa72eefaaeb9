"""Each way in which a job can end, with each kind of source. Every source has a backlog behind slow work.

An ending finishes the rows that it has read, or else states how many of them their source has forgotten. Without
RAINBAND_LONG, each ending and each job runs only once or twice.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import re
import signal
import subprocess
import sys
import urllib.request
from collections.abc import Callable
from typing import NamedTuple

import pytest

from kit.confirming import OPENER, PUSHED, SOURCES, wait_for
from rainband import Client, LocalCluster
from rainband.core.config.settings import Config
from rainband.ui.server import PageServer

pytestmark = pytest.mark.usefixtures("reachable_local_clusters")

PYTHON = [sys.executable, *(["-P"] if sys.flags.safe_path else [])]
RAINBAND = [*PYTHON, "-m", "rainband"]
PATIENT_S = 240
TIMEOUT = "topology.message.timeout.secs"
NUMBERS = itertools.count()

PARTS = """
import time
from rainband import Bolt, Sink, Spout, TopologyBuilder
from rainband.sinks import DeltaSink
from rainband.sources import *

def note(name, numbers):
    with open(f"{FOLDER}/{name}", "a") as file:
        file.write("".join(f"{n}\\n" for n in numbers))

class Idle(Spout):
    outputs = ("n",)

    def next_tuple(self):
        pass

class Own(Idle):
    delivery_guarantee = "its rows repeat"
    next = 0

    def next_tuple(self):
        if self.next < 3000:
            self.emit([self.next], message_id=self.next)
            self.next += 1

    def ack(self, message_id):
        note("own.acked", [message_id])

class Step(Bolt):
    outputs = ("n",)
    blocking = True

    def __init__(self, source, seconds):
        self.source, self.seconds = source, seconds

    def execute(self, tup):
        time.sleep(self.seconds)
        note(self.source + ".stepped", [tup["n"]])
        self.emit([tup["n"]])

class Ledger(Sink):
    blocking = True

    def __init__(self, source, seconds):
        self.source, self.seconds = source, seconds

    def write(self, tups, batch):
        if IS_DOWN:
            raise ConnectionError("the ledger is restarting")
        for tup in tups:
            time.sleep(self.seconds)
            note(self.source + ".written", [tup["n"]])

def slowly(n: int) -> int:
    time.sleep(0.05)
    note("rabbit.stepped", [n])
    return n

def build(spouts, step_s, make_sink):
    builder = TopologyBuilder(NAME, config=SETTINGS)
    for source, spout in spouts.items():
        builder.set_spout(source, spout, config={"topology.spout.ack": "saved"} if source == "own" else {})
        builder.set_bolt(source + "_step", Step(source, step_s)).shuffle_grouping(source)
        builder.set_bolt(source + "_sink", make_sink(source)).shuffle_grouping(source + "_step")
    return builder.create_topology()
"""
LEAVE = """
import sys
from rainband import LocalCluster
from rainband.cli.targets import load_target

with LocalCluster() as cluster:
    cluster.submit(load_target(sys.argv[1], (), {}, None, None))
    sys.stdin.readline()
"""


class Job:
    """Reads each of its `sources` through a step of 50 ms into a sink."""

    step_s = 0.05
    sink = "Ledger(source, 0)"
    unconfirmed_max = 60  # rows of each source that may be in flight before a checkpoint has them

    def __init__(self, sources, folder, is_down):
        self.name = f"job{next(NUMBERS)}"
        self.sources = sources
        self.folder = folder
        self.project = folder / "project"
        self.project.mkdir()
        self.file = f"{self.name}.py"
        # Short queues keep the backlog at a few seconds. With a sink that is down, an ending lasts for the timeout.
        self.settings = {"topology.executor.receive.buffer.size": 64}
        if is_down:
            self.settings[TIMEOUT] = 5
        self.parts = f"FOLDER, NAME, SETTINGS, IS_DOWN = {str(folder), self.name, self.settings, is_down}\n{PARTS}"

    def bring_sink_up(self):
        self.parts += "\nIS_DOWN = False\n"
        self.write()

    def write(self):
        self.write_spouts({name: source.spout(self) for name, source in self.sources.items()})

    def write_idle(self):
        self.write_spouts(dict.fromkeys(self.sources, "Idle()"))

    def write_spouts(self, spouts):
        listed = ", ".join(f"{name!r}: {code}" for name, code in spouts.items())
        topology = f"topology = build({{{listed}}}, {self.step_s}, lambda source: {self.sink})"
        (self.project / self.file).write_text(f"{self.parts}\n{topology}\n")

    def noted(self, name):
        path = self.folder / name
        return set(map(int, path.read_text().split())) if path.exists() else set()

    def written(self, source):
        return self.noted(f"{source}.written")

    def count_lost(self):
        return {name: len(source.confirmed(self) - self.written(name)) for name, source in self.sources.items()}

    def build_backlog(self, has_ended=lambda: False):
        """Senders that cannot wait come last, or their rows would be finished before the others have started."""
        for can_wait in (True, False):
            names = [name for name, source in self.sources.items() if source.can_wait == can_wait]
            for name in names:
                self.sources[name].feed(self)
            for name in names:
                wait_for(lambda name=name: len(self.noted(f"{name}.stepped")) > 40 or has_ended(), f"rows of {name}")


class SlowSinkJob(Job):
    step_s = 0
    sink = "Ledger(source, 0.002)"


class LakeJob(Job):
    """Its sink would commit only after an hour."""

    sink = "DeltaSink(FOLDER + '/lake', commit_s=3600)"

    def written(self, source):
        from deltalake import DeltaTable

        return set(DeltaTable(self.folder / "lake").to_pyarrow_table(engine="datafusion")["n"].to_pylist())


class SqlJob(Job):
    """Its table reads ahead by several batches, and its function keeps checkpoints waiting."""

    unconfirmed_max = 7 * 20

    def write(self):
        self.file = f"{self.name}.sql"
        self.sources["rabbit"].fill(self.name, PUSHED)
        (self.project / "parts.py").write_text(self.parts)
        self.write_script(self.name)

    def write_idle(self):
        self.sources["rabbit"].fill(f"{self.name}_empty", 0)
        self.write_script(f"{self.name}_empty")

    def write_script(self, queue):
        options = f"url = '{self.sources['rabbit'].url}', queue = '{queue}', batch_rows = 20"
        statements = [
            "CREATE FUNCTION slowly AS 'parts.slowly' LANGUAGE PYTHON",
            f"CREATE TABLE orders (n BIGINT) WITH (connector = 'rabbitmq', {options})",
            f"CREATE TABLE ledger (n BIGINT) WITH (connector = 'file', path = '{self.folder}/out', format = 'json')",
            "INSERT INTO ledger SELECT slowly(n) AS n FROM orders",
        ]
        (self.project / self.file).write_text(";\n".join(statements))

    def written(self, source):
        lines = [line for path in self.folder.glob("out/**/*.json*") for line in path.read_text().splitlines()]
        return {json.loads(line)["n"] for line in lines}

    def count_lost(self):
        return {"rabbit": len(self.sources["rabbit"].confirmed(self, PUSHED) - self.written("rabbit"))}


# Endings. Each runs the job, and returns the exit code and the output of what has ended it.


def run_here(job, arguments, end):
    log = job.folder / "log"
    with log.open("w") as output:
        process = subprocess.Popen(arguments, cwd=job.project, stdin=subprocess.PIPE, stdout=output, stderr=output)
    with process:
        try:
            job.build_backlog(has_ended=lambda: process.poll() is not None)
            end(process, log)
            return process.wait(PATIENT_S), log.read_text()
        finally:
            process.kill()
            print(log.read_text())


def call(job, *arguments):
    done = subprocess.run(
        [*RAINBAND, *arguments],
        cwd=job.project,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=PATIENT_S,
    )
    print(done.stdout)
    return done.returncode, done.stdout


def by_signal(number, *options):
    def end(job, cluster):
        command = [*RAINBAND, "local", job.file, *options]
        return run_here(job, command, lambda process, log: process.send_signal(number))

    return end


def by_two_interrupts(job, cluster):
    def interrupt_twice(process, log):
        process.send_signal(signal.SIGINT)
        wait_for(lambda: "; Ctrl-C " in log.read_text() or process.poll() is not None, "progress")
        process.send_signal(signal.SIGINT)

    return run_here(job, [*RAINBAND, "local", job.file], interrupt_twice)


def then_resume(end):
    """Run the job once more, with a sink that works. It finishes the rows that the first run has kept."""

    def end_and_resume(job, cluster):
        code, output = end(job, cluster)
        assert (job.project / f"{job.name}.state").exists()
        with (job.project / job.file).open("a") as file:  # a new file would have another port, and be another job
            file.write("IS_DOWN = False\n")
        assert call(job, "local", job.file, "--for", "3")[0] == 0
        return code, output

    return end_and_resume


def by_time_limit(job, cluster):
    seconds = 30 if os.environ.get("RAINBAND_LONG") else 5
    return run_here(job, [*RAINBAND, "local", job.file, "--for", str(seconds)], lambda process, log: None)


def by_leaving(job, cluster):
    return run_here(job, [*PYTHON, "-c", LEAVE, job.file], lambda process, log: process.stdin.close())


def by_dropping_local_state(job, cluster):
    state = ["--state", str(job.folder / "state")]
    _, output = by_signal(signal.SIGINT, *state)(job, cluster)
    assert "confirmed" not in output
    job.write_idle()
    return call(job, "local", job.file, *state, "--drop-state", "*", "--for", "1")


def submit(job, cluster):
    """Returns the options that name the cluster."""
    nimbus = ["--nimbus", cluster()._processes.cluster.address]
    assert call(job, "submit", job.file, *nimbus)[0] == 0
    job.build_backlog()
    return nimbus


def by_kill(*options):
    return lambda job, cluster: call(job, "kill", job.name, *options, *submit(job, cluster))


def read_nimbus_log(job, cluster):
    logs = cluster()._processes.directory.rglob("nimbus*.log")
    return "\n".join(line for log in logs for line in log.read_text().splitlines() if f"{job.name}-" in line)


def by_kill_and_replace(*options):
    """The next version finishes what the kill has left, once the sink is up again."""

    def end(job, cluster):
        nimbus = submit(job, cluster)
        code, output = call(job, "kill", job.name, *options, *nimbus)
        if any(count for source, count in job.count_lost().items() if source not in SPARED[COUNT]):
            assert "Nimbus keeps the only copy" in output
        confirmed = {name: source.confirmed(job) for name, source in job.sources.items()}
        job.bring_sink_up()
        assert call(job, "submit", job.file, "--replace", *nimbus)[0] == 0
        wait_for(lambda: all(rows <= job.written(name) for name, rows in confirmed.items()), "kept rows")
        assert call(job, "kill", job.name, "--drop-state", *nimbus)[0] == 0
        return code, output

    return end


def by_python(job, cluster):
    with Client(submit(job, cluster)[1]) as client:
        client.topology(job.name).kill()
    return 0, read_nimbus_log(job, cluster)


def by_rest(job, cluster):
    address = submit(job, cluster)[1]
    with PageServer(cluster(), Config({"ui.port": 0}), job.folder / "page") as page, Client(address) as client:
        url = f"{page.address}/api/topologies/{job.name}/kill"
        headers = {"Content-Type": "application/json", "Authorization": f"Bearer {page.token}"}
        OPENER.open(urllib.request.Request(url, b"{}", headers), timeout=60).close()
        wait_for(lambda: job.name not in [summary.name for summary in client.topologies()], "end of the kill")
    return 0, read_nimbus_log(job, cluster)


def by_deploy(*options):
    def end(job, cluster):
        nimbus = submit(job, cluster)
        job.write_idle()
        result = call(job, "submit", job.file, "--replace", "--drop-state", "*", *options, *nimbus)
        cluster().topology(job.name).kill(wait_s=0)
        return result

    return end


ALL = "every confirmed row is written"
LOCAL = "rows may be dropped, but not those of RabbitMQ, Kafka or PostgreSQL"
COUNT = "rows may be dropped, but not those of Kafka or PostgreSQL"
SPARED = {ALL: set(SOURCES), LOCAL: {"rabbit", "kafka", "postgres"}, COUNT: {"kafka", "postgres"}}


class Ending(NamedTuple):
    end: Callable
    rule: str
    code: int
    is_down: bool = False


ENDINGS = {
    "ctrl_c": Ending(by_signal(signal.SIGINT), ALL, 130),
    "sigterm": Ending(by_signal(signal.SIGTERM), ALL, 130),
    "ctrl_c_with_processes": Ending(by_signal(signal.SIGINT, "--processes"), ALL, 130),
    "for": Ending(by_time_limit, ALL, 0),
    "leave": Ending(by_leaving, LOCAL, 0),
    "kill": Ending(by_kill(), ALL, 0),
    "kill_in_python": Ending(by_python, ALL, 0),
    "kill_by_rest": Ending(by_rest, ALL, 0),
    "drop_state": Ending(by_deploy(), ALL, 0),
    "ctrl_c_twice": Ending(then_resume(by_two_interrupts), ALL, 130),
    "kill_at_once": Ending(by_kill_and_replace("--wait", "0"), ALL, 0),
    "drop_state_at_once": Ending(by_deploy("--wait", "0"), COUNT, 0),
    "drop_local_state": Ending(by_dropping_local_state, COUNT, 0),
    "ctrl_c_with_sink_down": Ending(then_resume(by_signal(signal.SIGINT)), ALL, 130, is_down=True),
    "kill_with_sink_down": Ending(by_kill_and_replace(), ALL, 0, is_down=True),
}
COVERING = [
    ("ctrl_c", Job, "own rabbit kafka mqtt redis"),
    ("sigterm", LakeJob, "own"),
    ("sigterm", SqlJob, "rabbit"),
    ("ctrl_c_with_processes", Job, "own"),
    ("for", Job, "own"),
    ("leave", Job, "own webhook rabbit"),
    ("kill", Job, "rabbit kafka postgres nats"),
    ("kill_in_python", SlowSinkJob, "rabbit"),
    ("kill_by_rest", LakeJob, "own"),
    ("drop_state", Job, "own postgres"),
    ("ctrl_c_twice", Job, "webhook kafka"),
    ("kill_at_once", Job, "webhook postgres"),
    ("drop_state_at_once", Job, "webhook"),
    ("drop_local_state", Job, "webhook"),
    ("ctrl_c_with_sink_down", Job, "webhook"),
    ("kill_with_sink_down", Job, "mqtt"),
]
JOBS = [(Job, " ".join(SOURCES)), (SlowSinkJob, "own rabbit"), (LakeJob, "own"), (SqlJob, "rabbit")]
WHOLE_TABLE = [
    (name, kind, sources)
    for name, ending in ENDINGS.items()
    for kind, sources in JOBS
    if kind is Job or not (ending.is_down or name == "ctrl_c_twice" or (kind is LakeJob and ending.rule != ALL))
]


@pytest.fixture(scope="module")
def servers():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture(scope="module")
def get_source(servers, tmp_path_factory):
    """Starts each server when a test first needs it."""
    sources = {}

    def get(name):
        if name not in sources:
            source = SOURCES[name]()
            source.start(servers, tmp_path_factory.mktemp(name))
            sources[name] = source
        return sources[name]

    return get


@pytest.fixture(scope="module")
def get_cluster(servers):
    clusters = []

    def get():
        if not clusters:
            clusters.append(servers.enter_context(LocalCluster(processes=True, supervisors=1, slots=2)))
        return clusters[0]

    return get


HUNG = """
class Hung(Step):
    blocking = False

    def execute(self, tup):
        if tup["n"] == 50:
            note("own.stepped", range(50))
            time.sleep(1000)

Step = Hung
"""


def test_a_call_that_never_returns_delays_an_interrupt_by_the_message_timeout_and_its_rows_are_kept(tmp_path):
    job = Job({"own": SOURCES["own"]()}, tmp_path, is_down=True)
    job.parts += HUNG
    job.write()
    code, output = by_signal(signal.SIGINT)(job, None)
    assert code == 130
    assert "after the interrupt" in output
    assert "dropped" not in output
    assert (job.project / f"{job.name}.state").exists()


UNTIL_FINISHED = """
class HungLedger(Ledger):
    def write(self, tups, batch):
        time.sleep(1000)

builder = TopologyBuilder(NAME, config={"topology.message.timeout.secs": 2})
builder.set_spout("own", Own())
builder.set_bolt("step", Step("own", STEP_S)).shuffle_grouping("own")
builder.set_bolt("sink", SINK("own", 0)).shuffle_grouping("step")
topology = builder.create_topology()
"""


@pytest.mark.parametrize(
    ("step_s", "sink", "options", "expected"), [(0, "HungLedger", [], 6), (0.2, "Ledger", ["--for=1"], 0)]
)
def test_timeout_ends_the_wait_for_rows_that_are_read_again(tmp_path, step_s, sink, options, expected):
    job = Job({}, tmp_path, is_down=False)
    (job.project / job.file).write_text(job.parts + UNTIL_FINISHED.replace("STEP_S", str(step_s)).replace("SINK", sink))
    code, output = call(job, "local", job.file, "--timeout=2", *options)
    assert code == expected
    assert "warning: --timeout ended the wait" in output
    assert job.noted("own.acked") <= job.written("own")


def test_the_selection_has_each_ending_source_and_job():
    assert {name for name, _, _ in COVERING} == set(ENDINGS)
    assert {source for _, _, sources in COVERING for source in sources.split()} == set(SOURCES)
    assert {kind for _, kind, _ in COVERING} == {kind for kind, _ in JOBS}


@pytest.mark.parametrize(("name", "kind", "sources"), WHOLE_TABLE if os.environ.get("RAINBAND_LONG") else COVERING)
def test_an_ending_finishes_confirmed_rows_or_states_their_number(
    name, kind, sources, get_source, get_cluster, tmp_path
):
    ending = ENDINGS[name]
    job = kind({source: get_source(source) for source in sources.split()}, tmp_path, ending.is_down)
    job.write()
    code, output = ending.end(job, get_cluster)
    lost = job.count_lost()

    assert code == ending.code
    spared = [source for source in lost if source in SPARED[ending.rule]]
    assert {source: lost[source] for source in spared} == dict.fromkeys(spared, 0)
    counts = re.findall(r"up to (\d[\d,]*) confirmed rows? (?:was|were) dropped", output)
    stated = int(counts[-1].replace(",", "")) if counts else 0
    total = sum(lost.values())
    if ending.rule == ALL:
        assert stated == 0
    # The count is from the heartbeats or the last checkpoint, and may include rows that were about to be confirmed.
    assert 0.8 * total - 5 <= stated <= 1.25 * total + job.unconfirmed_max * len(lost)
    assert stated or not total
    kept = {f"{job.name}.state"} if kind is SqlJob else set()  # every step of a query counts as stateful
    assert {path.name for path in job.project.iterdir()} <= {job.file, "parts.py", "__pycache__", *kept}


def test_a_kill_keeps_rows_that_were_confirmed_after_the_last_heartbeat(get_cluster, tmp_path):
    webhook = SOURCES["webhook"]()
    job = Job({"webhook": webhook}, tmp_path, is_down=False)
    job.write()
    address = get_cluster()._processes.cluster.address
    assert call(job, "submit", job.file, "--nimbus", address)[0] == 0
    with Client(address) as client:
        running = client.topology(job.name)
        webhook.feed(job)
        running.kill(wait_s=0)
        assert job.count_lost()["webhook"]
        running.rollback()
        wait_for(lambda: not job.count_lost()["webhook"], "the rows that the kill has kept")
        running.kill(wait_s=0, drop_state=True)


STEADY = """
class Steady(Own):
    def next_tuple(self):
        time.sleep(0.01)
        super().next_tuple()

builder = TopologyBuilder(NAME)
builder.set_spout("own", Steady(), config={"topology.spout.ack": "saved"})
builder.set_bolt("sink", Ledger("own", 0.002)).shuffle_grouping("own")
topology = builder.create_topology()
"""


def test_a_kill_without_a_wait_holds_the_name_only_for_unwritten_rows_if_the_sink_keeps_up(get_cluster, tmp_path):
    job = Job({}, tmp_path, is_down=False)
    (job.project / job.file).write_text(job.parts + STEADY)
    address = get_cluster()._processes.cluster.address
    assert call(job, "submit", job.file, "--nimbus", address)[0] == 0
    wait_for(lambda: job.written("own"), "rows")
    code, output = call(job, "kill", job.name, "--wait=0", "--yes", "--nimbus", address)
    assert code == 0
    unwritten = job.noted("own.acked") - job.written("own")  # those that a snapshot has found in its input
    assert ("only copy of its unfinished rows" in output) == bool(unwritten)
