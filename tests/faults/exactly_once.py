"""Is exactly once true? The words of the standard library are counted while processes are killed at random.

    PYTHONPATH=tests python -m faults.exactly_once --runs 50 [--seed N]

A cluster of two supervisors counts with state and writes to SQLite. Every few seconds a worker, a supervisor or Nimbus
gets a kill -9. At the end the table must be equal to the truth, which a plain loop has counted. One line of JSON per
run; exit code 1 when a table differs or the first new result after a kill took too long.

With --paced MINUTES, there is one light run instead: 200 rows a second at most, with fast checkpoints in a shared
folder and five kills. Each row's running total must be in the table exactly once.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path
from random import Random, SystemRandom
from typing import Any

from faults.fast_pace import PacedRun
from faults.sums import newest_batch

from kit.chaos import Arena, kill_at_once, now, wait
from rainband.build import describe
from rainband.cli.demo import truth
from rainband.cli.demo.topology import DATABASE, library_files, word_count
from rainband.client.client import Running
from rainband.errors import RainbandError
from rainband.supervisor.embedded import run_script

SUPERVISORS, SLOTS = 2, 3
HANGS_S = 120.0
SLOW_S = 3.0
ASK_S = 0.2
PACED_KEYS = 6000
PACED_VICTIMS = ("worker", "worker", "all workers", "supervisor", "nimbus")


def main() -> int:
    flags = argparse.ArgumentParser(prog="python -m faults.exactly_once")
    flags.add_argument("--runs", type=int, default=50)
    flags.add_argument("--seed", type=int, default=SystemRandom().randrange(10**6))
    flags.add_argument("--every", type=float, default=3.0, metavar="SECONDS", help="a kill so often")
    flags.add_argument("--files", type=int, help="only the first N files")
    flags.add_argument("--keep", action="store_true", help="keep tables and logs, as is done when something is wrong")
    flags.add_argument("--paced", type=float, metavar="MINUTES", help="one rate-limited run with shared state")
    given = flags.parse_args()
    sys.stderr.write(f"{describe()}; seed {given.seed}\n")
    directory = Path(tempfile.mkdtemp(prefix="rainband-exactly-once-"))
    good = False
    try:
        with Arena(directory / "arena", supervisors=SUPERVISORS, slots=SLOTS) as arena:
            found = []
            if given.paced:
                print(json.dumps(run_paced(arena, directory, Random(given.seed), 60 * given.paced)), flush=True)
            for number in range(0 if given.paced else given.runs):
                run = CountingRun(arena, directory / f"run-{number}", library_files()[: given.files])
                found.append(run.judged(Random(given.seed + number), given.every))
                print(json.dumps({"seed": given.seed + number, **found[-1]}), flush=True)
        good = all(run["equal"] and not run["slow"] for run in found)
    finally:
        if given.keep or not good:
            sys.stderr.write(f"kept {directory}\n")
        else:
            shutil.rmtree(directory, ignore_errors=True)
    return 0 if good else 1


def run_paced(arena: Arena, directory: Path, dice: Random, seconds: float) -> dict[str, Any]:
    """Raises AssertionError if a total is wrong, or if the fast pace does not return after a kill."""
    run = PacedRun(arena, directory, budget_mb=0, is_shared=True, keys=PACED_KEYS)
    run.wait_until_fast()
    began, victims = now(), dice.sample(PACED_VICTIMS, len(PACED_VICTIMS))
    for number, victim in enumerate(victims, 1):
        time.sleep(max(0.0, began + seconds * number / (len(victims) + 1) - now()))
        workers = sorted(arena.workers().values())
        if "worker" in victim:
            kill_at_once(workers if victim == "all workers" else [dice.choice(workers)])
        else:
            name = victim if victim == "nimbus" else dice.choice(arena.names[1:])
            arena.kill(name)
            arena.start(name)
            arena.wait_supervisors(SUPERVISORS, HANGS_S)
        run.run_checkpoints(5)
        run.wait_until_fast()
    time.sleep(max(0.0, began + seconds - now()))
    files = [path.name for path in directory.glob("shared/*/*")]
    return {
        "seconds": round(now() - began),
        "kills": victims,
        "checkpoints_per_s": round(run.number() / (now() - began), 1),
        "files": len(files),
        "mirror_files": sum(".mirror" in name for name in files),
        "exact_rows": run.check_results(),
    }


class CountingRun:
    """One word count under attack, with its table in `directory`."""

    def __init__(self, arena: Arena, directory: Path, files: list[str]) -> None:
        self.arena = arena
        self.directory = directory
        self.files = files
        self.kills: list[str] = []
        self.waits: list[float] = []
        self.ask_at = 0.0
        self.is_drained = False
        directory.mkdir()
        self.running: Running = arena.client.submit(word_count(str(directory), files, workers=3))

    def judged(self, dice: Random, every_s: float, kills: float = float("inf")) -> dict[str, Any]:
        """Kill until everything is counted, `kills` times at most; then compare."""
        began = now()
        wait(lambda: self.batches() or self.drained(), HANGS_S, self.explain)
        while not self.drained() and len(self.kills) < kills:
            before, at = self.batches(), now()
            self.kill(dice)
            wait(lambda before=before: self.batches() > before or self.drained(), HANGS_S, self.explain)  # type: ignore[misc]
            self.waits.append(now() - at)
            rest = at + every_s * dice.uniform(0.5, 1.5)
            wait(lambda rest=rest: now() >= rest or self.drained(), HANGS_S)  # type: ignore[misc]
        wait(self.drained, HANGS_S, self.explain)
        found = json.loads(run_script(Path(str(truth.__file__)), str(self.directory), *self.files))
        self.running.kill(wait_s=0, drop_state=True)
        return {
            "equal": found["equal"],
            "lost": found["lost"],
            "surplus": found["surplus"],
            "seconds": round(now() - began, 1),
            "kills": self.kills,
            "first_result_s": [round(seconds, 2) for seconds in self.waits],
            "slow": sum(seconds > SLOW_S for seconds in self.waits),
        }

    def kill(self, dice: Random) -> None:
        """kill -9 any process of the cluster; daemons are started again, as an init system would."""
        victim = dice.randrange(len(self.arena.names) + 3)
        if victim < len(self.arena.names):
            self.kills.append(self.arena.names[victim])
            self.arena.kill(self.kills[-1])
            self.arena.start(self.kills[-1])
        elif workers := sorted(self.arena.workers().values()):
            self.kill_worker(dice.choice(workers))

    def kill_worker(self, pid: int) -> None:
        self.kills.append("worker")
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)

    def batches(self) -> int:
        """The number of the newest batch that the sink has written; 0 before the first."""
        return newest_batch(self.directory / DATABASE)

    def drained(self) -> bool:
        """Whether Nimbus says that everything is done; it may be away."""
        if now() >= self.ask_at:
            self.ask_at = now() + ASK_S
            with contextlib.suppress(RainbandError):
                self.is_drained = self.running.statistics().drained
        return self.is_drained

    def explain(self) -> str:
        """What to read when nothing comes any more."""
        with contextlib.suppress(RainbandError):
            return f"{self.kills}\n{self.running.statistics()}\n{self.arena.log('nimbus')[-3000:]}"
        return f"{self.kills}\n{self.arena.log('nimbus')[-3000:]}"


if __name__ == "__main__":
    sys.exit(main())
