"""Watches the topology of counting.py, through the commands in Nimbus's container and the supervisors' output."""

import json
import re

from containers import counting
from containers.engine import until


class Job:
    def __init__(self, engine, nimbus, supervisors):
        self.engine, self.nimbus, self.supervisors = engine, nimbus, supervisors

    def execute(self, *command):
        return self.engine.attempt("podman", "exec", self.nimbus, *command)

    def states(self):
        """By digit. Empty while the workers do not answer."""
        done = self.execute("rainband", "state", "counting", "count", "--all", "--json")
        rows = map(json.loads, done.stdout.splitlines() if done.returncode == 0 else ())
        return {row["key"][0]: row["state"] for row in rows}

    def rows(self):
        return sum(state["times"] for state in self.states().values())

    def wait_for_a_checkpoint(self):
        """Rows are pending until a checkpoint has them, so one has been taken once enough further rows are counted."""
        before = until(self.rows)
        until(lambda: self.rows() > before + 2 * counting.PENDING)

    def output(self):
        return "".join(map(self.engine.logs, self.supervisors))

    def check_the_end(self):
        """The supervisors' containers must be newer than the first checkpoint."""
        rows = int(until(lambda: re.search(r"ended after (\d+) rows", self.output()))[1])
        until(lambda: self.rows() >= rows)
        assert self.states() == {
            digit: {"times": rows // 10, "sum": sum(range(digit, rows, 10))} for digit in range(10)
        }
        assert "began with the first row" not in self.output()
        print(f"{rows} rows were counted exactly")
