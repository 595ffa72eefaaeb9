"""Takes a job through operations while its sources grow, and compares its outcome with that of an undisturbed run."""

import json
import tempfile
from collections import Counter, defaultdict
from contextlib import closing
from functools import cache
from pathlib import Path
from random import Random

from kit.operations.actions import OPERATIONS
from kit.operations.catalog import JOBS
from kit.operations.sites import VirtualSite
from kit.operations.systems import OTHER_KEY, PORTIONS, Systems
from kit.paces.world import NOON

CONFIG = {
    "topology.dead.letters.max.bytes": 1500,  # so that most letters overflow
    "topology.spout.wait.ms": 200,  # fewer polls, for speed
    "topology.tick.tuple.freq.secs": 1,
}
QUIET_S = 4  # longer than any retry or timer in real time
LAST_ROW_AT = 12  # in seconds: when the source that reads by the clock has ended


class Run:
    """One job on one site. Its outcome has the results, letters, late rows and answers, each by what has made them."""

    def __init__(self, job, site, folder, seed):
        self.job = job
        self.site = site
        self.dice = Random(seed)
        self.systems = Systems(folder, job.has_late_rows, is_sorted="silence" in job.operations)
        self.topology = job.build_topology(folder)
        self.tasks = job.first_tasks
        self.answers = defaultdict(Counter)
        self.began = site.now()
        self.submit()

    def submit(self, **options):
        config = CONFIG | {"topology.parallelism": self.tasks, "topology.workers": self.tasks}
        self.running = self.site.submit(self.topology, config=config, **options)

    def go_through(self, operations):
        """Apply one operation in each round, at a random moment after new rows. None stands for no operation."""
        self.settle()
        # Rows that are retried hold the watermark back, and no row is late until it has moved.
        assert self.wait_for(lambda: self.read_results()[self.job.sorted_feature]), self.describe_errors()
        self.site.pause(QUIET_S)  # the histories finish, and all watermarks are saved
        for index, name in enumerate(operations):
            self.call_functions(index)
            self.systems.grow()
            self.site.pause(self.dice.choice([0, 0.1, 0.21, 0.3, 0.7, 1.1]))
            if name is not None:
                OPERATIONS[name](self)
            while self.systems.published < 1 + (PORTIONS - 1) * (index + 1) // len(operations):
                self.systems.grow()
            self.settle()
        self.call_functions(len(operations))
        self.site.pause(max(QUIET_S, self.began + LAST_ROW_AT - self.site.now()))

    def wait_for(self, is_reached, every_s=0.5):
        until = self.site.now() + self.site.patience_s
        while not (is_done := is_reached()) and self.site.now() < until:
            self.site.pause(every_s)
        return is_done

    def settle(self):
        """Wait until the job has written all rows so far, and so has checkpointed them."""
        expected = set(map(str, self.systems.numbers))
        has_read = self.wait_for(lambda: expected <= set(self.read_results()["echo"]))
        assert has_read, f"the job is stuck at portion {self.systems.published}: {self.describe_errors()}"

    def read_results(self):
        return self.job.read_results(self.systems.folder)

    def describe_errors(self):
        errors = [f"{error.component}: {error.error}" for error in self.running.errors()]
        return [self.running.failure(), *[error for error in errors if " is bad" not in error][-5:]]

    def call_functions(self, index):
        """Call each served function with a new id, and with the id of the round before."""
        for function in self.job.served:
            for number in max(0, index - 1), index:
                answer = self.site.call(function, {"k": f"k{number % 2}", "id": number, "n": 1, "t": NOON})
                self.answers[f"answers of {function}"][f"round {index}, id {number}: {answer}"] += 1

    def read_outcome(self):
        outcome = defaultdict(Counter, self.answers)
        for name, texts in self.read_results().items():
            outcome[f"results of {name}"].update(texts)
        for kind, is_late in ("dead letters", False), ("late rows", True):
            for letter in self.running.dead_letters(late=is_late).letters:
                text = json.dumps(letter.values, sort_keys=True)
                if letter.component != "ledger" or OTHER_KEY not in text:
                    outcome[f"{kind} of {letter.component}"][text] += 1
        return outcome


@cache
def run_undisturbed(name, rounds):
    with tempfile.TemporaryDirectory() as folder, closing(VirtualSite(seed=0)) as site:
        run = Run(JOBS[name], site, Path(folder), seed=0)
        run.go_through([None] * rounds)
        outcome = dict(run.read_outcome())
        assert all(outcome.values()), f"no {[what for what in outcome if not outcome[what]]}: {run.describe_errors()}"
        assert run.running.dead_letters(limit=0).evicted, "no dead letter has overflowed"
        return outcome


def describe_differences(expected, actual):
    differences = []
    for what in sorted(expected.keys() | actual.keys()):
        wanted, found = expected.get(what, Counter()), actual.get(what, Counter())
        if wanted != found:
            missing, added = wanted - found, found - wanted
            counts = f"of {wanted.total()}, {missing.total()} missing and {added.total()} added"
            differences.append(f"{what}: {counts}, such as {list(missing)[:2]} and {list(added)[:2]}")
    return differences


def find_differences(name, operations, site, folder, seed):
    """Return how the outcome of a job differs after three to nine operations."""
    expected = run_undisturbed(name, len(operations))
    run = Run(JOBS[name], site, folder, seed)
    run.go_through(operations)
    if run.wait_for(lambda: run.read_outcome() == expected, every_s=10):
        return []
    return describe_differences(expected, run.read_outcome())


def draw_operations(name, seed):
    """Return all operations of a job, in a random order."""
    operations = JOBS[name].operations
    return Random(f"{name}{seed}").sample(operations, len(operations))
