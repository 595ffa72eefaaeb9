"""A bolt gives its results to a sink in its worker in bulk, when its turn ends."""

import json
from functools import partial

import pytest

from kit.operations.sites import VirtualSite
from kit.paces.runs import make_cluster
from kit.shortcuts import count_encoded_rows, count_handed_rows, use_small_blocks
from rainband import LocalCluster, Sink
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

ROWS = 300
CLUSTERS = {
    "default": partial(LocalCluster, virtual_clock=True),
    "operations": lambda: VirtualSite(seed=1).cluster,
    "paces": make_cluster,
}


def renumber(row):
    return {"n": row["n"]}


JOBS = {
    "map": lambda rows: rows.filter(lambda row: row["n"] >= 0).map(renumber),
    "state": lambda rows: rows.key_by("user").map_with_state(lambda seen, row: (seen + 1, renumber(row)), 0),
    "timers": lambda rows: rows.map(renumber).key_by("n").reduce(max).final().map(lambda pair: pair[1]),
    "batches": lambda rows: rows.map_batches(lambda batch: [*map(renumber, batch)]),
}


class Store(Sink):
    is_down = False

    def __init__(self, path):
        self.path = path

    def write(self, tups, batch):
        if Store.is_down:
            raise ConnectionError("the store is down")
        with self.path.open("a") as file:
            file.writelines(json.dumps(tup.as_dict()) + "\n" for tup in tups)


def build(folder, steps, sink=None, count=ROWS, files=1, **config):
    for part in range(files):
        lines = [json.dumps({"n": n, "user": f"user{n % 6}"}) + "\n" for n in range(part, count, files)]
        (folder / f"rows-{part}.jsonl").write_text("".join(lines))
    (folder / "out").mkdir()
    builder = StreamBuilder("handed", config)
    rows = builder.source(FileSpout(str(folder / "rows-*.jsonl")), name="rows")
    steps(rows).write(sink or FileSink(str(folder / "out")), name="out")
    return builder.create_topology()


def read_numbers(folder):
    lines = [line for path in sorted(folder.glob("out/*.jsonl")) for line in path.read_text().splitlines()]
    return [json.loads(line)["n"] for line in lines]


@pytest.mark.parametrize(
    ("job", "cluster", "tasks"),
    [*[(job, "default", 1) for job in JOBS], ("map", "default", 2), ("state", "paces", 1)],
)
def test_all_results_of_an_ordinary_job_are_handed_over_and_counted(job, cluster, tasks, tmp_path, monkeypatch):
    count_handed = count_handed_rows(monkeypatch)
    config = {"topology.parallelism": tasks, "topology.workers": 1}
    with CLUSTERS[cluster]() as local:
        counts = local.submit(build(tmp_path, JOBS[job], files=tasks, **config)).wait_drained(60).components["out"]
    assert sorted(read_numbers(tmp_path)) == list(range(ROWS))
    assert count_handed() == counts.executed == counts.acked == ROWS


def test_the_catalogue_of_operations_hands_rows_over(tmp_path, monkeypatch):
    count_handed = count_handed_rows(monkeypatch)
    with CLUSTERS["operations"]() as local:
        local.submit(build(tmp_path, JOBS["state"], Store(tmp_path / "out" / "rows.jsonl"))).wait_drained(60)
    assert count_handed() == len(read_numbers(tmp_path)) == ROWS


def test_handed_rows_become_blocks_and_keep_their_order_among_others(tmp_path, monkeypatch):
    """A large row sends the rest of its turn to the inbox, and one that JSON lacks makes tuples of its hand-over."""

    def vary(row):
        return {"n": row["n"], "odd": {100: "x" * 5000, 1500: b"\xff"}.get(row["n"] - row["n"] % 50)}

    use_small_blocks(monkeypatch)
    count_handed, encoded = count_handed_rows(monkeypatch), count_encoded_rows(monkeypatch)
    with LocalCluster(virtual_clock=True, burst=8) as cluster:
        cluster.submit(build(tmp_path, lambda rows: rows.map(vary), count=2000)).wait_drained(60)
    assert read_numbers(tmp_path) == list(range(2000))
    assert 1000 < count_handed() < 2000
    assert sum(encoded) > 1000


def test_a_call_that_raises_takes_back_its_handed_rows_and_those_in_the_inbox(tmp_path, monkeypatch):
    def multiply(row):
        yield from ({"n": row["n"]} for _ in range(1500 if row["n"] == 3 else 2))
        if row["n"] in (0, 3):
            raise ValueError("bad row")

    count_handed = count_handed_rows(monkeypatch)
    topology = build(tmp_path, lambda rows: rows.flat_map(multiply, name="multiply", max_retries=0), count=6)
    with LocalCluster(virtual_clock=True) as cluster:
        counts = cluster.submit(topology).wait_drained(600).components
    assert read_numbers(tmp_path) == [1, 1, 2, 2, 4, 4, 5, 5]
    assert counts["multiply"].emitted == counts["out"].executed == count_handed() == 8


def test_a_tap_on_the_sink_sees_the_rows(tmp_path):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(tmp_path, JOBS["map"]), active=False)
        running.wait_running(60)
        tap = iter(running.tap("out", count=3, timeout_s=30))
        running.activate()
        assert len(list(tap)) == 3


def test_a_sink_that_is_down_holds_its_source_back(tmp_path, monkeypatch):
    monkeypatch.setattr("rainband.worker.bolts.sinks.processor.UNWRITTEN_MAX", 100)
    monkeypatch.setattr(Store, "is_down", True)
    config = {"topology.executor.receive.buffer.size": 32}
    topology = build(tmp_path, JOBS["map"], Store(tmp_path / "out" / "rows.jsonl"), count=1000, **config)
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology)
        cluster.advance(3)
        assert 100 <= running.statistics().components["rows"].emitted < 300
        Store.is_down = False
        running.wait_drained(120)
    assert read_numbers(tmp_path) == list(range(1000))


def test_the_delay_of_handed_rows_is_measured(tmp_path):
    with LocalCluster(virtual_clock=True) as cluster:
        counts = cluster.submit(build(tmp_path, JOBS["map"])).wait_drained(60).components["out"]
    assert counts.delay.count == ROWS
