"""The median and the quantiles of `agg` equal DuckDB's, and cost no more in a large window."""

from datetime import timedelta
from math import inf, nan
from random import Random

import pytest

from kit.pieces import tiny_pieces
from kit.queries import open_duckdb
from rainband import InvalidTopology, Last, Sessions, Sliding, Tumbling, drive_topology
from rainband.sinks import PrintSink
from rainband.sources import KafkaSpout
from rainband.streams import StreamBuilder, run_stream
from rainband.streams.running.aggregation import quantiles, window_values
from rainband.streams.running.aggregation.quantiles import SortedValues, make_chunks

REPORT = {"rows": "count", "p50": ("ms", "median"), "p95": ("ms", 0.95), "lowest": ("ms", 0.0), "top": ("ms", 1.0)}
QUERY = "SELECT count(*), median(v), quantile_cont(v, 0.95), min(v), max(v) FROM unnest(?::DOUBLE[]) AS given(v)"
KINDS = [Tumbling(40), Sliding(60, every_s=10), Sessions(4)]
ON_DISK = {"topology.state.memory.mb": 16}
IS_DOWN = []


@pytest.fixture(autouse=True)
def small_chunks(monkeypatch):
    for module in quantiles, window_values:
        monkeypatch.setattr(module, "CHUNK_BYTES", 16)
    monkeypatch.setattr(quantiles, "BLOCK_VALUES", 3)
    IS_DOWN.clear()


def in_duckdb(values):
    with open_duckdb().cursor() as database:
        row = database.execute(QUERY, [values]).fetchone()
    return tuple(value and pytest.approx(value, rel=1e-12) for value in row)


def describe(window):
    if IS_DOWN:
        raise ValueError("no report today")
    return {"start": window.start, "end": window.end, "is_final": getattr(window, "is_final", True), **window.value}


def build(kind, report=REPORT, config=None, early_s=None):
    builder = StreamBuilder("latency", config)
    spout = KafkaSpout("calls", servers="127.0.0.1:1", outputs=["ms", "at"], event_time="at")
    windows = builder.source(spout, name="calls").window(kind, lateness_s=20, early_s=early_s)
    windows.agg(report, name="report", max_retries=0).map(describe).write(PrintSink())
    return builder.create_topology()


def make_rows(count):
    """Pairs (value, time) with None, equal values, and enough disorder to merge sessions."""
    dice = Random(1)
    values = [dice.choice([None, dice.randrange(5), dice.uniform(-1e6, 1e6), dice.random()]) for _ in range(count)]
    return [[value, 20 + number + number // 50 * 20 - dice.randrange(12)] for number, value in enumerate(values)]


def check(results, rows):
    assert results
    for result in results:
        values = [value for value, at in rows if result["start"] <= at < result["end"]]
        assert tuple(map(result.get, REPORT)) == in_duckdb(values)


@pytest.mark.slow
@pytest.mark.parametrize("config", [None, ON_DISK], ids=["in memory", "on disk"])
@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_each_window_equals_duckdb_across_a_crash(kind, config):
    rows = make_rows(120)
    with tiny_pieces(), drive_topology(build(kind, config=config)) as job:
        job.send("calls", *rows[:70])
        job.kill_worker()
        job.send("calls", *rows[70:])
        job.finish("calls")
        check(job.written(), rows)


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS[:2], ids=str)
def test_each_early_result_equals_duckdb(kind):
    rows = make_rows(60)
    with drive_topology(build(kind, early_s=1)) as job:
        for stop in range(3, 61, 3):
            job.send("calls", *rows[stop - 3 : stop])
            job.advance(1.5)
            newest = rows[stop - 1][1]
            covering = [result for result in job.written() if result["start"] <= newest < result["end"]]
            check(covering[-1:], rows[:stop])


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_the_dead_letter_of_a_window_has_all_its_values(kind):
    rows = [[value, 20 + value / 10] for value in range(9)]
    with drive_topology(build(kind), raise_errors=False) as job:
        job.send("calls", *rows)
        IS_DOWN.append(True)
        job.advance_watermark("calls", 50 if isinstance(kind, Sliding) else 70)
        IS_DOWN.clear()
        assert job.written() == []
        job.replay_dead_letters()
        check(job.written(), rows)


@pytest.mark.slow
def test_a_deploy_can_add_a_quantile_of_the_same_field_to_open_windows():
    rows = [[value, 20] for value in range(9)]
    with drive_topology(build(Tumbling(40), {"rows": "count", "middle": ("ms", 0.4)})) as job:
        job.send("calls", *rows)
        job.deploy(build(Tumbling(40)))
        job.finish("calls")
        check(job.written(), rows)


@pytest.mark.slow
@pytest.mark.parametrize("value", ["12", timedelta(1), 10**400], ids=["text", "duration", "huge"])
def test_a_value_that_is_no_float_is_dead_lettered_alone(value):
    with drive_topology(build(Tumbling(40)), raise_errors=False) as job:
        job.send("calls", [1, 20], [value, 20], [2, 20])
        job.finish("calls")
        check(job.written(), [[1, 20], [2, 20]])
        assert len(job.dead_letters().letters) == 1


def test_a_count_window_has_quantiles():
    values = StreamBuilder("last").source([{"ms": ms} for ms in (5, 1, 4, 2, 8, 9)])
    medians = values.key_by(lambda _: 0).window(Last(3)).agg({"p50": ("ms", "median")})
    assert [window.value["p50"] for window in run_stream(medians)] == [4, 8]


def test_a_quantile_needs_a_window_and_a_fraction():
    keyed = StreamBuilder("refused").source([{"ms": 1}]).key_by("ms")
    with pytest.raises(InvalidTopology, match=r"'p50' of agg\(\) would keep all values forever"):
        keyed.agg(REPORT)
    for fraction in 95, 1.5, -0.1, nan, True:
        with pytest.raises(InvalidTopology, match=r"a quantile such as 0\.95"):
            keyed.window(Last(3)).agg({"p95": ("ms", fraction)})


def test_sorted_values_follow_any_change_of_their_chunks():
    dice, values, kept = Random(1), [], SortedValues()
    for step in range(300):
        values.append(dice.choice([nan, -inf, -0.0, dice.randrange(5), dice.random(), step]))
        if step > 60:
            del values[dice.choice([0, dice.randrange(len(values))])]
        kept.update([chunk for value in values for chunk in make_chunks(value)])
        ordered = sorted(values, key=lambda value: (value != value, value))
        found = [kept._find_value(rank) for rank in range(kept.count)]
        assert found == pytest.approx(ordered, nan_ok=True)


@pytest.mark.slow
@pytest.mark.parametrize("kind", [*KINDS[:2], Sessions(60)], ids=str)
def test_a_checkpoint_writes_only_the_new_values(kind):
    with drive_topology(build(kind)) as job:
        sizes = []
        for count in 80, 2, 2, 160, 2, 2:
            job.send("calls", *[[value / 7, 20] for value in range(count)])
            sizes.append(job.statistics().checkpoints.last.bytes)
    assert min(sizes[4:]) < min(sizes[1:3]) + 160, sizes


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "early_s"), [(Tumbling(9000), 1), (Sliding(1000, every_s=1), None)], ids=str)
def test_a_further_result_reads_only_the_values_that_have_changed(monkeypatch, kind, early_s):
    counts, unpack = [], quantiles.unpack_values
    monkeypatch.setattr(quantiles, "unpack_values", lambda chunks: counts.append(len(read := unpack(chunks))) or read)
    with drive_topology(build(kind, early_s=early_s)) as job:
        job.send("calls", *[[number, number] for number in range(100)])
        job.advance(1.5)
        counts.clear()
        job.send("calls", [100, 100])
        job.advance(1.5)
    assert 0 < sum(counts) < 5
