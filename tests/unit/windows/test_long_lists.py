"""Windows, joins and lists, saved as edits or pieces, match a plain model whatever happens to their topology."""

import random
from collections import defaultdict

import pytest

from kit import window_jobs as jobs
from kit.pieces import tiny_pieces
from kit.placed import LONG
from rainband import ListState, LocalCluster, Sessions, Sliding, State, StatefulBolt, Tumbling
from rainband.streams import StreamBuilder

KINDS = {"tumbling": Tumbling(20), "sliding": Sliding(30, 10), "sessions": Sessions(100)}
ON_DISK = {"topology.state.memory.mb": 1}
clusters = []  # the running one, whose virtual clock paces the rows


@pytest.fixture
def cluster():
    jobs.failed_once.clear()
    with LocalCluster(virtual_clock=True, record=True, raise_errors=False, seed=1) as cluster:
        clusters.append(cluster)
        yield cluster
        clusters.pop()


class PacedRows(jobs.Rows):
    """Ten rows a second, so that each list is in many checkpoints."""

    due_at = 0.0

    def next_tuple(self):
        if clusters[-1].now >= self.due_at:
            self.due_at = clusters[-1].now + 0.1
            super().next_tuple()


def edit(items, n):
    items.append({"n": n})
    items[n % len(items)]["seen"] = n
    if n % 5 == 0:
        del items[0]


class History(StatefulBolt):
    items = ListState(ttl_s=1000)
    recent = ListState(maxlen=40)

    def execute(self, tup):
        edit(self.items, tup["n"])
        self.recent.append(tup["n"])
        jobs.fail_once("history", tup["n"])


class PlainHistory(History):
    items = State([])


def numbers_of(result):
    jobs.fail_once("window", int(result.end))
    return {"key": result.key, "numbers": [row["n"] for row in result.value]}


def pair_of(joined):
    return {"key": joined.key, "numbers": [joined.left["n"], joined.right and joined.right["n"]]}


def is_right(row):
    return row["n"] % 30 == 0


def topology(rows, ends=False, config=None, tasks=1, history=History):
    builder = StreamBuilder("lists", config)
    source = builder.source(PacedRows(rows, ends), name="rows")
    keyed = source.key_by("key")
    steps = {
        name: keyed.window(kind, 4).collect(name=name, parallelism=tasks).map(numbers_of)
        for name, kind in KINDS.items()
    }
    rights = source.filter(is_right).key_by("key")
    steps["join"] = keyed.left_join(rights, within_s=(0, 12), lateness_s=4, name="join", parallelism=tasks).map(pair_of)
    for name, step in steps.items():
        step.to(f"{name}-results", jobs.Results(), fields=["key", "numbers"], key=["key"])
    builder.set_bolt("history", history(), parallelism=tasks).fields_grouping("rows", ["key"])
    return builder.create_topology()


def rows_for(seed, count):
    dice = random.Random(seed)
    return [(dice.choice(jobs.KEYS), n / 8 - dice.choice([0, 3]) * dice.random(), n) for n in range(count)]


def expected_results(rows):
    results = defaultdict(list)
    in_order = sorted(rows, key=lambda row: row[1])
    for name in ("tumbling", "sliding"):
        windows = jobs.windows_of(KINDS[name], in_order)
        results[name] = [(key, [row[2] for row in members]) for key, _, _, members in windows]
    results["sessions"] = [(key, [row[2] for row in in_order if row[0] == key]) for key in set(jobs.KEYS)]
    for key, at, n in rows:
        matches = [right[2] for right in rows if right[0] == key and right[2] % 30 == 0 and 0 <= right[1] - at <= 12]
        results["join"] += [(key, [n, match]) for match in matches or [None]]
    return results


def check_history(running, rows):
    for key in set(jobs.KEYS):
        numbers, items = [row[2] for row in rows if row[0] == key], []
        for n in numbers:
            edit(items, n)
        assert running.state("history", key) == {"items": items, "recent": numbers[-40:]}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12) if LONG else [1])
@tiny_pieces(rows_share=0.1)
def test_long_lists_match_a_model_through_failures_kills_and_deploys(cluster, seed):
    dice, rows = random.Random(seed), rows_for(seed, 260)
    for number, count in enumerate([120, 160, 220]):
        config = {"topology.workers": dice.randint(1, 2), **(ON_DISK if (number + seed) % 3 == 2 else {})}
        running = cluster.submit(topology(rows[:count], config=config, tasks=dice.randint(1, 3)), replace=number > 0)
        cluster.advance(dice.uniform(1, 3) + 8 * (number == 0))
        cluster.kill_worker(dice.choice(["history", "join", "tumbling"]))
        cluster.advance(14)
        check_history(running, rows[:count])
    running = cluster.submit(topology(rows, ends=True, history=PlainHistory), replace=True)
    running.wait_drained(60)
    check_history(running, rows)
    for name, results in expected_results(rows).items():
        found = [result for key in set(jobs.KEYS) for result in running.state(f"{name}-results", key)["found"]]
        assert sorted(found, key=repr) == sorted(results, key=repr), name
