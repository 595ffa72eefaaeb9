"""Hosts are lost with their disks, again and again, while two topologies keep totals: one in memory, and one on disk.

    PYTHONPATH=tests python -m faults.lost_hosts --minutes 20 [--seed N]

Each host is a supervisor with its own loopback address. A lost one is replaced by a new host, or returns with an empty
disk. Before each loss, all state has a copy again. One JSON document on stdout; exit code 1 if a total is wrong.
"""

import argparse
import contextlib
import json
import random
import shutil
import sys
import tempfile
import threading
import time
from collections import Counter
from pathlib import Path

from kit import leftovers
from kit.chaos import PROJECT, SHORT, Arena, alive, answered, imported, kill_at_once, now, wait
from rainband.errors import RainbandError
from rainband.supervisor import processes

ON_DISK = {"topology.state.memory.mb": 16}
RECOVERY_S = 60.0
PAUSE_S = (1.0, 8.0)


def describe_hosts(count):
    """Return the `extra` settings with which the supervisors of an arena are separate hosts."""
    names = {number: f"supervisor-{number}" for number in range(1, count + 1)}
    return {
        name: {"supervisor.id": name, "supervisor.host": f"127.0.0.{10 + number}"} for number, name in names.items()
    }


def crash_host(arena, name):
    """End its supervisor and its workers at once."""
    kill_at_once([arena.pid(name), *list_workers(arena, name)])
    arena.kill(name)
    while workers := list_workers(arena, name):  # one may have been started just now
        kill_at_once(workers)
        wait(lambda: not any(map(alive, workers)))


def lose_host(arena, name):
    crash_host(arena, name)
    shutil.rmtree(arena.state(name))


def list_workers(arena, name):
    return [worker.identity.pid for worker in processes.found_workers(arena.topologies(name))]


def list_copies(arena):
    return sorted(str(path) for path in arena.directory.glob("supervisor-*/copies/*/*"))


class CoinsCase:
    """The topology of project/coins.py. `options` are those of its function."""

    def __init__(self, arena, name, config=None, rate=200.0, workers=2, **options):
        self.arena = arena
        self.name = name
        self.folder = arena.directory / f"case-{name}"
        self.folder.mkdir()
        (self.folder / "results").touch()
        (self.folder / "acked").touch()
        self.rate = rate
        self.config = {"topology.workers": workers, **(config or {})}
        self.options = options
        self.rows = set()  # a batch that is written again has the same rows
        self.read_bytes = 0
        self.running = self.submit()

    def submit(self, **how):
        with imported(PROJECT, "coins") as module:
            topology = module.topology(self.name, str(self.folder), self.rate, self.config, **self.options)
            return self.arena.client.submit(topology, project=PROJECT, **how)

    def count_results(self):
        with open(self.folder / "results", "rb") as file:
            file.seek(self.read_bytes)
            lines = [line for line in file if line.endswith(b"\n")]
        self.read_bytes += sum(map(len, lines))
        self.rows.update(tuple(row) for line in lines for row in json.loads(line))
        return len(self.rows)

    def statistics(self):
        return answered(self.running.statistics)

    def hosts(self):
        return sorted({slot.supervisor for slot in answered(self.running.summary).assignment.slots()})

    def explain(self):
        return f"{self.statistics().health}\n{self.arena.log('nimbus')[-2000:]}\n{self.arena.worker_logs()[-2000:]}"

    def wait_flowing(self):
        """Wait for more results than a checkpoint can have had in store."""
        goal = self.count_results() + 1.5 * self.rate
        wait(lambda: self.count_results() > goal, RECOVERY_S, self.explain)

    def wait_copied(self):
        wait(lambda: self.statistics().checkpoints.copies == 2, RECOVERY_S, self.explain)

    def check_exact(self):
        """End the source, and check that each row has counted once. Returns their number."""
        end = self.count_results() + int(2 * self.rate)
        (self.folder / "end.new").write_text(str(end))
        (self.folder / "end.new").rename(self.folder / "end")
        wait(lambda: self.count_results() >= end, RECOVERY_S, self.explain)
        totals = Counter()
        for expected_id, (row_id, key, coin, total) in enumerate(sorted(self.rows)):
            totals[key] += coin
            assert (row_id, total) == (expected_id, totals[key])
        return len(self.rows)


class Soak:
    """One run on three hosts, of which one at a time is lost."""

    def __init__(self, arena, rate, seed):
        self.arena = arena
        self.draw = random.Random(seed)
        self.cases = [CoinsCase(arena, "memory", rate=rate), CoinsCase(arena, "disk", ON_DISK, rate, is_queue=True)]
        self.faults = Counter()
        self.pauses_s = []
        self.new_hosts = 0

    def run(self, seconds):
        began = now()
        while now() < began + seconds:
            self.settle()
            time.sleep(self.draw.uniform(*PAUSE_S))
            self.settle()
            fault = self.draw.choice([self.replace_host, self.wipe_host, self.reboot_host, self.lose_host_in_deploy])
            name = self.draw.choice(self.arena.names[1:])
            sys.stderr.write(f"{now() - began:7.1f} s  {fault.__name__} {name}\n")
            self.faults[fault.__name__] += 1
            struck_at = now()
            fault(name)
            for case in self.cases:
                case.wait_flowing()
            self.pauses_s.append(now() - struck_at)
        rows = {case.name: case.check_exact() for case in self.cases}
        for case in self.cases:
            case.running.kill(wait_s=0)
        leftovers.wait_none(lambda: list_copies(self.arena), RECOVERY_S, "copies")
        return {"faults": self.faults, "exact_rows": rows, "longest_recovery_s": round(max(self.pauses_s), 1)}

    def settle(self):
        """Wait until the last loss is over. A host that has lost its copies counts until they are sent again."""
        self.arena.wait_supervisors(3, RECOVERY_S)
        for case in self.cases:
            wait(lambda case=case: case.statistics().status == "ACTIVE", RECOVERY_S, case.explain)
            case.wait_flowing()
            case.wait_copied()

    def replace_host(self, name):
        lose_host(self.arena, name)
        self.new_hosts += 1
        self.arena.extra[name]["supervisor.id"] = f"new-{self.new_hosts}"
        self.arena.start(name)

    def wipe_host(self, name):
        lose_host(self.arena, name)
        self.arena.start(name)

    def reboot_host(self, name):
        crash_host(self.arena, name)
        time.sleep(self.draw.uniform(0.0, 10.0))
        self.arena.start(name)

    def lose_host_in_deploy(self, name):
        with deploying(self.draw.choice(self.cases)):
            time.sleep(self.draw.uniform(0.0, 3.0))
            self.replace_host(name)


@contextlib.contextmanager
def deploying(case):
    """Deploy the same code on a thread. The loss of a host may end that deploy, and then the old version goes on."""

    def deploy():
        with contextlib.suppress(RainbandError):
            case.submit(replace=True)

    thread = threading.Thread(target=deploy)
    thread.start()
    try:
        yield
    finally:
        thread.join()


def main():
    flags = argparse.ArgumentParser(prog="python -m faults.lost_hosts")
    flags.add_argument("--minutes", type=float, default=20.0)
    flags.add_argument("--rate", type=float, default=200.0)
    flags.add_argument("--seed", type=int, default=random.SystemRandom().randrange(10**6))
    given = flags.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="rainband-lost-hosts-"))
    sys.stderr.write(f"seed {given.seed}; after a failure, see {directory}\n")
    with Arena(directory, supervisors=3, slots=3, settings=SHORT, extra=describe_hosts(3)) as arena:
        found = Soak(arena, given.rate, given.seed).run(60 * given.minutes)
    shutil.rmtree(directory)
    print(json.dumps({"seed": given.seed, "minutes": given.minutes, **found}))


if __name__ == "__main__":
    main()
