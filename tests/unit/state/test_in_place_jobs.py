"""Jobs with an InPlaceState give what those with a State give, through failures, kills, deploys and state on disk."""

import gc
import json
import operator
import random
from itertools import count

import pytest

from rainband import (
    InPlaceState,
    InvalidTopology,
    LocalCluster,
    Sessions,
    State,
    StatefulBolt,
    StateRefused,
    WindowedBolt,
    complete_topology,
    run_bolt,
)
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

KEYS = 12
CALLS = iter(range(1_000_000))


def start():
    return {"numbers": [], "padding": "x" * 120_000}  # so the keys exceed the memory budget


def add(state, row):
    state["numbers"].append(row["n"])
    if row["n"] % 37 == 36:
        raise ValueError("half done")
    return state, {"key": row["key"], "total": sum(state["numbers"])}


class Add(StatefulBolt):
    outputs = ("key", "total")

    def __init__(self, in_place, function=add):
        self.in_place = in_place
        self.state = InPlaceState(start(), function) if in_place else State(start())
        self.failed = set()

    def execute(self, row):
        result = self.state.apply(row) if self.in_place else add(self.state, row)[1]
        self.emit(list(result.values()))
        if row["n"] % 10 == 9 and row["n"] not in self.failed:
            self.failed.add(row["n"])
            raise OSError("only once")


class Totals(StatefulBolt):
    totals = State(())

    def execute(self, result):
        self.totals += (result["total"],)


def job(path, in_place, on_disk, tasks):
    builder = StreamBuilder("job", config={"topology.state.memory.mb": 1} if on_disk else {})
    rows = builder.source(FileSpout(path, outputs=["key", "n"], follow=True), name="rows")
    rows.to("bolt", Add(in_place), key=["key"], parallelism=tasks)
    rows.key_by("key").map_with_state(add, start, in_place=in_place, name="step", parallelism=tasks)
    builder.stream("bolt").to("totals", Totals(), key=["key"])
    return builder.create_topology()


def run(path, seed, kinds):
    """Each of `kinds` says whether a version of the job keeps its state in place."""
    dice, numbers = random.Random(seed), count()
    path.touch()
    with LocalCluster(virtual_clock=True, seed=seed) as cluster:
        for in_place in kinds:
            running = cluster.submit(job(path, in_place, seed % 2, dice.randint(1, 2)), replace=True)
            for kills in (True, False):
                with path.open("a") as file:
                    for _ in range(50):
                        print(json.dumps({"key": dice.randrange(KEYS), "n": next(numbers)}), file=file)
                cluster.advance(dice.uniform(0.2, 2))
                if kills:
                    cluster.kill_worker()
                    cluster.advance(10)
        cluster.advance(20)
        states = {name: [running.state(name, key) for key in range(KEYS)] for name in ("bolt", "step", "totals")}
    del cluster, running
    gc.collect()  # the databases of killed workers
    return states


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_state_and_results_are_those_of_a_state(tmp_path, seed):
    states = run(tmp_path / "mixed.jsonl", seed, [True, False, True])
    assert states == run(tmp_path / "plain.jsonl", seed, [False] * 3)
    assert states["step"] == states["bolt"]
    numbers = [number for found in states["bolt"] for number in found["state"]["numbers"]]
    assert sorted(numbers) == [number for number in range(300) if number % 37 != 36]


def test_sessions_merge_their_objects():
    class Visits(WindowedBolt):
        outputs, window, lateness_s = ("times",), Sessions(gap_s=10), 60
        times = InPlaceState(set(), lambda times, at: (times, times.add(at)), merge=operator.ior)

        def execute(self, click):
            self.times.apply(click["at"])

        def execute_window(self, window):
            self.emit([sorted(self.times.get())])

    clicks = [[0], [1], [17], [18], [9], [10], [50]]
    assert run_bolt(Visits(), clicks, fields=["at"], event_time="at") == [([0, 1, 9, 10, 17, 18],), ([50],)]


def test_a_function_that_is_not_deterministic_ends_the_worker():
    builder = StreamBuilder("job")
    bolt = Add(True, lambda state, row: (state, {"key": 0, "total": next(CALLS)}))
    builder.source([{"key": 0, "n": n} for n in range(10)]).to("bolt", bolt, key=["key"])
    with pytest.raises(StateRefused, match="'bolt' cannot roll back its in-place state 'state'"):
        complete_topology(builder.create_topology())


@pytest.mark.parametrize(
    ("state", "blocking", "problem"),
    [
        (InPlaceState([], add), True, "cannot be combined with blocking"),
        (InPlaceState(list, add), False, "pass the initial object first"),
        (InPlaceState([], len), False, r"takes \(state, element\)"),
        (InPlaceState([], None), False, r"takes \(state, element\)"),
    ],
)
def test_mistakes_in_the_declaration_are_explained(state, blocking, problem):
    bolt = Add(True)
    bolt.state, bolt.blocking = state, blocking
    with pytest.raises(InvalidTopology, match=problem):
        run_bolt(bolt, [], fields=["key", "n"])
