"""Workers of the previous release and of this one run one job together, as after an upgrade without a drain."""

import os
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing, suppress

from kit.chaos import QUICK, Arena, wait
from rainband import __version__

KEYS = 16
JOB = """
from rainband import Tumbling
from rainband.sinks import SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

def topology(folder: str):
    builder = StreamBuilder("job", {"topology.workers": 4, "topology.spout.wait.ms": 50}, parallelism=4)
    spout = FileSpout(f"{folder}/rows.jsonl", outputs=["item", "at"], event_time="at", follow=True)
    spout.idle_s = 3600
    rows = builder.source(spout, name="rows")
    # Whole rows cross here. If this release has a new form for them, it must wait until the job is submitted again.
    rows.filter(bool).key_by("item").map_with_state(lambda count, row: (count + 1, None), 0)
    counts = rows.key_by("item").window(Tumbling(10), lateness_s=0).count()
    counts.write(SqlSink("counts", url=f"sqlite:///{folder}/out.db"))
    return builder.create_topology()
"""


def test_windows_stay_exact_on_four_workers_of_two_releases(tmp_path, previous_release):
    (code := tmp_path / "code").mkdir()
    (code / "job.py").write_text(JOB)
    expected = []

    def submit(prefix, *options):
        command = [*prefix, sys.executable, "-m", "rainband", "submit", "job.py", "--nimbus", arena.address]
        subprocess.run([*command, *options, "--", tmp_path], cwd=code, check=True)

    def append_rows(at):
        with open(tmp_path / "rows.jsonl", "a") as file:
            file.writelines(f'{{"item": {n % KEYS}, "at": {at}}}\n' for n in range(3 * KEYS))

    def read_counts():
        with suppress(sqlite3.OperationalError), closing(sqlite3.connect(tmp_path / "out.db")) as database:
            return database.execute("SELECT key, value FROM counts ORDER BY start, key").fetchall()

    def close_window():
        expected.extend((key, 3) for key in range(KEYS))
        append_rows(10 * len(expected) // KEYS + 1)
        wait(lambda: read_counts() == expected, 60, lambda: f"{read_counts()} {running.errors()}")

    def await_releases(*releases):
        def have_started(now):
            return now.workers_running == 4 and sorted(worker.release for worker in now.workers) == sorted(releases)

        return [finding.kind for finding in running.wait_until(have_started, 120).health.findings]

    append_rows(1)
    with Arena(tmp_path / "cluster", settings=QUICK, prefix={"supervisor-1": previous_release.prefix}) as arena:
        submit(previous_release.prefix)
        running = arena.client.topology("job")
        close_window()
        arena.terminate("supervisor-1")
        arena.prefix.clear()
        arena.start("supervisor-1")
        workers = [pid for _, pid in sorted(arena.workers().items(), key=lambda item: str(item[0]))]

        # The last is the hub of the watermarks, so that each release has that role once.
        for upgraded, pid in enumerate([workers[0], workers[-1]], start=1):
            os.kill(pid, signal.SIGKILL)
            assert "mixed_releases" in await_releases(
                *[previous_release.version] * (4 - upgraded), *[__version__] * upgraded
            )
            close_window()

        submit([], "--name", "job", "--replace")
        assert "mixed_releases" not in await_releases(*[__version__] * 4)
        close_window()
