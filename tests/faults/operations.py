"""Takes the jobs of `kit.operations` through all routine operations on real processes, on three hosts.

    PYTHONPATH=tests python -m faults.operations [--minutes 60] [--seed N] [--job NAME ...] [--operation NAME ...]

Each outcome must equal that of an undisturbed run in virtual time. One JSON document on stdout; exit code 1 if any
result, dead letter or late row differs.
"""

import argparse
import itertools
import json
import random
import shutil
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

from faults.lost_hosts import describe_hosts, lose_host

from kit.chaos import SHORT, Arena, kill_at_once, now, wait
from kit.operations.actions import OPERATIONS
from kit.operations.catalog import JOBS
from kit.operations.runs import draw_operations, find_differences
from kit.operations.sites import HOSTS
from rainband.drpc import LocalDRPC
from rainband.topology.plan import Plan


class RealSite:
    """The cluster of a run. Each host is a supervisor with its own loopback address and state directory."""

    patience_s = 180

    def __init__(self, directory):
        self.directory = directory
        self.project = directory / "project"  # it is empty, because all code is in the package `kit`
        self.project.mkdir()
        self.numbers = itertools.count(1)
        self.drpc = LocalDRPC()
        self.arena = self.start_cluster()

    def start_cluster(self):
        directory = self.directory / f"cluster-{next(self.numbers)}"
        return Arena(directory, supervisors=HOSTS, slots=2, settings=SHORT, extra=describe_hosts(HOSTS)).__enter__()

    def close(self):
        self.arena.close()
        self.drpc.close()

    now = staticmethod(now)
    pause = staticmethod(time.sleep)

    def submit(self, topology, config, **options):
        config = config | {"topology.drpc.servers": [self.drpc.address], "topology.packages": ["kit"]}
        return self.arena.client.submit(topology, config=config, project=self.project, **options)

    def call(self, function, request):
        return json.loads(self.drpc.execute(function, json.dumps(request), self.patience_s))

    def kill_worker(self, slot):
        kill_at_once([wait(lambda: self.arena.workers().get(slot.port), self.patience_s)])

    def drain(self, host):
        self.arena.client.drain(host)
        self.arena.client.undrain(host)

    def lose_host(self, host, running):
        """Delete it with its disk once all state has a copy, and start another one."""
        running.wait_until(lambda statistics: statistics.checkpoints.copies == 2, self.patience_s)
        name = next(name for name, settings in self.arena.extra.items() if settings["supervisor.id"] == host)
        lose_host(self.arena, name)
        self.arena.extra[name]["supervisor.id"] = f"new-{next(self.numbers)}"
        self.arena.start(name)
        if Plan.decode(running.summary().plan).find_local_use(shares_loopback=True):
            self.arena.client.drain(host)  # a job with local files leaves its host only when it is told to

    def replace_cluster(self):
        self.arena.close()
        self.arena = self.start_cluster()


def check_job(name, operations, seed):
    """Return the differences. The files of a run stay if it has any, or fails."""
    directory = Path(tempfile.mkdtemp(prefix="rainband-operations-"))
    sys.stderr.write(f"{name}, seed {seed}, in {directory}: {', '.join(operations)}\n")
    with closing(RealSite(directory)) as site:
        differences = find_differences(name, operations, site, directory / "systems", seed)
    if not differences:
        shutil.rmtree(directory)
    return differences


def main():
    flags = argparse.ArgumentParser(prog="python -m faults.operations")
    flags.add_argument("--minutes", type=float, default=60.0, help="no job starts later, except the first")
    flags.add_argument("--seed", type=int, default=random.SystemRandom().randrange(10**6))
    flags.add_argument("--job", nargs="+", choices=JOBS, default=list(JOBS))
    flags.add_argument("--operation", nargs="+", choices=OPERATIONS, help="three to nine, in place of all")
    given = flags.parse_args()
    until = now() + 60 * given.minutes
    names = random.Random(given.seed).sample(given.job, len(given.job))
    runs = []
    for seed, name in enumerate(itertools.cycle(names), given.seed):
        differences = check_job(name, given.operation or draw_operations(name, seed), seed)
        runs.append({"job": name, "seed": seed, "differences": differences})
        if differences or now() > until:
            break
    print(json.dumps({"seed": given.seed, "runs": runs}))
    sys.exit(bool(differences))


if __name__ == "__main__":
    main()
