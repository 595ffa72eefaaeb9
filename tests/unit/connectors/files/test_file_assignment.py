"""Which task of a FileSpout reads which file."""

import json
from collections import Counter

import pytest

from rainband import LocalCluster, TopologyBuilder
from rainband.connectors.files.source.assignment import SpreadAssignment
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

HOURLY = [f"events-2026-03-01T{hour:02}00.jsonl" for hour in range(24)]


def count_shares(names, tasks):
    shares = Counter(SpreadAssignment().task_of(name, tasks) for name in names)
    return [shares[task] for task in range(tasks)]


@pytest.mark.parametrize("tasks", [2, 3, 4, 6, 8])
@pytest.mark.parametrize(
    "pattern", ["part-{}.csv", "part-{:05}.csv", "T{:02}00.csv", "20260301{:02}0000.csv", "s3://b/{}/data.csv"]
)
def test_counters_and_hours_take_turns(pattern, tasks):
    assert count_shares(map(pattern.format, range(24)), tasks) == [24 // tasks] * tasks


@pytest.mark.parametrize("tasks", [2, 3, 4, 5, 8])
@pytest.mark.parametrize(
    "name_of",
    [
        lambda n: f"{1772323200 + 3600 * n}.jsonl",
        lambda n: f"offset-{1000 * n}.jsonl",
        lambda n: f"s3://shop/2026/{chr(97 + n % 20)}{chr(97 + n // 20)}.csv",
        lambda n: f"part-{n:05}-c000.snappy.parquet",
        lambda n: f"day-{n}.csv.bz2",
    ],
)
def test_other_names_spread_too(name_of, tasks):
    assert max(count_shares(map(name_of, range(400)), tasks)) < 1.4 * 400 / tasks


def write_files(folder, names, rows=1):
    for name in names:
        with open(folder / name, "a") as file:
            file.write((json.dumps({"name": name, "text": "x" * 1000}) + "\n") * rows)


def make_topology(spout, has_state=False):
    if has_state:
        builder = StreamBuilder("files")
        builder.source(spout, name="rows", parallelism=4).key_by("name").count()
    else:
        builder = TopologyBuilder("files")
        builder.set_spout("rows", spout, parallelism=4)
    return builder.create_topology()


def read_shares(topology, state):
    with LocalCluster(state=state) as cluster:
        now = cluster.submit(topology).wait_drained(60)
    return [task.emitted for task in now.tasks if task.component == "rows"]


@pytest.mark.parametrize(
    ("files", "rows", "follow", "notice"),
    [
        (1, 300, False, "only 1 of its 4 tasks has a file to read: each file is read by one task"),
        (4, 80, True, "only 1 of its 4 tasks has a file to read: one task follows all files with the same name"),
        (4, 80, False, None),
        (1, 10, False, None),
    ],
)
def test_tasks_without_a_file_are_reported_unless_the_input_is_small(tmp_path, files, rows, follow, notice):
    write_files(tmp_path, [f"part-{number}.jsonl" for number in range(files)], rows)
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(make_topology(FileSpout(tmp_path, follow=follow)))
        cluster.advance(3)
        notices = [error.error for error in running.errors()]
    assert [notice in text for text in notices] == ([True] if notice else [])


def test_a_followed_path_that_matches_nothing_is_reported_once(tmp_path):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(make_topology(FileSpout(tmp_path / "typo/*.jsonl", outputs=["id"], follow=True)))
        cluster.advance(12)
        assert ["no file matches" in error.error for error in running.errors()] == [True]
