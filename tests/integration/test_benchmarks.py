"""The benchmarks run, count right, and say all that a result must say."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from kit.browser import chromium
from kit.own_network import own_network
from kit.patience import PATIENCE
from kit.placed import LONG

ROOT = Path(__file__).resolve().parents[2]
KEYS = {
    "name", "workers", "acking", "tuples_per_s", "acked_per_s", "latency_ms", "cpu_s_per_million", "rss_mb_max",
    "lost", "duplicated", "compiled", "python", "versions",
}  # fmt: skip
OTHER_SHAPES = ["word-count-batch", "word-count-dicts", "chain", "fan-out", "skew"] if LONG else []

long = pytest.mark.skipif(not LONG, reason="the word count tests the same harness; set RAINBAND_LONG=1")


@pytest.fixture(autouse=True)
def small_corpus(monkeypatch, tmp_path):
    monkeypatch.setenv("RAINBAND_BENCH_FILES", "50")
    monkeypatch.setenv("RAINBAND_BENCH_CACHE", str(tmp_path))


def run(*arguments: str) -> dict[str, Any]:
    argv = [sys.executable, "-m", "benchmarks", *arguments, "--seconds", "1", "--warm-up", "0.5", "--json"]
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stderr
    found: dict[str, Any] = json.loads(done.stdout)
    assert set(found) >= KEYS
    assert (found["lost"], found["duplicated"]) == (0, 0)
    return found


@pytest.mark.parametrize("bench", ["word-count", *OTHER_SHAPES])
@pytest.mark.parametrize("workers", ["1", "2"] if LONG else ["2"])
def test_throughput(bench: str, workers: str) -> None:
    found = run(bench, "--workers", workers)
    assert found["tuples_per_s"] > 0
    assert found["acked_per_s"] > 0
    assert set(found["latency_ms"]) == {"p50", "p99", "p999"}
    assert found["cpu_s_per_million"] > 0


@long
def test_separate_jobs_are_added_up() -> None:
    found = run("word-count-separate")
    assert found["workers"] == len(found["cores_by_worker"]) == 2
    assert found["acked_per_s"] > 0


@long
def test_combined_word_count() -> None:
    assert run("word-count-combined", "--workers", "2")["tuples_per_s"] > 0


@long
def test_without_acking() -> None:
    found = run("chain", "--no-acking")
    assert found["acking"] is False
    assert found["acked_per_s"] is None
    assert found["latency_ms"] is None


@long
def test_async_state() -> None:
    assert min(run("async-state")["times"].values()) > 0


def test_window_count() -> None:
    found = run("window-count")
    assert found["tuples_per_s"] > 0
    assert found["acked_per_s"] is None


@long
def test_open_loop_latency() -> None:
    found = run("latency")
    assert [each["rate_per_s"] for each in found["rates"]][:2] == [1, 1000]
    assert found["rates"][1]["samples"] > (500 if PATIENCE == 1 else 0)  # others may need the machine


@long
def test_uncompiled() -> None:
    assert run("chain", "--uncompiled")["compiled"] is False


@long
def test_the_page() -> None:
    chromium()
    with own_network():
        found = run("page")
    assert found["frames_per_s"] > 0
    assert 0 < found["assets_kb"] <= 250


@pytest.mark.parametrize("case", ["at-least-once-partitions", "sql"])
def test_each_lone_row_gets_its_total(case: str) -> None:
    from benchmarks import lone_row

    marks: list[str] = []
    lone_row.run(lone_row.CASES[case], lambda: marks.append("start"), lambda: marks.append("stop"))  # or WrongCount
    assert marks == ["start", "stop"]


@long
@pytest.mark.parametrize("arguments", ["steady --seconds 0.5", "kafka-backlog --rows 5000"])
def test_the_running_total_beside_a_bare_loop(arguments: str) -> None:
    argv = [sys.executable, "-m", "benchmarks", *arguments.split(), "--only", "stream,loop", "--rounds", "1", "--json"]
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stderr  # it checks each total
    assert set(json.loads(done.stdout)["forms"]) == {"stream", "loop"}


@long
def test_each_engine_copies_csv_into_parquet() -> None:
    from benchmarks.whole_jobs import measure

    with measure.Cluster() as cluster:
        costs = measure.measure_job(cluster, "csv", rounds=1, rows=2000)  # it checks each value
    assert {"rainband", "loop", "duckdb"} <= costs.keys()
