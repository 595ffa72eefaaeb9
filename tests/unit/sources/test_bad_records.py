"""A source whose records stop decoding keeps its position."""

from types import SimpleNamespace

import pytest

from kit import queries
from kit.reading import keeping, kept, read
from rainband import LocalCluster, State, Tumbling, WindowedBolt
from rainband.sources import Block, IterableSpout, Reader, SourceSpout
from rainband.sources.built_in import BuiltInSource
from rainband.sources.decoding_trial import BAD_RECORDS_MAX, LOOKED_AT_MAX, PASSED, BadRun, Probation
from rainband.topology.traits.source_traits import SourceTraits

SERVER = SimpleNamespace()
DELETION = {"n": -1, "cents": 0, "amount": 0}


class Log(BuiltInSource):
    """Like Kafka, it dates each record itself, also a bad one."""

    def partitions(self):
        return list(SERVER.logs)

    def _topic_of(self, partition):
        return partition.rpartition("/")[0]

    def open(self, partition, position):
        return LogReader(self, SERVER.logs[partition], position or 0)


class LogReader(Reader):
    def __init__(self, source, log, position):
        self.decode = source.context.decoder.decode
        self.log = log
        self.position = position

    def read(self, limit):
        records = self.log[self.position : self.position + limit]
        self.position += len(records)
        times = [float(record["n"]) for record in records]
        return Block(records, self.decode, str, times=lambda: times, is_inconclusive=lambda at: records[at] is DELETION)


def no_time(values, stream):
    return None


class PerHundred(WindowedBolt):
    window = Tumbling(100)
    lateness_s = 0
    count = State(0)

    def execute(self, tup):
        self.count += 1

    def execute_window(self, window):
        SERVER.windows.append(self.count)


def job(field="cents", config=None, event_time=None, bolt=None):
    return keeping(SourceSpout(Log(), outputs=["n", field], event_time=event_time), config=config, bolt=bolt)


def records(start, end, field="cents"):
    return [{"n": n, field: n} for n in range(start, end)]


@pytest.fixture
def cluster():
    SERVER.logs = {"a": records(0, 5), "b": []}
    SERVER.windows = []
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


def append(cluster, more, log="a"):
    SERVER.logs[log] += more
    cluster.advance(2)


def started(cluster, **options):
    running = cluster.submit(job(**options))
    cluster.advance(1)
    return running


@pytest.mark.slow
def test_after_100_bad_records_the_rest_waits_for_a_deploy_also_across_a_kill(cluster):
    running = started(cluster)
    append(cluster, records(5, 105, "amount"))
    assert "holding its position" not in str(running.statistics().health)
    append(cluster, records(105, 150, "amount"))
    cluster.kill_worker("rows")
    cluster.advance(8)
    now = running.statistics()
    assert now.dead_letters == 100
    assert all(text in str(now.health) for text in ("100 records in a row", "no field 'cents'", BAD_RECORDS_MAX))
    running = cluster.submit(job("amount"), replace=True)
    running.replay_dead_letters()
    cluster.advance(3)
    assert sorted(kept(running)) == [(n, n) for n in range(150)]


@pytest.mark.slow
@pytest.mark.parametrize("log", ["a", "b"])
def test_a_good_row_in_any_partition_ends_the_wait_each_time(cluster, log):
    running = started(cluster)
    for round_number in 1, 2:
        append(cluster, records(0, 300, "amount"))
        assert "holding its position" in str(running.statistics().health)
        append(cluster, records(9, 10), log)
        now = running.statistics()
        assert (now.dead_letters, len(kept(running))) == (300 * round_number, 5 + round_number)
        assert "holding its position" not in str(now.health)


@pytest.mark.slow
def test_a_healthy_topic_does_not_end_the_wait_of_another_one(cluster):
    SERVER.logs["other/a"] = []
    running = started(cluster)
    for number in range(5):
        append(cluster, records(100 + 50 * number, 150 + 50 * number, "amount"), "other/a")
        append(cluster, records(5 + number, 6 + number))
        if number == 2:
            cluster.kill_worker("rows")
            cluster.advance(8)
    assert (running.statistics().dead_letters, len(kept(running))) == (100, 10)
    assert "holding its position" in str(running.statistics().health)
    running = cluster.submit(job("amount"), replace=True)
    running.replay_dead_letters()
    cluster.advance(3)
    assert sorted(kept(running)) == [(n, n) for n in [*range(10), *range(100, 350)]]


@pytest.mark.parametrize(("bad", "dead_letters"), [(50, 50), (2000, 10)])
def test_after_a_deploy_a_healthy_topic_releases_only_a_short_run(cluster, bad, dead_letters):
    SERVER.logs = {"a": [], "other/a": records(0, bad, "amount")}
    running = started(cluster)
    append(cluster, records(0, 5))
    assert (running.statistics().dead_letters, len(kept(running))) == (dead_letters, 5)


def test_a_source_without_a_backlog_dead_letters_what_a_deploy_would_lose(cluster, monkeypatch):
    monkeypatch.setattr(Log, "_describe_source", lambda source: SourceTraits(keeps_backlog=False))
    running = started(cluster)
    append(cluster, records(5, 305, "amount"))
    assert running.statistics().dead_letters == 300


@pytest.mark.slow
def test_deletions_of_debezium_do_not_end_the_wait(cluster, tmp_path):
    def inserts(start, end, field):
        return [{"op": "c", "after": row} for row in records(start, end, field)]

    columns = "n INT PRIMARY KEY, cents INT NOT NULL"
    options = {"columns": columns, "delay_s": None, "format": "debezium", "follow": True}
    script = queries.table(tmp_path, "a", inserts(0, 5, "cents"), **options)
    running = cluster.submit(queries.topology_of(script + "FROM a"))
    cluster.advance(3)
    for start in 100, 300:
        queries.append(tmp_path / "a.jsonl", [*inserts(start, start + 200, "amount"), {"op": "d", "before": {"n": 1}}])
        cluster.advance(3)
    assert running.statistics().dead_letters == 0
    assert "holding its position" in str(running.statistics().health)
    queries.append(tmp_path / "a.jsonl", inserts(5, 6, "cents"))
    cluster.advance(3)
    assert running.statistics().dead_letters == 400


def test_deletions_do_not_end_the_wait(cluster):
    running = started(cluster)
    append(cluster, [*records(5, 200, "amount"), DELETION])
    append(cluster, [DELETION])
    assert (running.statistics().dead_letters, len(kept(running))) == (0, 5)


def test_held_records_are_not_late_for_corrected_code(cluster):
    del SERVER.logs["b"]
    started(cluster, event_time=no_time, bolt=PerHundred())
    append(cluster, records(1000, 1400, "amount"))
    running = cluster.submit(job("amount", event_time=no_time, bolt=PerHundred()), replace=True)
    append(cluster, records(1400, 1402, "amount"))
    assert SERVER.windows == [5, 100, 100, 100, 100]
    assert running.statistics().dead_letters == 0


@pytest.mark.slow
def test_a_long_run_of_garbage_waits_until_the_setting_is_none(cluster):
    running = started(cluster)
    append(cluster, records(0, LOOKED_AT_MAX + 2000, "amount") + records(5, 6))
    assert (running.statistics().dead_letters, len(kept(running))) == (0, 5)
    running = cluster.submit(job(config={BAD_RECORDS_MAX: None}), replace=True)
    cluster.advance(3)
    assert len(kept(running)) == 6


def test_the_setting_chooses_the_number(cluster):
    running = started(cluster, config={BAD_RECORDS_MAX: 3})
    append(cluster, records(5, 8, "amount"))
    append(cluster, records(8, 9, "amount"))
    assert running.statistics().dead_letters == 3
    assert "3 records in a row" in str(running.statistics().health)


@pytest.mark.slow
def test_a_bounded_input_with_a_bad_tail_finishes():
    rows, letters = read(IterableSpout([[1, 2]] + [[n] for n in range(1500)], outputs=["a", "b"]))
    assert (rows, len(letters)) == ([(1, 2)], 1500)


def test_counts_of_earlier_releases_keep_their_meaning():
    assert PASSED == 11
    assert not Probation(100, count=11).note_bad(BadRun(), 100, can_wait=True)
    assert Probation(100, count=10).note_bad(BadRun(), 1, can_wait=True)


def test_a_source_says_when_its_look_ahead_is_used_up(cluster, monkeypatch):
    monkeypatch.setattr("rainband.sources.decoding_trial.LOOKED_AT_MAX", 200)
    running = started(cluster)
    append(cluster, records(5, 150, "amount"))
    assert "look-ahead" not in str(running.statistics().health)
    append(cluster, records(150, 400, "amount"))
    append(cluster, records(400, 410))
    text = running.statistics().health.findings[0].text
    assert all(part in text for part in ("look-ahead is used up", "Deploy code", f"{BAD_RECORDS_MAX}=none", "'cents'"))
    running = cluster.submit(job(config={BAD_RECORDS_MAX: None}), replace=True)
    cluster.advance(3)
    assert (len(kept(running)), running.statistics().dead_letters) == (15, 395)
