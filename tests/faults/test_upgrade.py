"""Jobs of the previous release run on real workers through an upgrade, and through the operations after it.

More rows follow each step. In the end, the results must equal those of one uninterrupted run on the previous release.
Give each new kind of step a branch in `upgraded/`, once the previous release has it.
"""

import json
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from string import Template

import pytest

from kit.chaos import QUICK, Arena, wait
from rainband import __version__
from rainband.cli.main import run
from rainband.topology.plan import Plan

PROJECT = Path(__file__).with_name("upgraded")
FILES = {"shop": "shop.py", "report": "report.sql", "relay": "relay.py"}
ROWS = 1200
ROWS_PER_STEP = 200
CLOSER = "closer"  # the buyer of the last row, which closes the windows of all others
PATIENCE_S = 120

# Three jobs start five times.
pytestmark = [pytest.mark.usefixtures("without_pandas"), pytest.mark.timeout(900)]


def append_rows(path, numbers):
    rows = [{"buyer": f"b{number * number % 5}", "cents": number % 97, "second": 2 * number} for number in numbers]
    if numbers.stop == ROWS:
        rows.append({"buyer": CLOSER, "cents": 0, "second": 100_000})
    with path.open("a") as file:
        file.writelines(f"{json.dumps(row)}\n" for row in rows)


def read_results(out):
    """Return the sorted rows of each folder and table in `out`, as text. Rows of the CLOSER are left out."""
    results = {}
    for path in out.glob("*/[!.]*.jsonl"):
        results.setdefault(path.parent.name, []).extend(path.read_text().splitlines())
    for path in out.glob("out.db"):
        with suppress(sqlite3.OperationalError), closing(sqlite3.connect(path)) as database:
            for (table,) in database.execute("SELECT name FROM sqlite_master WHERE type = 'table'").fetchall():
                if "rainband" not in table:
                    results[table] = [repr(row) for row in database.execute(f"SELECT * FROM {table}")]
    return {name: sorted(row for row in rows if CLOSER not in row) for name, rows in results.items()}


class Jobs:
    """The jobs in FILES, with their input and their results in `folder`."""

    def __init__(self, folder, follow):
        self.folder = folder
        self.follow = str(follow).lower()
        self.rows = folder / "rows.jsonl"
        self.rows_sent = 0
        self.code = shutil.copytree(PROJECT, folder / "code", ignore=shutil.ignore_patterns("__pycache__"))
        script = Template((PROJECT / "report.sql").read_text())
        text = script.substitute(rows=self.rows, out=folder / "report", follow=self.follow)
        (self.code / "report.sql").write_text(text)
        self.rows.touch()
        for name in FILES:
            (folder / name).mkdir()

    def run_each(self, prefix, command, *options):
        """Run `rainband COMMAND FILE` for each job."""
        for name, file in FILES.items():
            arguments = [] if name == "report" else ["--", self.rows, self.folder / name, self.follow]
            words = [*prefix, sys.executable, "-P", "-m", "rainband", command, file, *options, *arguments]
            done = subprocess.run(words, cwd=self.code, capture_output=True, text=True, check=False)
            assert done.returncode == 0, done.stdout + done.stderr

    def send_rows(self, until):
        append_rows(self.rows, range(self.rows_sent, until))
        self.rows_sent = until

    def read_results(self, name):
        return read_results(self.folder / name)

    def check_progress(self, arena, release):
        """Send more rows, and wait until each job has written them all, with workers of that `release`."""
        self.send_rows(self.rows_sent + ROWS_PER_STEP)
        for name in FILES:
            running = arena.client.topology(name)

            def has_caught_up(now, name=name):
                has_release = {worker.release for worker in now.workers} == {release}
                return has_release and len(self.read_results(name).get("per_row", ())) == self.rows_sent

            running.wait_until(has_caught_up, PATIENCE_S)

    def check_results(self, arena, expected):
        """Send the remaining rows, and compare all results."""
        self.send_rows(ROWS)
        for name in FILES:
            with suppress(AssertionError):  # the comparison below shows the difference
                wait(lambda name=name: self.read_results(name) == expected[name], PATIENCE_S)
            assert self.read_results(name) == expected[name]
            assert not arena.client.topology(name).statistics().dead_letters


@pytest.fixture(scope="module")
def expected(previous_release, tmp_path_factory, without_pandas):
    """The results of each job in one uninterrupted run."""
    jobs = Jobs(tmp_path_factory.mktemp("uninterrupted"), follow=False)
    jobs.send_rows(ROWS)
    jobs.run_each(previous_release.prefix, "local")
    results = {name: jobs.read_results(name) for name in FILES}
    assert {name: len(outputs) for name, outputs in results.items()} == {"shop": 23, "report": 5, "relay": 1}
    assert all(rows for outputs in results.values() for rows in outputs.values())
    return results


def command(arena, *words):
    assert run([*words, "--nimbus", arena.address]) == 0


def upgrade(arena, name):
    arena.terminate(name)
    del arena.prefix[name]
    arena.start(name)


def test_a_short_downtime_then_a_deploy_a_rollback_and_a_rescaling(tmp_path, previous_release, expected):
    jobs = Jobs(tmp_path, follow=True)
    daemons = ["supervisor-1", "nimbus"]
    with Arena(tmp_path / "cluster", settings=QUICK, prefix=dict.fromkeys(daemons, previous_release.prefix)) as arena:
        jobs.run_each(previous_release.prefix, "submit", "--nimbus", arena.address)
        jobs.check_progress(arena, previous_release.version)

        for daemon in daemons:
            arena.terminate(daemon)
        for pid in arena.workers().values():
            os.kill(pid, signal.SIGTERM)
        wait(lambda: not arena.workers(), PATIENCE_S, "the old workers keep running")
        arena.prefix.clear()
        arena.start(*daemons)
        arena.wait_supervisors(1)
        jobs.check_progress(arena, __version__)

        jobs.run_each([], "submit", "--replace", "--nimbus", arena.address)
        jobs.check_progress(arena, __version__)

        for name in FILES:
            command(arena, "rollback", name)
            assert Plan.decode(arena.client.topology(name).summary().plan).release == previous_release.version
        jobs.check_progress(arena, __version__)

        command(arena, "rebalance", "shop", "-e", "minutes=3", "-e", "visitors=2", "-e", "collect-hooked=2")
        command(arena, "rebalance", "report", "-e", f"{find_keyed_step(arena, 'report')}=2")
        command(arena, "rebalance", "relay", "-e", "double=2")
        jobs.check_results(arena, expected)


def find_keyed_step(arena, name):
    plan = Plan.decode(arena.client.topology(name).summary().plan)
    return next(component.id for component in plan.components.values() if component.key_fields and component.waits)


def test_after_a_downgrade_a_job_with_one_number_can_be_replaced_or_killed(tmp_path, previous_release):
    (tmp_path / "code").mkdir()
    (tmp_path / "code/job.sql").write_text(f"SELECT buyer, count(*) FROM '{tmp_path}/*.jsonl' GROUP BY buyer")
    append_rows(tmp_path / "rows.jsonl", range(ROWS_PER_STEP))
    daemons = ["supervisor-1", "nimbus"]

    def call(prefix, *words):
        words = [*prefix, sys.executable, "-P", "-m", "rainband", *words, "--nimbus", arena.address]
        done = subprocess.run(words, cwd=tmp_path / "code", capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    with Arena(tmp_path / "cluster", settings=QUICK) as arena:
        assert "2 tasks" in call([], "submit", "job.sql", "--name", "replaced", "-p", "2")
        call([], "submit", "job.sql", "--name", "killed")
        assert "With -p 2:" in call([], "rebalance", "killed", "-p", "2")
        for daemon in daemons:
            arena.terminate(daemon)
        for pid in arena.workers().values():
            os.kill(pid, signal.SIGTERM)
        wait(lambda: not arena.workers(), PATIENCE_S, "the new workers keep running")
        arena.prefix.update(dict.fromkeys(daemons, previous_release.prefix))
        arena.start(*daemons)
        arena.wait_supervisors(1)

        listed = call(previous_release.prefix, "list")
        assert "replaced" in listed
        assert "killed" in listed
        call(previous_release.prefix, "kill", "killed", "-w", "0")
        call(previous_release.prefix, "submit", "job.sql", "--name", "replaced", "--replace")
        arena.client.topology("replaced").wait_running(PATIENCE_S)
        assert "killed" not in call(previous_release.prefix, "list")


def test_a_rolling_upgrade_with_drains(tmp_path, previous_release, expected):
    jobs = Jobs(tmp_path, follow=True)
    hosts = ["supervisor-1", "supervisor-2"]
    prefix = dict.fromkeys(["nimbus", *hosts], previous_release.prefix)
    with Arena(tmp_path / "cluster", supervisors=2, settings=QUICK, prefix=prefix) as arena:
        jobs.run_each(previous_release.prefix, "submit", "--nimbus", arena.address)
        jobs.check_progress(arena, previous_release.version)

        upgrade(arena, "nimbus")
        arena.wait_supervisors(2)
        jobs.check_progress(arena, previous_release.version)

        # The first drain moves the jobs to the other old host, and the second one to the upgraded host.
        for host, release in zip(hosts, [previous_release.version, __version__], strict=True):
            supervisor = json.loads((arena.state(host) / "supervisor.json").read_bytes())["supervisor"]
            command(arena, "drain", supervisor)
            jobs.check_progress(arena, release)
            upgrade(arena, host)
            wait(partial(is_upgraded, arena, supervisor), PATIENCE_S, f"{host} has not reported")
            command(arena, "drain", supervisor, "--undo")
        jobs.check_results(arena, expected)


def is_upgraded(arena, supervisor):
    hosts = arena.client.cluster().supervisors
    return any((host.supervisor, host.version, host.alive) == (supervisor, __version__, True) for host in hosts)
