"""A batch reads only what it touches, and the short cuts that allow this leave the results as DuckDB's."""

import os
from collections import Counter
from random import Random

import pytest

from kit.changes import KEYED, Tables, keyed, logged
from kit.queries import append, bag, cluster_to_kill_in, in_duckdb, moment, outcome, table, topology_of, written
from rainband.sql.planning.aggregation import updating_groups as aggregates
from rainband.sql.running.keep import KeepOperator, SummaryOperator
from rainband.sql.running.operators.append_only import HoldOperator
from rainband.sql.running.operators.reserves import Reserves
from rainband.sql.running.operators.sessions import SessionOperator
from rainband.sql.running.operators.store import Store

SEEDS = range(20 if os.environ.get("RAINBAND_LONG") else 1)
ON_DISK = {"topology.state.memory.mb": 1}
VISITORS = "SELECT k, count(DISTINCT v), min(id), max(id), count(*) FROM s GROUP BY k"
LOSING = [
    "SELECT k, min(v), max(v), max(t), count(*), sum(v / 4) FROM a GROUP BY k",
    "SELECT min(t), min(tags), max(k) FROM a",
    """SELECT v > 2, min(n), max(n), count(DISTINCT n)
        FROM (SELECT id % 9, v, count(*) AS n FROM a GROUP BY ALL) GROUP BY 1""",
    "SELECT id, t FROM a ORDER BY t, id LIMIT 30",
    "SELECT id, v FROM a QUALIFY rank() OVER (PARTITION BY id % 2 ORDER BY v DESC, id // 8) <= 30",
]
DISTINCT = [
    VISITORS,
    """SELECT k, count(DISTINCT id // 2), count(DISTINCT v) FILTER (id % 3 = 0), sum(DISTINCT v), count(DISTINCT tags),
        max(t), min(v), avg(v), count(v) FROM s GROUP BY k""",
    "SELECT count(DISTINCT id), count(DISTINCT k), min(tags), sum(v / 4) FROM s",
]
SESSIONS = """SELECT k, epoch(window_start), epoch(window_end), list(id ORDER BY id), first(id ORDER BY t DESC)
    FROM SESSION(a, t, INTERVAL 10 SECOND) GROUP BY k, window_start, window_end"""
SESSIONS_IN_DUCKDB = """SELECT k, epoch(min(t)), epoch(max(t)) + 10, list(id ORDER BY id), first(id ORDER BY t DESC, id)
    FROM (SELECT *, count(*) FILTER (pause >= INTERVAL 10 SECOND) OVER (PARTITION BY k ORDER BY t) AS number
    FROM (SELECT *, t - lag(t) OVER (PARTITION BY k ORDER BY t) AS pause FROM a WHERE id >= 0)) GROUP BY k, number"""
WITHIN = "a.k = b.k AND a.v = b.v AND b.t BETWEEN a.t - INTERVAL 30 SECOND AND a.t + INTERVAL 5 SECOND AND a.id <> b.id"


@pytest.fixture
def cluster():
    with cluster_to_kill_in() as cluster:
        yield cluster


@pytest.fixture
def low_limits(monkeypatch):
    """A few rows take the ways that are meant for many."""
    monkeypatch.setattr("rainband.sql.running.operators.reserves.GROUP_ROWS_MIN", 2)
    monkeypatch.setattr("rainband.sql.running.operators.reserves.BATCHES_MIN", 1)
    monkeypatch.setattr("rainband.sql.running.keep.FEW_ROWS", 2)
    monkeypatch.setattr("rainband.sql.running.operators.sessions.NEXT_ROWS", 2)
    monkeypatch.setattr("rainband.sql.running.operators.join_partners.ROWS_MIN", 2)


def count_rows(monkeypatch, owner, method):
    """A list that gets the number of rows of each table that the method returns."""
    counts, original = [], getattr(owner, method)

    def counting(*arguments):
        rows = original(*arguments)
        counts.append(len(rows))
        return rows

    monkeypatch.setattr(owner, method, counting)
    return counts


def watch_records(monkeypatch):
    """A set that has the pages of rows that steps keep beside their summaries."""
    pages, write = set(), KeepOperator.write

    def watching(operator, record, data):
        if record[0] == "side 0":
            (pages.add if data else pages.discard)((operator.bolt.context.component, operator.bolt.key, record))
        write(operator, record, data)

    monkeypatch.setattr(KeepOperator, "write", watching)
    return pages


def go_through_troubles(cluster, script, add_rows):
    """Yields when the job has caught up: at first, after a kill, on disk with two tasks, and back in memory."""
    running = cluster.submit(topology_of(script))
    for event in ("none", "kill", "to disk", "kill", "to memory"):
        add_rows()
        cluster.advance(1.1)
        if event == "kill":
            cluster.kill_worker()
        elif event != "none":
            topology = topology_of(script, parallelism=2 if event == "to disk" else 1)
            running = cluster.submit(topology.with_config(ON_DISK if event == "to disk" else {}), replace=True)
        cluster.advance(4)
        add_rows()
        cluster.advance(2)
        yield running


def make_views(dice, first, count):
    """Two rows a second, up to 3 s out of order. Some keys never pause, and others are rare."""
    return [
        {
            "id": number,
            "k": dice.choice(["busy", None, *map(str, dice.sample(range(12), 4))]),
            "v": dice.choice([None, 1, 2]),
            "t": moment(number // 2 - dice.choice([0, 0, 1, 3])),
        }
        for number in range(first, first + count)
    ]


def feed_views(cluster, folder, query, seed):
    """Returns the outcome once a last row has moved the watermark past all others."""
    dice, firsts = Random(seed), iter(range(0, 10_000, 30))
    script = table(folder, "a", [], follow=True, batch_rows=dice.choice([7, 100]), idle_s=3600) + query
    *_, running = go_through_troubles(
        cluster, script, lambda: append(folder / "a.jsonl", make_views(dice, next(firsts), 30))
    )
    append(folder / "a.jsonl", [{"id": -1, "t": moment(9000)}])
    cluster.advance(3)
    return outcome(running)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("query", LOSING, ids=range(len(LOSING)))
def test_a_reserve_gives_the_next_extreme(tmp_path, cluster, low_limits, query, seed):
    tables = Tables(tmp_path, Random(seed))
    running = cluster.submit(topology_of(tables.script + query))
    for count in (300, 20, 3, 20, 40, 1, 20, 20):
        tables.change(count, ids=150)
        cluster.advance(3)
        assert (logged(), running.errors()) == (tables.expected(query), ())


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("query", [LOSING[0], *DISTINCT], ids=["losing", *range(len(DISTINCT))])
def test_extremes_survive_kills_and_moves(tmp_path, cluster, low_limits, query, seed):
    tables = Tables(tmp_path, Random(seed))
    for running in go_through_troubles(cluster, tables.script + query, lambda: tables.change(25, ids=60)):
        assert (logged(), running.errors()) == (tables.expected(query), ())


@pytest.mark.parametrize("query", ["SELECT min(v), max(v) FROM a", "SELECT v FROM a ORDER BY v LIMIT 3"])
def test_a_large_group_is_read_once_for_many_lost_extremes(tmp_path, cluster, monkeypatch, query):
    cluster.submit(topology_of(keyed(tmp_path, [{"id": n, "v": n} for n in range(5000)]) + query))
    cluster.advance(2)
    reads = count_rows(monkeypatch, Store, "get")
    for first in range(0, 200, 40):
        append(tmp_path / "a.jsonl", [{"id": n, "v": 5000 + n} for n in range(first, first + 40)])
        cluster.advance(1)
    cluster.advance(2)
    assert logged() == bag([(200, 5199)] if "min" in query else [(200,), (201,), (202,)])
    assert len([count for count in reads if count >= 5000]) == 1


def watch_reserves(monkeypatch):
    """A list that gets the rows of each reserve that is selected."""
    selected, replace = [], Reserves._replace

    def watching(*arguments):
        selected.append(replace(*arguments))
        return selected[-1]

    monkeypatch.setattr(Reserves, "_replace", watching)
    return selected


def test_a_small_group_has_a_small_reserve_beside_a_large_one(tmp_path, cluster, monkeypatch):
    monkeypatch.setattr("rainband.sql.running.operators.reserves.GROUP_ROWS_MIN", 100)
    rows = [{"id": n, "k": "small" if n < 400 else "large", "v": n} for n in range(4000)]
    cluster.submit(topology_of(keyed(tmp_path, rows) + "SELECT k, min(v) FROM a GROUP BY k"))
    cluster.advance(2)
    selected = watch_reserves(monkeypatch)
    append(tmp_path / "a.jsonl", [{"id": n, "op": "delete"} for n in (0, *range(400, 500))])
    cluster.advance(3)
    assert logged() == bag([("small", 1), ("large", 500)])
    sizes = Counter([key for reserve in selected for key in reserve["k"].to_pylist()])
    assert sizes == {"small": 20, "large": 608}  # the square root of rows times changes


@pytest.mark.parametrize(("extremes", "has_reserve"), [("min(v)", True), ("min(v), max(v), min(id), max(id)", False)])
def test_a_reserve_for_more_extremes_must_last_longer(tmp_path, cluster, monkeypatch, extremes, has_reserve):
    cluster.submit(topology_of(keyed(tmp_path, [{"id": n, "v": n} for n in range(3000)]) + f"SELECT {extremes} FROM a"))
    cluster.advance(2)
    selected = watch_reserves(monkeypatch)
    append(tmp_path / "a.jsonl", [{"id": n, "op": "delete"} for n in range(100)])
    cluster.advance(3)
    assert logged() == bag([(100,)] if has_reserve else [(100, 2999, 100, 2999)])
    assert bool(selected) == has_reserve


def test_a_failed_call_leaves_no_trace_in_a_reserve(tmp_path, cluster, low_limits, monkeypatch):
    rows = [{"id": n, "v": n // 2} for n in range(100)]
    cluster.submit(topology_of(keyed(tmp_path, rows, columns=KEYED) + "SELECT min(v) FROM a"))
    cluster.advance(2)
    failures, revise = [], SummaryOperator.revise

    def failing(operator, *sides):
        changes = revise(operator, *sides)
        if operator.revision.reserve and failures:
            raise failures.pop()
        return changes

    monkeypatch.setattr(SummaryOperator, "revise", failing)
    for number, lowest in enumerate([0, 1, 1, 2, 2]):
        failures += [OSError("once")] * (number == 2)
        append(tmp_path / "a.jsonl", [{"id": number, "op": "delete"}])
        cluster.advance(3)
        assert (logged(), failures) == (bag([(lowest,)]), [])


def test_extremes_beside_distinct_delete_their_rows(tmp_path, cluster, monkeypatch):
    tables, pages, totals = Tables(tmp_path, Random(0)), watch_records(monkeypatch), aggregates._totals
    with monkeypatch.context() as patch:  # as releases before 0.15.0 have planned it
        patch.setattr(aggregates, "_totals", lambda *arguments, extremes_stay=False: totals(*arguments))
        earlier = topology_of(tables.script + VISITORS)
    cluster.submit(earlier)
    tables.change(40)
    cluster.advance(3)
    assert pages
    cluster.submit(topology_of(tables.script + VISITORS), replace=True)
    tables.change(40)
    cluster.advance(3)
    assert (logged(), pages) == (tables.expected(VISITORS), set())


@pytest.mark.parametrize("seed", SEEDS)
def test_sessions_survive_kills_and_moves(tmp_path, cluster, low_limits, seed):
    result = feed_views(cluster, tmp_path, SESSIONS, seed)
    assert bag(result.rows) == bag(in_duckdb(tmp_path, SESSIONS_IN_DUCKDB))
    assert (result.late, result.dead) == ([], [])


@pytest.mark.parametrize("config", [{}, ON_DISK], ids=["in memory", "on disk"])
def test_the_watermark_reads_only_the_sessions_that_are_due(tmp_path, cluster, monkeypatch, config):
    def make_rows(numbers):
        return [{"id": n, "k": str(n), "t": moment(n)} for n in numbers]

    script = table(tmp_path, "a", make_rows(range(8100)), delay_s=0, follow=True)
    query = "SELECT k FROM SESSION(a, t, INTERVAL 8000 SECOND) GROUP BY k, window_end"
    cluster.submit(topology_of(f"SET buckets = 1; {script}{query}").with_config(config))
    cluster.advance(3)  # the first sessions end, which sorts the backlog once
    reads = count_rows(monkeypatch, SessionOperator, "read")
    for first in (8100, 8110, 8120):
        append(tmp_path / "a.jsonl", make_rows(range(first, first + 10)))
        cluster.advance(1)
    cluster.advance(2)
    assert sorted([int(key) for (key,) in written()]) == list(range(130))
    assert 0 < sum(reads) < 2000


def test_the_rows_of_a_long_session_are_not_written_once_per_gap(tmp_path, cluster, monkeypatch):
    def make_rows(seconds):
        return [{"id": n, "k": key, "t": moment(n)} for n in seconds for key in "xy"]

    script = table(tmp_path, "a", make_rows(range(3000)), delay_s=0, follow=True)
    query = "SELECT k, count(*) FROM SESSION(a, t, INTERVAL 10 SECOND) GROUP BY k, window_end"
    cluster.submit(topology_of(f"SET buckets = 1; {script}{query}"))
    cluster.advance(2)
    sizes, put = [], HoldOperator.put
    monkeypatch.setattr(HoldOperator, "put", lambda *arguments: (sizes.append(len(arguments[-1])), put(*arguments)))
    for first in range(3000, 3120, 10):
        append(tmp_path / "a.jsonl", make_rows(range(first, first + 10)))
        cluster.advance(1)
    append(tmp_path / "a.jsonl", make_rows([9000]))
    cluster.advance(3)
    assert sorted(written()) == [("x", 3120), ("y", 3120)]
    assert sum(sizes) < 4 * 6000


@pytest.mark.parametrize("config", [{}, ON_DISK], ids=["in memory", "on disk"])
def test_a_session_is_remembered_for_one_gap(tmp_path, cluster, monkeypatch, config):
    remembered, open_spans = {}, SessionOperator._open_spans

    def watching(operator):
        stored = open_spans(operator)
        write = stored.write
        stored.write = lambda group, spans: (remembered.update({group: len(spans)}), write(group, spans))
        return stored

    monkeypatch.setattr(SessionOperator, "_open_spans", watching)
    script = table(tmp_path, "a", [], delay_s=0, follow=True) + SESSIONS
    running = cluster.submit(topology_of(script).with_config(config))
    for number, (key, second) in enumerate([("x", 0), ("y", 12), ("x", 9), ("z", 100)]):
        append(tmp_path / "a.jsonl", [{"id": number, "k": key, "t": moment(second)}])
        cluster.advance(2)
    assert [row["id"] for row in outcome(running).late] == [2]
    assert +Counter(remembered) == {'["z"]': 1}


def test_the_restore_sets_timers_to_forget_the_closed_sessions_of_an_earlier_release(tmp_path, cluster, monkeypatch):
    topology = topology_of(table(tmp_path, "a", [], delay_s=0, follow=True) + SESSIONS)
    with monkeypatch.context() as patch:  # releases before 0.15.0 had neither the mark nor the timers
        patch.setattr("rainband.sql.running.operators.sessions.IN_MAP", b"")
        patch.setattr(SessionOperator, "_forget_later", lambda operator, groups: None)
        cluster.submit(topology)
        for number, (key, second) in enumerate([("x", 0), ("y", 100)]):
            append(tmp_path / "a.jsonl", [{"id": number, "k": key, "t": moment(second)}])
            cluster.advance(2)
    forgotten, forget = [], SessionOperator._forget
    monkeypatch.setattr(SessionOperator, "_forget", lambda *arguments: forgotten.append(forget(*arguments)))
    running = cluster.submit(topology, replace=True)
    cluster.advance(2)
    assert (len(forgotten), running.errors()) == (1, ())


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", ["INNER", "FULL", "ANTI"])
def test_a_join_with_a_time_bound_releases_only_the_keys_that_are_due(tmp_path, cluster, low_limits, kind, seed):
    query = f"SELECT a.id, {'a' if kind == 'ANTI' else 'b'}.id FROM a {kind} JOIN a AS b ON {WITHIN}"
    rows = feed_views(cluster, tmp_path, query, seed).rows
    assert bag(rows) == bag([row for row in in_duckdb(tmp_path, query) if -1 not in row])


def test_a_join_with_a_time_bound_does_not_release_all_that_it_keeps(tmp_path, cluster, monkeypatch):
    rows = [{"id": n, "v": n % 3000, "t": moment(n)} for n in range(3010)]
    query = "SELECT b.id FROM a JOIN a AS b ON a.v = b.v AND b.t > a.t AND b.t < a.t + INTERVAL 1 DAY"
    script = table(tmp_path, "a", rows[:3000], delay_s=0, follow=True)
    cluster.submit(topology_of(f"SET buckets = 1; {script}{query}"))
    cluster.advance(2)
    released, release = [], HoldOperator.release

    def counting(operator, since, until, sides):
        released.extend([len(rows) for tables in sides for rows in tables])
        release(operator, since, until, sides)

    monkeypatch.setattr(HoldOperator, "release", counting)
    append(tmp_path / "a.jsonl", rows[3000:])
    cluster.advance(3)
    assert sorted(written()) == [(number,) for number in range(3000, 3009)]
    assert sum(released) < 100
