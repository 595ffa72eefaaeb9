"""A query gives what DuckDB gives for the same rows."""

import re
from pathlib import Path
from random import Random

import pytest

from kit.queries import bag, cluster_to_kill_in, in_duckdb, outcome, random_rows, run, table, topology_of
from rainband.sql import Query, QueryRefused


def queries(name):
    found = Path(__file__).with_name(name).read_text().partition("\n")[2].split(";")[:-1]
    return pytest.mark.parametrize("query", found, ids=range(len(found)))


def tables(folder, dice, sizes=(40, 30), **options):
    streams = [table(folder, name, random_rows(dice, size), **options) for name, size in zip("ab", sizes, strict=True)]
    return "".join(streams) + table(folder, "d", random_rows(dice, 8), delay_s=None)


@queries("streaming.sql")
def test_streaming_queries(tmp_path, query):
    script = tables(tmp_path, Random(1), batch_rows=15) + query
    assert not Query(script.replace("batch_rows", "follow = true, batch_rows")).ends
    expected = in_duckdb(tmp_path, query)
    result = run(script)
    assert expected
    assert (bag(result.rows), result.late, result.dead) == (bag(expected), [], [])


@queries("finite.sql")
def test_queries_over_finite_files(tmp_path, query):
    script = tables(tmp_path, Random(2), batch_rows=25) + query
    rows, expected = run(script).rows, in_duckdb(tmp_path, query)
    assert rows == expected if "ORDER BY" in query else bag(rows) == bag(expected)
    if not re.search("range|median|avg|LIMIT|DISTINCT ON|ASOF|FULL|UNION", query):  # which also run on endless streams
        with pytest.raises(QueryRefused, match=r"^line [45], column \d+: "):
            Query(script.replace("batch_rows", "follow = true, batch_rows"))


@pytest.mark.parametrize(
    ("query", "same"),
    [
        (
            "SELECT window_end, count(*) FROM HOP(a, t, '5 s', '10 s', '-3 s') GROUP BY ALL",
            """WITH moved AS (SELECT t - INTERVAL 2 SECOND AS t FROM a) SELECT window_end + INTERVAL 2 SECOND, count(*)
            FROM HOP(moved, t, INTERVAL 5 SECOND, INTERVAL 10 SECOND) GROUP BY ALL""",
        ),
        (
            """SELECT window_end, k, count(*) AS n FROM TUMBLE(a, t, '10 s') GROUP BY ALL
            QUALIFY rank() OVER (PARTITION BY window_end ORDER BY n) = 1""",
            """SELECT window_end, k, count(*) AS n FROM TUMBLE(a, t, INTERVAL 10 SECOND) GROUP BY 1, 2
            QUALIFY rank() OVER (PARTITION BY window_end ORDER BY n) = 1""",
        ),
        (
            "SELECT id, window_end FROM HOP(a, t, '1 s', '3 s') WHERE epoch_us(window_start) % 2000000 = 0",
            """SELECT id, start + INTERVAL 3 SECOND FROM a, range(TIMESTAMPTZ '2024-02-29 23:59:00Z',
            TIMESTAMPTZ '2024-03-01 00:10:00Z', INTERVAL 2 SECOND) AS r(start)
            WHERE t >= start AND t < start + INTERVAL 3 SECOND""",
        ),
        (
            "SELECT id FROM SESSION(a, t, '5 s') QUALIFY rank() OVER (PARTITION BY k, window_end ORDER BY t, id) = 1",
            "SELECT id FROM a QUALIFY (t - lag(t) OVER (PARTITION BY k ORDER BY t, id) < INTERVAL '5 s') IS NOT TRUE",
        ),
        (
            """CREATE TABLE m (watermark TEXT, t TIMESTAMPTZ);
            INSERT INTO m SELECT id, t FROM a; INSERT INTO m (t) SELECT t FROM b;
            SELECT max(watermark), count(*) FROM TUMBLE(m, t, INTERVAL 10 SECOND) GROUP BY window_end""",
            None,
        ),
    ],
    ids=["offset", "top of all groups", "advice for an uneven hop", "top of a session", "table without a connector"],
)
def test_queries_that_duckdb_spells_otherwise(tmp_path, query, same):
    script = tables(tmp_path, Random(1), batch_rows=15) + query
    assert not Query(script.replace("batch_rows", "follow = true, batch_rows")).ends
    assert bag(run(script).rows) == bag(in_duckdb(tmp_path, same or query))


def test_a_symmetric_between_joins_in_either_order(tmp_path):
    query = "SELECT a.id, b.id FROM a JOIN b ON a.k = b.k AND b.t BETWEEN "
    script = tables(tmp_path, Random(2), batch_rows=5) + query + "SYMMETRIC a.t + INTERVAL 30 SECOND AND a.t"
    assert bag(run(script).rows) == bag(in_duckdb(tmp_path, query + "a.t AND a.t + INTERVAL 30 SECOND"))


def test_empty_input_still_has_a_count(tmp_path):
    query = "SELECT count(*), max(n) FROM (SELECT window_end, count(*) n FROM TUMBLE(a, t, '1 hour') GROUP BY 1)"
    assert run(table(tmp_path, "a", []) + query).rows == [(0, None)]


def random_step(dice, names):
    """A query with the columns k, v and t, over others that have them."""
    one, other = names[-1], dice.choice(names)
    step = dice.choice([2, 5, 10])
    window = f"HOP({{}}, t, INTERVAL {step} SECOND, INTERVAL {step * dice.choice([1, 1, 3])} SECOND)"
    left, right, bound = window.format(one), window.format(other), dice.choice(["window_start", "window_end"])
    aggregate = dice.choice(["count(*)", "sum(v)", "min(v)", "avg(v) * 4", "median(v) * 2", "count(DISTINCT v)"])
    kind, low = dice.choice(["INNER", "LEFT", "RIGHT", "FULL", "SEMI", "ANTI"]), dice.randint(-6, 3)
    pair = "x.k, x.v, x.t" if kind in ("SEMI", "ANTI") else "x.k, x.v - y.v AS v, coalesce(x.t, y.t) AS t"
    within = f"y.t BETWEEN x.t + INTERVAL ({low}) SECOND AND x.t + INTERVAL ({low + dice.randint(0, 9)}) SECOND"
    return dice.choice([
        f"SELECT k, v + 1 AS v, t - INTERVAL 1 SECOND AS t FROM {one} WHERE v IS DISTINCT FROM 3",
        f"SELECT k, v, t FROM {one} UNION ALL SELECT k, v, t FROM {other}",
        f"SELECT k, ({aggregate})::BIGINT AS v, {bound} AS t FROM {left} GROUP BY ALL",
        f"SELECT k, count(v) AS v, max(t) AS t FROM {left} GROUP BY k, {bound} HAVING {aggregate} > 0",
        f"SELECT DISTINCT k, v, {bound} AS t FROM {left}",
        f"SELECT k, v, t FROM {left} QUALIFY rank() OVER (PARTITION BY {bound} ORDER BY v) <= 2",
        f"SELECT {pair} FROM {one} x {kind} JOIN {other} y ON x.k = y.k AND {within}",
        f"SELECT {pair} FROM {left} x {kind} JOIN {right} y ON x.v = y.v AND x.{bound} = y.{bound}",
    ])  # fmt: skip


@pytest.mark.parametrize("seed", range(6))
def test_generated_queries_with_any_batches_and_tasks_and_a_kill(tmp_path, seed):
    dice, names, steps = Random(seed), ["b", "a"], []
    for number in range(dice.randint(1, 3)):
        steps.append(f"s{number} AS ({random_step(dice, names)})")
        names.append(f"s{number}")
    query = f"WITH {', '.join(steps)} FROM {names[-1]}"
    sizes = [dice.choice([0, 20, 20, 30, 30, 30]) for _ in "ab"]
    script = tables(tmp_path, dice, sizes, batch_rows=dice.choice([1, 4, 100]), delay_s=dice.choice([3, 3, 7, None]))
    topology = topology_of(script + query, parallelism=dice.choice([1, 2]), workers=dice.choice([1, 2]))
    with cluster_to_kill_in(seed) as cluster:
        running = cluster.submit(topology)
        turns = iter(range(dice.randrange(40), -1, -1))
        cluster.run(1, until=lambda engine: not next(turns, 0))
        cluster.kill_worker()
        running.wait_drained(60)
        result = outcome(running)
    assert (bag(result.rows), result.late, result.dead) == (bag(in_duckdb(tmp_path, query)), [], []), query
