"""An ASOF JOIN with an age limit, and a deduplication by id and time, give DuckDB's rows from bounded state."""

from random import Random

import pytest

from kit.queries import bag, in_duckdb, moment, random_rows, run, table
from rainband import drive_topology
from rainband.sinks import PrintSink
from rainband.sql import Query, QueryRefused

SPAN = "INTERVAL 6 SECOND"
LIMITS = {
    f"l.t >= r.t AND r.t >= l.t - {SPAN}": "<=",
    f"l.t - {SPAN} < r.t AND r.t <= l.t": "<",
    f"l.t >= r.t AND (l.t <= r.t + {SPAN})": "<=",
    f"l.t >= r.t AND l.t - r.t < {SPAN}": "<",
    f"r.t BETWEEN l.t - {SPAN} AND l.t": "<=",
}
TOPICS = "".join(
    f"""CREATE TABLE {name} (id INT, t TIMESTAMPTZ, WATERMARK FOR t AS t - INTERVAL 10 SECOND)
    WITH (connector = 'kafka', servers = '127.0.0.1:1');"""
    for name in "lr"
)
UNLIMITED = "SELECT l.id, r.id AS partner FROM l ASOF JOIN r ON l.id = r.id AND l.t >= r.t"
LIMITED = f"{UNLIMITED} AND r.t >= l.t - {SPAN}"
DEDUPLICATED = "SELECT id FROM r QUALIFY row_number() OVER (PARTITION BY id, t ORDER BY t) = 1"


def build(query):
    return Query(f"SET buckets = 1; {TOPICS} {query}").topology(show=PrintSink())


def compare_with_filter(folder, kind, on, comparison, **options):
    """Compare with DuckDB's join without a limit, from which a filter removes the old matches."""
    dice = Random(1)
    script = ""
    for name in "lr":
        rows = [{**row, "t": moment(row["id"] * 2)} for row in random_rows(dice, 150)]
        script += table(folder, name, rows, **options)
    is_recent = f"l.t - r.t {comparison} {SPAN}"
    unlimited = f"SELECT l.id, if({is_recent}, r.id, NULL) FROM l ASOF LEFT JOIN r ON l.k = r.k AND l.t >= r.t"
    expected = in_duckdb(folder, unlimited if kind else f"{unlimited} WHERE {is_recent}")
    found = run(f"{script} SELECT l.id, r.id FROM l ASOF {kind} JOIN r ON l.k = r.k AND {on}").rows
    assert len(found) > 50
    assert bag(found) == bag(expected)


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "on"), [("", next(iter(LIMITS))), *[("LEFT", on) for on in LIMITS]])
def test_a_limit_removes_the_old_matches(tmp_path, kind, on):
    compare_with_filter(tmp_path, kind, on, LIMITS[on])


@pytest.mark.slow
def test_tables_without_watermarks_take_a_limit_too(tmp_path):
    compare_with_filter(tmp_path, "LEFT", *next(iter(LIMITS.items())), delay_s=None)


@pytest.mark.parametrize(
    "condition",
    [f"r.t <= l.t - {SPAN}", f"r.t >= l.t - {SPAN} AND r.t > l.t - INTERVAL 1 DAY", f"r.t >= l.t - {SPAN} - {SPAN}"],
)
def test_another_condition_on_the_times_is_refused_with_the_limit_to_write(condition):
    with pytest.raises(QueryRefused, match=r"r\.time >= a\.time - INTERVAL 7 DAY"):
        build(f"{UNLIMITED} AND {condition}")


def feed(job, rounds, has_left):
    """Send 40 new ids in each round, and copies of the last four. Return the size of the state after each."""
    sizes = []
    for first in [40 * number for number in rounds]:
        job.send("r", *[[number, moment(number)] for number in range(max(0, first - 4), first + 40)])
        if has_left:
            job.send("l", *[[number, moment(number + 6 + number % 2)] for number in range(first, first + 40)])
        job.advance(2)
        sizes.append(sum(part.state.bytes for part in job.statistics().components.values() if part.state))
    return sizes


@pytest.mark.slow
@pytest.mark.parametrize(("query", "step"), [(LIMITED, 2), (DEDUPLICATED, 1)])
def test_the_state_does_not_grow(query, step):
    with drive_topology(build(query)) as job:
        sizes = feed(job, range(8), has_left=query == LIMITED)
        for name in "lr" if query == LIMITED else "r":
            job.finish(name)
        assert sorted(row["id"] for row in job.written()) == list(range(0, 320, step))
    assert max(sizes[5:]) < 1.3 * max(sizes[:3]), sizes


@pytest.mark.slow
def test_a_running_join_can_gain_a_limit():
    with drive_topology(build(UNLIMITED)) as job:
        feed(job, range(2), has_left=True)
        job.deploy(build(LIMITED))
        sizes = feed(job, range(2, 7), has_left=True)
        assert [row["id"] for row in job.written() if 80 <= row["id"] < 200] == list(range(80, 200, 2))
    assert sizes[-1] < max(sizes)


@pytest.mark.slow
def test_a_version_that_a_deletion_brings_back_keeps_its_age():
    script = """
        CREATE TABLE r (id INT, t TIMESTAMPTZ, v INT, PRIMARY KEY (id, t), WATERMARK FOR t AS t)
        WITH (connector = 'postgres-changes', secret = 'shop');
        CREATE TABLE l (id INT, t TIMESTAMPTZ, WATERMARK FOR t AS t)
        WITH (connector = 'kafka', servers = '127.0.0.1:1');
        SELECT v FROM l ASOF LEFT JOIN r ON l.id = r.id AND l.t >= r.t AND r.t >= l.t - INTERVAL 6 SECOND"""
    with drive_topology(Query(script).topology(show=PrintSink())) as job:
        for op, second in ("insert", 0), ("insert", 4), ("delete", 4):
            job.send("r", {"id": 1, "t": moment(second), "v": second, "op": op})
        job.send("l", [1, moment(6)], [1, moment(7)])
        job.finish("r")
        job.finish("l")
        assert [row["v"] for row in job.written()] == [0, None]
