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


class Windows:
    """The input and the output of JOB, in `folder`."""

    def __init__(self, folder):
        self.folder = folder
        self.code = folder / "code"
        self.code.mkdir()
        (self.code / "job.py").write_text(JOB)
        self.expected = []
        self.append_rows(1)

    def submit(self, arena, prefix, *options):
        command = [*prefix, sys.executable, "-m", "rainband", "submit", "job.py", "--nimbus", arena.address]
        subprocess.run([*command, *options, "--", self.folder], cwd=self.code, check=True)

    def append_rows(self, at):
        with open(self.folder / "rows.jsonl", "a") as file:
            file.writelines(f'{{"item": {n % KEYS}, "at": {at}}}\n' for n in range(3 * KEYS))

    def read_counts(self):
        with suppress(sqlite3.OperationalError), closing(sqlite3.connect(self.folder / "out.db")) as database:
            return database.execute("SELECT key, value FROM counts ORDER BY start, key").fetchall()

    def close_one(self):
        self.expected.extend((key, 3) for key in range(KEYS))
        self.append_rows(10 * len(self.expected) // KEYS + 1)
        wait(lambda: self.read_counts() == self.expected, 60, lambda: str(self.read_counts()))


def test_windows_stay_exact_on_four_workers_of_two_releases(tmp_path, previous_release):
    windows = Windows(tmp_path)

    def await_releases(*releases):
        def have_started(now):
            return now.workers_running == 4 and sorted(worker.release for worker in now.workers) == sorted(releases)

        return [finding.kind for finding in running.wait_until(have_started, 120).health.findings]

    with Arena(tmp_path / "cluster", settings=QUICK, prefix={"supervisor-1": previous_release.prefix}) as arena:
        windows.submit(arena, previous_release.prefix)
        running = arena.client.topology("job")
        windows.close_one()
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
            windows.close_one()

        windows.submit(arena, [], "--name", "job", "--replace")
        assert "mixed_releases" not in await_releases(*[__version__] * 4)
        windows.close_one()
