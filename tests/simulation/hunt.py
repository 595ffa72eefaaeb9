"""A checker must be checked: each planted bug is hunted seed by seed."""

from __future__ import annotations

import time
from dataclasses import dataclass, replace
from multiprocessing import Pool

from simulation.faults import draw_faults
from simulation.options import draw
from simulation.planted_state import BUGS
from simulation.shrink import law_of
from simulation.twice import steady
from simulation.world import Outcome, run

SEEDS_PER_BUG = 200


@dataclass(frozen=True)
class Hunt:
    """How one went: the first seed that finds the bug, 0 for none, by which violation; the CPU seconds it took."""

    name: str
    seed: int
    violation: str
    cpu_s: float

    def row(self) -> str:
        """Its line of the log."""
        found = f"{self.seed:5} {law_of(self.violation):4}" if self.seed else "NOT FOUND "
        return f"{self.name:52} {found} {self.cpu_s:7.1f}"


def run_in_swarm(name: str, seed: int) -> Outcome:
    """A seed with the options of a planted bug's swarm."""
    options = replace(draw(seed), **{"stateful": False, **BUGS[name].swarm})
    return steady(run(options, draw_faults(options)))


def hunt(job: tuple[str, int]) -> Hunt:
    """From the seed `job` names on, for the bug it names, which is planted in this process."""
    name, first = job
    begin = time.process_time()
    BUGS[name].plant()
    for seed in range(first, SEEDS_PER_BUG + 1):
        outcome = run_in_swarm(name, seed)
        if outcome.violation:
            return Hunt(name, seed, outcome.violation, time.process_time() - begin)
    return Hunt(name, 0, "", time.process_time() - begin)


def hunt_all(names: list[str], jobs: int) -> list[Hunt]:
    """Each bug in a process of its own.

    A seed that fails without the bug as well proves nothing: the hunt goes on behind it. That is tried in a process
    without bugs, not in this one: it must be at rest when a process is forked from it.
    """
    ended: list[Hunt] = []
    jobs_left = [(name, 1) for name in names]
    with Pool(1) as healthy, Pool(jobs, maxtasksperchild=1) as pool:
        while jobs_left:
            again: list[tuple[str, int]] = []
            for found in pool.imap_unordered(hunt, jobs_left, 1):
                if found.seed and healthy.apply(run_in_swarm, (found.name, found.seed)).violation:
                    print(f"{found.name} seed {found.seed} fails without it too", flush=True)
                    again.append((found.name, found.seed + 1))
                    continue
                ended.append(found)
                print(f"{found.row()}  {found.violation.partition(chr(10))[0][:110]}", flush=True)
            jobs_left = again
    return ended


def check_the_checker(names: list[str], jobs: int) -> int:
    """Hunt them all, and return how many were not found."""
    found = [one.seed for one in hunt_all(names, jobs) if one.seed]
    print(f"{len(found)} of {len(names)} planted bugs found, each within {max(found, default=0)} seeds")
    return len(names) - len(found)
