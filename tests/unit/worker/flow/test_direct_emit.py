"""The steps of a stream emit plain rows without a call of `emit`, unless somebody watches them."""

import json
import logging
from dataclasses import dataclass
from datetime import date
from functools import partial

import pytest

from kit.operations.sites import VirtualSite
from kit.paces.runs import make_cluster
from kit.shortcuts import count_emit_calls
from rainband import LocalCluster
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

ROWS = 200
CLUSTERS = {
    "default": partial(LocalCluster, virtual_clock=True),
    "operations": lambda: VirtualSite(seed=1).cluster,
    "paces": make_cluster,
}


@dataclass
class Doubled:
    n: int


def double(row):
    return {"n": 2 * row["n"]}


def double_as_model(row) -> Doubled:
    return Doubled(2 * row["n"])


def double_with_state(seen, row):
    return seen + 1, double(row)


def keep_fields(row):
    return {"n": row["n"], "user": row["user"]}


JOBS = {
    "map": lambda rows: rows.filter(lambda row: row["n"] >= 0).map(double),
    "model": lambda rows: rows.map(double_as_model),
    "state": lambda rows: rows.map(keep_fields).key_by("user").map_with_state(double_with_state, 0),
    "reduce": lambda rows: rows.map(keep_fields).key_by("n").reduce(max).final().map(lambda pair: double(pair[1])),
}


def build(folder, steps, **config):
    for part in range(2):
        lines = [json.dumps({"n": n, "user": f"user{n % 6}"}) + "\n" for n in range(part, ROWS, 2)]
        (folder / f"rows-{part}.jsonl").write_text("".join(lines))
    builder = StreamBuilder("direct", config)
    steps(builder.source(FileSpout(str(folder / "rows-*.jsonl")), name="rows")).write(FileSink(str(folder / "out")))
    return builder.create_topology()


def read_numbers(folder):
    lines = [line for path in folder.glob("out/*.jsonl") for line in path.read_text().splitlines()]
    return sorted(json.loads(line)["n"] for line in lines)


@pytest.mark.parametrize(
    ("job", "cluster", "tasks"),
    [*[(job, "default", 1) for job in JOBS], ("map", "default", 2), ("state", "operations", 1), ("state", "paces", 1)],
)
def test_all_rows_of_an_ordinary_job_are_emitted_directly(job, cluster, tasks, tmp_path, monkeypatch):
    calls = count_emit_calls(monkeypatch)
    with CLUSTERS[cluster]() as local:
        local.submit(build(tmp_path, JOBS[job], **{"topology.parallelism": tasks})).wait_drained(60)
    assert read_numbers(tmp_path) == list(range(0, 2 * ROWS, 2))
    assert calls == {}


@pytest.mark.parametrize("value", [[1], {"inner": 1}, date(2026, 1, 1)])
def test_a_row_with_another_value_is_checked(value, tmp_path, monkeypatch):
    calls = count_emit_calls(monkeypatch)
    topology = build(tmp_path, lambda rows: rows.map(lambda row: {"n": row["n"], "odd": None if row["n"] else value}))
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(topology).wait_drained(60)
    assert read_numbers(tmp_path) == list(range(ROWS))
    assert calls.total() == 1


def test_a_call_that_raises_leaves_no_row_and_a_reused_dict_changes_none(tmp_path):
    reused = {}

    def repeat(row):
        for n in row["n"], -1 - row["n"]:
            reused["n"] = n
            yield reused
        if row["n"] == 7:
            raise ValueError("bad row")

    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(tmp_path, lambda rows: rows.flat_map(repeat, name="repeat")))
        assert running.wait_drained(600).components["repeat"].emitted == 2 * (ROWS - 1)
        assert len(running.dead_letters().letters) == 1
    assert read_numbers(tmp_path) == [n for n in range(-ROWS, ROWS) if n not in (7, -8)]


def test_a_tap_sees_the_rows(tmp_path):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(tmp_path, lambda rows: rows.map(double, name="double")), active=False)
        running.wait_running(60)
        tap = iter(running.tap("double", emitted=True, count=3, timeout_s=30))
        running.activate()
        assert len(list(tap)) == 3


@pytest.mark.parametrize("watcher", ["recording", "log"])
def test_a_recording_and_the_debug_log_see_every_row(watcher, tmp_path, monkeypatch, caplog):
    calls = count_emit_calls(monkeypatch)
    caplog.set_level(logging.WARNING)
    with LocalCluster(virtual_clock=True, record=watcher == "recording") as cluster:
        cluster.submit(build(tmp_path, JOBS["map"], **{"topology.debug": watcher == "log"})).wait_drained(60)
    assert calls.total() == ROWS
