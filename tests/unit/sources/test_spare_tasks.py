"""A task that starts without a partition is idle at once if `-p` has made it. Otherwise a notice names it."""

import json

import pytest

from kit.reading import count_in_windows
from rainband import LocalCluster
from rainband.sources import FileSpout, Reader, Source, SourceSpout
from rainband.streams import StreamBuilder

TWO = {"topology.parallelism": 2}
TIMES = {}  # the event times of the rows in each partition


class TimesReader(Reader):
    def __init__(self, name, position):
        self.name = name
        self.position = position or 0

    def read(self, limit):
        rows = [{"key": at % 3, "at": at} for at in TIMES[self.name][self.position :][:limit]]
        self.position += len(rows)
        return rows

    def lag(self):
        return len(TIMES[self.name]) - self.position


class Topic(Source):
    divisible = True
    follow_s = 1.0

    def partitions(self):
        return list(TIMES)

    def task_of(self, partition, tasks):
        return int(partition) % tasks

    def open(self, partition, position):
        return TimesReader(partition, position)


def topic(**options):
    return SourceSpout(Topic(), outputs=["key", "at"], **options)


@pytest.fixture
def cluster():
    TIMES.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


def count_closed(cluster, running):
    cluster.advance(3)
    return running.statistics().components["closed"].executed


def test_a_spare_task_holds_no_watermark_until_it_gets_a_partition(cluster):
    TIMES["0"] = list(range(25))
    running = cluster.submit(count_in_windows(topic(event_time="at"), TWO))
    assert count_closed(cluster, running) == 2
    TIMES["1"] = [26]
    assert count_closed(cluster, running) == 2
    TIMES["0"].append(45)
    assert count_closed(cluster, running) == 2
    TIMES["1"] += [27, 45]
    assert count_closed(cluster, running) == 3
    assert not running.statistics().late
    assert not running.errors()


@pytest.mark.slow
def test_a_rebalance_makes_such_tasks_too_and_a_crash_keeps_them_so(cluster):
    TIMES["0"] = list(range(15))
    running = cluster.submit(count_in_windows(topic(event_time="at")))
    assert count_closed(cluster, running) == 1
    running.rebalance(parallelism=3)
    TIMES["0"].append(25)
    assert count_closed(cluster, running) == 2
    cluster.kill_worker()
    running.wait_running(60)
    before = count_closed(cluster, running)
    TIMES["0"].append(35)
    assert count_closed(cluster, running) == before + 1


def test_without_any_partition_all_tasks_are_waited_for(cluster):
    running = cluster.submit(count_in_windows(topic(event_time="at"), TWO))
    for name in "01":
        assert count_closed(cluster, running) == 0
        TIMES[name] = list(range(25))
    assert count_closed(cluster, running) == 2
    assert not running.statistics().late


def test_a_join_does_not_wait_for_the_spare_task_of_its_table(cluster):
    TIMES["0"] = list(range(3))
    builder = StreamBuilder("lookup", TWO)
    table = builder.source(topic(), name="table").key_by("key")
    builder.source([{"key": 1}]).key_by("key").latest_join(table).to("closed", repr)
    running = cluster.submit(builder.create_topology())
    assert running.statistics().components["table"].tasks == 2
    assert count_closed(cluster, running) == 1
    assert not running.errors()


@pytest.mark.parametrize("settings", [None, TWO])
def test_a_task_that_the_code_asks_for_is_waited_for_and_named_once(cluster, settings):
    TIMES["0"] = list(range(25))
    running = cluster.submit(count_in_windows(topic(event_time="at"), settings, parallelism=2))
    assert count_closed(cluster, running) == 0
    (notice,) = running.errors()
    assert f"task {notice.task} has no file or partition, so windows and timers wait 3600 s (idle_s)" in notice.error


def test_a_task_without_a_followed_file_is_named_too(cluster, tmp_path):
    (tmp_path / "a.jsonl").write_text(json.dumps({"at": 1}) + "\n")
    spout = FileSpout(tmp_path / "*.jsonl", outputs=["at"], event_time="at", follow=True)
    running = cluster.submit(count_in_windows(spout, parallelism=2))
    cluster.advance(3)
    (notice,) = running.errors()
    assert "has no file or partition" in notice.error


def test_nothing_is_reported_if_no_step_waits_for_event_time(cluster):
    TIMES["0"] = [1]
    builder = StreamBuilder("copy")
    builder.source(topic(event_time="at"), parallelism=2).key_by("key").count().to("closed", repr)
    running = cluster.submit(builder.create_topology())
    assert count_closed(cluster, running) == 1
    assert not running.errors()
