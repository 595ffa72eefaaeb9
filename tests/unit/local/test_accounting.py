"""Every row is a result, a late row or a dead letter, exactly once, in random jobs that are killed and replaced."""

import os
from datetime import date
from decimal import Decimal
from random import Random

import pytest

from kit import careless
from kit.careless import Delaying, Feed, Joining, Rows, Store
from rainband import LocalCluster, StatefulBolt, TopologyBuilder

SEEDS = int(os.environ.get("ACCOUNTING_SEEDS", "7"))
ROWS = 60
KINDS = (
    careless.Plain, careless.Blocking, careless.Async, careless.Batched, careless.BlockingBatched, careless.Sorting,
    careless.BlockingSorting, careless.Counting, careless.Ordered, Delaying, careless.Windows, careless.SessionWindows,
    Joining,
)  # fmt: skip
KEYS = ("", "ann", "é\ud83d", None, 0, -1.5, 2**70, b"\xff", ("a", 1), (("a", 1), (0.0, 5.0)), (), date(2026, 1, 2))
VALUES = (None, float("inf"), Decimal("0.10"), [1, [2]], {"a": {1: b""}}, "=1+1\n", -(2**64))
TOO_LARGE = "x" * 2000


class Job:
    def __init__(self, seed):
        self.random = random = Random(seed)
        kinds = [KINDS[seed % len(KINDS)], KINDS[(seed + 7) % len(KINDS)], random.choice(KINDS)]
        random.shuffle(kinds)
        self.stages = [(kind, random.sample(range(ROWS), 3)) for kind in (*kinds, Store)]
        self.rows = [[n, random.choice(KEYS), random.choice(VALUES), n - random.random()] for n in range(ROWS)]
        for row in random.sample(self.rows, 4):
            row[3] -= 25
        for row in random.sample(self.rows, 3):
            row[2] = TOO_LARGE
        random.choice(self.rows)[1] = float("nan")  # no grouping takes it
        self.partners = [[n if random.random() < 0.6 else -1, n] for n in range(ROWS)]

    def topology(self, corrected=False):
        """Each version has other numbers of tasks and workers."""
        random = self.random
        config = {"topology.workers": random.randint(1, 3), "topology.max.value.bytes": 9999 if corrected else 1024}
        builder = TopologyBuilder("job", config=config)
        builder.set_spout("rows", Rows(self.rows))
        if any(kind is Joining for kind, _ in self.stages):
            builder.set_spout("partners", Rows(self.partners, ("partner", "at")))
        above = "rows"
        for number, (kind, bad) in enumerate(self.stages):
            bolt, name = kind(() if corrected else bad), f"{kind.__name__}-{number}"
            if kind is Joining:
                bolt.left = above
            declared = builder.set_bolt(name, bolt, parallelism=random.randint(1, 3))
            if kind is Joining:
                declared.fields_grouping("partners", ["partner"])
            if isinstance(bolt, StatefulBolt):
                declared.fields_grouping(above, ["id" if kind in (Joining, Delaying) else "key"])
            else:
                declared.shuffle_grouping(above)
            above = name
        return builder.create_topology()


def ids_in(letters):
    for letter in letters:
        state = letter.state or {}
        rows = [state["unmatched"]] if "unmatched" in state else state.get("tuples", [letter.values])
        yield from [row["id"] for row in rows if "partner" not in row]


def check_accounts(running, replayed):
    now = running.wait_drained(120)
    dead, late = running.dead_letters().letters, running.dead_letters(late=True).letters
    assert sorted([*Feed.results(), *ids_in(dead), *ids_in(late)]) == list(range(ROWS))
    assert (now.dead_letters, now.late, now.evicted, now.lost) == (len(dead) + replayed, len(late), 0, 0)
    return dead


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(SEEDS))
def test_input_equals_results_plus_late_rows_plus_dead_letters(seed):
    job, replayed = Job(seed), 0
    Feed.reset(0)
    with LocalCluster(virtual_clock=True, seed=seed) as cluster:
        running = cluster.submit(job.topology())
        while Feed.available < ROWS:
            Feed.available += job.random.randint(5, 15)
            cluster.advance(job.random.choice([0.005, 0.02, 0.3, 1.1]))
            event = job.random.choice(["kill", "kill", "replace", "replay", "nothing"])
            if event == "kill":
                cluster.kill_worker()
            elif event == "replace":
                running = cluster.submit(job.topology(), replace=True)
            elif event == "replay":
                replayed += running.replay_dead_letters().replayed
            running.wait_running(120)
        assert check_accounts(running, replayed)

        running = cluster.submit(job.topology(corrected=True), replace=True)
        running.wait_running(120)
        done = running.replay_dead_letters(out_of_order=True)
        replayed += done.replayed
        cluster.kill_worker()
        running.wait_running(120)
        left = [letter for letter in check_accounts(running, replayed) if "nan" not in letter.error.lower()]
        assert len(left) == done.late
        assert not any(letter.component.startswith("Ordered") for letter in left)
