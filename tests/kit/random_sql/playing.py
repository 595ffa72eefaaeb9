"""Runs a `Case` on the virtual clock, in this release alone or from a savepoint of an earlier one."""

import gc
import logging
import pickle
import subprocess
import sys
from collections import Counter
from contextlib import contextmanager, suppress
from importlib import import_module
from pathlib import Path

import pytest

from kit.queries import WRITTEN, Collect, append, cluster_to_kill_in, written
from kit.random_sql.cases import normalize, tables_of
from kit.random_sql.parameters import find_parameters
from kit.random_sql.records import APPENDING, CLOSING_RECORD
from rainband import UsageError
from rainband.sql import Query

LOW_LIMITS = {  # by module of rainband.sql.running
    "keep": {"FEW_ROWS": 1, "SWEEP_AFTER_ROWS": 2},
    "operators.reserves": {"GROUP_ROWS_MIN": 2, "BATCHES_MIN": 1},
    "operators.join_partners": {"ROWS_MIN": 1},
    "operators.sessions": {"NEXT_ROWS": 2},
    "operators.append_only": {"MERGE_PIECES": 3, "COMPACT_ROWS": 2, "INLINE_BYTES": 1500},
    "operators.store": {"SMALL_ROWS": 1, "CANCEL_ROWS": 2, "STEP_ROWS": 16},
}
CATCHING_UP_S = (0, 0.5, 1, 2, 5, 70)  # pauses. The longest is for the timeouts after a kill


class Job:
    """The job of a case, with its files in `folder`. Raises QueryRefused."""

    def __init__(self, case, folder):
        self.case = case
        self.folder = folder
        for table in tables_of(case.view):
            (folder / f"{table}.jsonl").touch()
        self.query = Query(case.script(folder), parameters=find_parameters(case.query))
        self.running = None

    def begin(self, step_count):
        """Play the first steps, stop with a savepoint, and return the batches that were written."""
        with cluster_to_kill_in(self.case.seed) as cluster:
            self._play(cluster, self.case.steps[:step_count], compares=False)
            self.running.kill(savepoint=self.folder / "handover")
        return dict(WRITTEN)

    def finish(self, steps_done=0, batches=()):
        """Play the steps that follow those of `begin`, which returned the `batches`. Raises AssertionError."""
        with cluster_to_kill_in(self.case.seed) as cluster:
            WRITTEN.update(batches)
            savepoint = self.folder / "handover" if steps_done else None
            self._play(cluster, self.case.steps[steps_done:], savepoint, compares=not self.case.view.waits)
            self._append({table: [CLOSING_RECORD] for table in tables_of(self.case.view) if table in APPENDING})
            cluster.advance(1.5)
            self._compare(cluster, self.case.steps[-1])

    def _play(self, cluster, steps, savepoint=None, *, compares):
        for number, step in enumerate(steps):
            self._append(step.records)
            if number == 0:
                self._submit(cluster, step.layout, start_from=savepoint)
                self.running.wait_running(120)
            cluster.advance(step.pause_s)
            if step.trouble == "kill":
                with suppress(UsageError):  # the last one has not been replaced yet
                    cluster.kill_worker()
            elif step.trouble == "deploy":
                self._submit(cluster, step.layout, replace=True)
            elif step.trouble == "savepoint":
                savepoint = self.folder / f"savepoint-{self.case.steps.index(step)}"
                self.running.kill(savepoint=savepoint)
                self._submit(cluster, step.layout, start_from=savepoint)
            elif compares:
                self._compare(cluster, step)

    def _append(self, records_by_table):
        for table, records in records_by_table.items():
            append(self.folder / f"{table}.jsonl", records)

    def _submit(self, cluster, layout, **options):
        config = {"topology.workers": layout.workers}
        if layout.is_on_disk:
            config["topology.state.memory.mb"] = 1
        topology = self.query.topology(show=Collect(), parallelism=layout.tasks)
        self.running = cluster.submit(topology.with_config(config), **options)

    def _compare(self, cluster, step):
        for pause_s in CATCHING_UP_S:
            cluster.advance(pause_s)
            if (result := self._result()) == step.expected:
                return
        letters = [*self.running.dead_letters().letters, *self.running.dead_letters(late=True).letters]
        lines = [
            f"seed {self.case.seed} differs from DuckDB in step {self.case.steps.index(step)}",
            self.case.query,
            f"missing: {(step.expected - result).most_common(4)}",
            f"extra: {(result - step.expected).most_common(4)}",
            f"errors: {[error.error for error in self.running.errors()][:2]}",
            f"dead letters: {letters[:2]}",
        ]
        raise AssertionError("\n".join(lines))

    def _result(self):
        if not self.query.changes:
            return Counter(map(normalize, written()))
        rows = Counter()
        for *row, operation in written():
            rows[normalize(row)] += 1 if operation == "insert" else -1
        return rows


@contextmanager
def limits_of(case, *, must_exist=True):
    with pytest.MonkeyPatch.context() as patch:
        if case.has_low_limits:
            for module_name, limits in LOW_LIMITS.items():
                with suppress(*() if must_exist else (ImportError, AttributeError)):
                    module = import_module(f"rainband.sql.running.{module_name}")
                    for name, value in limits.items():
                        patch.setattr(module, name, value)
        yield


def check(case, folder):
    """Raises AssertionError if a result is not DuckDB's, or QueryRefused."""
    with limits_of(case):
        Job(case, folder).finish()


def check_upgrade(case, folder, earlier_release):
    """As `check`, but the process `earlier_release` plays the first half. Returns False if it cannot run the query."""
    half = len(case.steps) // 2
    pickle.dump((case, folder, half), earlier_release.stdin)
    earlier_release.stdin.flush()
    batches = pickle.load(earlier_release.stdout)
    if batches is None:
        return False
    with limits_of(case):
        Job(case, folder).finish(half, batches)
    return True


def start_earlier_release(prefix):
    """Return a process that begins cases for `check_upgrade`. `prefix` makes a command run with that release."""
    tests = str(Path(__file__).parents[2])
    program = f"import sys; sys.path.append({tests!r}); from kit.random_sql.playing import serve; serve()"
    return subprocess.Popen(
        [*prefix, sys.executable, "-P", "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )


def serve():
    logging.disable(logging.CRITICAL)
    gc.freeze()  # each case collects garbage, and would search all modules
    while sys.stdin.buffer.peek():
        case, folder, step_count = pickle.load(sys.stdin.buffer)
        pickle.dump(_begin_if_possible(case, folder, step_count), sys.stdout.buffer)
        sys.stdout.flush()


def _begin_if_possible(case, folder, step_count):
    try:
        job = Job(case, folder)
        job.query.topology()
    except UsageError, KeyError:  # up to 0.15.0, a view in a parenthesized join raises the latter
        return None
    with limits_of(case, must_exist=False):
        return job.begin(step_count)
