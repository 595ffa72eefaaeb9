"""A random series of deploys, rollbacks, rescalings, drains and replays, with kills and damage in the middle of them.

    PYTHONPATH=tests:examples python -m faults.series --runs 10 [--steps 12] [--seed N] [--damage 0.5] [--spares always]

Each step is a real command. While it runs, a worker, a supervisor, Nimbus or the command itself may get a kill -9, and
one file with state may have a bit flipped, be cut or be deleted. At the end the table must have each number once, with
the count and the total that a plain loop finds. Even seeds keep their state on disk. One line of JSON per run; exit
code 1 if a table differs.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from random import Random, SystemRandom

from faults.damage import Damage
from faults.project import ledger
from faults.sums import newest_batch

from kit.chaos import PROJECT, QUICK, Arena, answered, wait
from rainband.errors import RainbandError
from rainband.messaging.rpc.calls import RpcClient
from rainband.records.deploys import GetVersions
from rainband.records.placement import TopologyStatus
from rainband.supervisor.processes import python_command
from rainband.topology.plan import Plan

STEPS = ("deploy", "deploy", "rollback", "rollback_with_state", "rescale", "rebalance", "drain", "replay")
VICTIMS = ("", "worker", "worker", "supervisor-1", "supervisor-2", "nimbus", "client")
SUMMERS = ("sum", "add")
NAME = "ledger"
HANGS_S = 180.0


class Series:
    """One topology on a cluster of its own. `told` has each step, its victim, its damage and its exit code."""

    def __init__(self, arena, rpc, seed, damaged_share, spares):
        self.arena, self.rpc, self.dice = arena, rpc, Random(seed)
        self.damaged_share = damaged_share
        self.settings = ["-c", f"topology.spare.workers={spares}"] if spares else []
        self.budget_mb = 1 - seed % 2
        self.database = arena.directory / "steps.db"
        self.told = []
        self.interrupted_preloads = set()  # the warnings from the steps in which Nimbus was killed
        self.may_repeat = False
        self.took_s = 3.0  # the last command that nothing has disturbed
        assert self.command(["submit", str(PROJECT / "ledger.py"), *self.version("sum", "strict")]) == 0, self.explain()
        self.running = arena.client.topology(NAME)

    def play(self, steps):
        self.wait_flowing()
        for step in steps:
            self.take(step)
        (self.arena.directory / "end").touch()
        assert self.command(self.deploy(options="")) == 0, self.explain()
        assert self.command(self.replay()) == 0, self.explain()
        self.running.wait_drained(HANGS_S)
        return self.verdict()

    def take(self, step):
        victim, words = self.dice.choice(VICTIMS), getattr(self, step)()
        earlier_warnings = self.read_preload_warnings()
        # The savepoint of an earlier version exists once, so nothing could replace a file of it.
        damage = Damage(self.arena, self.dice, spares_nimbus="--with-state" in words)
        with damage.within(self.took_s) if self.dice.random() < self.damaged_share else contextlib.nullcontext():
            code = self.command(words, victim)
            self.told.append(f"{step}/{victim or '-'}/{damage.wait() or '-'}/{code}")
            assert victim or code == 0, self.explain()
            self.wait_flowing()
        # A restart that finds a damaged file returns to an earlier checkpoint.
        self.may_repeat |= bool(damage.told) and victim not in ("", "client", "nimbus")
        self.wait_flowing()
        if victim == "nimbus":  # a preload downloads from it, and is given up without it
            self.interrupted_preloads |= self.read_preload_warnings() - earlier_warnings

    # The steps return their command lines.

    def deploy(self, options=None):
        summer = self.dice.choice(SUMMERS)
        if options is None:
            options = ",".join(option for option in ("ahead", "strict") if self.dice.random() < 0.5)
        file = str(PROJECT / "ledger.py")
        return ["submit", file, "--replace", *self.renaming(summer), *self.version(summer, options)]

    def rollback(self):
        if not (earlier := answered(lambda: self.rpc.call(GetVersions(NAME))).earlier):
            return self.deploy()
        return ["rollback", NAME, *self.renaming(summer_in(Plan.decode(earlier[-1].plan)))]

    def rollback_with_state(self):
        earlier = [one for one in answered(self.running.versions) if one.has_savepoint]
        if not earlier:
            return self.deploy()
        self.may_repeat = True
        return ["rollback", NAME, "--with-state", "--to", str(self.dice.choice(earlier).number)]

    def rescale(self):
        plan = self.plan()
        summer = summer_in(plan)
        return ["rebalance", NAME, "-n", self.workers(), "-e", f"{summer}={plan.components[summer].tasks + 1}"]

    def rebalance(self):
        return ["rebalance", NAME, "-n", self.workers()]

    def drain(self):
        return ["drain", self.dice.choice(answered(self.running.summary).assignment.slots()).supervisor]

    def replay(self):
        return ["dead-letters", NAME, "--replay", "--yes"]

    def version(self, summer, options):
        sizes = [self.dice.randint(1, 4), self.workers(), self.budget_mb]
        return [*self.settings, "--", str(self.arena.directory), summer, *map(str, sizes), options or "-"]

    def workers(self):
        return str(self.dice.randint(1, 3))

    def renaming(self, summer):
        current = summer_in(self.plan())
        return ["--rename-state", f"{current}={summer}"] if current != summer else []

    def plan(self):
        return Plan.decode(answered(self.running.summary).plan)

    # Running and killing

    def command(self, words, victim=""):
        """Returns its exit code."""
        argv = python_command("rainband", words[0], "--nimbus", self.arena.address, *words[1:])
        began = time.monotonic()
        with (self.arena.directory / "client.log").open("a") as log:
            print("$", *words, file=log, flush=True)
            with subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as client:
                try:
                    if victim:
                        with contextlib.suppress(subprocess.TimeoutExpired):
                            client.wait(self.took_s * self.dice.uniform(0.2, 1.0))
                        self.kill(victim, client)
                    code = client.wait(HANGS_S)
                finally:
                    client.kill()
        if not victim:
            self.took_s = time.monotonic() - began
        return code

    def kill(self, victim, client):
        if victim == "client":
            client.kill()
        elif victim != "worker":
            self.arena.kill(victim)
            self.arena.start(victim)
        elif workers := sorted(self.arena.workers().values()):
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.dice.choice(workers), signal.SIGKILL)

    def wait_flowing(self):
        """Until the last step is over, no host is drained, and the sink has written since."""
        wait(self.is_at_rest, HANGS_S, self.explain)
        for supervisor in answered(self.arena.client.cluster).supervisors:
            if supervisor.draining:
                answered(lambda name=supervisor.supervisor: self.arena.client.undrain(name))
        rows = len(self.rows())
        wait(lambda: self.is_at_rest() and len(self.rows()) > max(rows, ledger.KEYS), HANGS_S, self.explain)

    def is_at_rest(self):
        time.sleep(0.1)
        with contextlib.suppress(RainbandError):
            now = self.running.statistics()
            is_whole = now.workers_running == now.workers_wanted and self.arena.alive_supervisors() == 2
            return is_whole and now.status is TopologyStatus.ACTIVE
        return False

    def explain(self):
        return "\n".join([str(self.told), *[self.arena.log(name)[-2500:] for name in ("client", *self.arena.names)]])

    # The truth

    def rows(self):
        if not newest_batch(self.database):
            return []
        with contextlib.closing(sqlite3.connect(self.database, timeout=30)) as database:
            return database.execute("SELECT n, count, total FROM steps").fetchall()

    def read_preload_warnings(self):
        return {line for name in self.arena.names for line in self.arena.logged(name, "could not be preloaded")}

    def verdict(self):
        """A return to earlier state repeats rows, and takes back those after it, which may not come again."""
        summer, keys = summer_in(self.plan()), ledger.KEYS
        end = ledger.ROUND * sum(self.running.state(summer, key)["count"] for key in range(0, keys, ledger.ROUND))
        rows = self.rows()
        times = Counter(n for n, _, _ in rows)
        wrong = [n for n, count, total in rows if (count, total) != (n // keys + 1, sum(range(n % keys, n + 1, keys)))]
        lost = [n for n in range(end) if n not in times]
        surplus = [] if self.may_repeat else [n for n, seen in times.items() if seen > 1 or n >= end]
        found = {"rows": end, "wrong": wrong[:10], "lost": lost[:10], "surplus": surplus[:10], "steps": self.told}
        found["spares_used"] = sum(len(self.arena.logged(name, "from a spare")) for name in self.arena.names)
        found["failed_preloads"] = sorted(self.read_preload_warnings() - self.interrupted_preloads)
        return {"equal": not (wrong or lost or surplus), **found}


def summer_in(plan):
    return next(name for name in SUMMERS if name in plan.components)


def run(directory, seed, steps, damaged_share=0.5, spares=None):
    with (
        Arena(directory, supervisors=2, slots=3, settings=QUICK) as arena,
        contextlib.closing(RpcClient(arena.address, keys=arena.keys)) as rpc,
    ):
        return Series(arena, rpc, seed, damaged_share, spares).play(steps)


def main():
    flags = argparse.ArgumentParser(prog="python -m faults.series")
    flags.add_argument("--runs", type=int, default=10)
    flags.add_argument("--steps", type=int, default=12)
    flags.add_argument("--seed", type=int, default=SystemRandom().randrange(10**6))
    flags.add_argument("--damage", type=float, default=0.5, help="the share of the steps in which a file is damaged")
    flags.add_argument("--spares", choices=("planned", "always"), help="the value of topology.spare.workers")
    given = flags.parse_args()
    for seed in range(given.seed, given.seed + given.runs):
        directory = Path(tempfile.mkdtemp(prefix=f"rainband-series-{seed}-"))
        print(f"seed {seed} in {directory}", file=sys.stderr)
        found = run(directory, seed, Random(f"steps {seed}").choices(STEPS, k=given.steps), given.damage, given.spares)
        print(json.dumps({"seed": seed, **found}), flush=True)
        if not found["equal"]:
            return 1
        shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
