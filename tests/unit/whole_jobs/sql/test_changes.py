"""Once its input is processed, a result that changes is what DuckDB gives for the tables' current rows."""

import os
import re
from base64 import b64encode
from pathlib import Path
from random import Random

import pytest

from kit.changes import DELETE_IF, KEYED, UNAVAILABLE, Edges, Tables, into_sqlite, keyed, logged, stored
from kit.queries import (
    append,
    bag,
    cluster_to_kill_in,
    in_duckdb,
    moment,
    outcome,
    random_rows,
    run,
    table,
    topology_of,
    written,
)
from rainband import RainbandError
from rainband.sql import QueryRefused

QUERIES = Path(__file__).with_name("changing.sql").read_text().partition("\n")[2].split(";")[:-1]
OWN_NAMES = """__hash __weight __time __number __watermark __sequence __rank __copies __copy __total __arrived __stands
    __was __key0 __expires __is_stale __first __0 __l __input __summary
    is_matched_pair op""".split()


@pytest.fixture
def cluster():
    with cluster_to_kill_in() as cluster:
        yield cluster


@pytest.mark.parametrize("query", QUERIES, ids=range(len(QUERIES)))
def test_the_log_adds_up_to_the_result(tmp_path, cluster, query):
    tables = Tables(tmp_path, Random(1))
    running = cluster.submit(topology_of(tables.script + query))
    for count in (0, 12, 2, 12):
        tables.change(count)
        cluster.advance(3)
        assert (logged(), running.errors()) == (tables.expected(query), ())


def random_step(dice, names):
    """A query with the columns k and v, over others that have them."""
    one, other = names[-1], dice.choice(names)
    aggregate = dice.choice(["count(*)", "sum(v)", "min(v)", "max(v)", "median(v) * 2", "count(DISTINCT v)"])
    kind = dice.choice(["INNER", "LEFT", "RIGHT", "FULL", "SEMI", "ANTI"])
    pair = "x.k, x.v" if kind in ("SEMI", "ANTI") else "coalesce(x.k, y.k) AS k, coalesce(x.v - y.v, x.v) AS v"
    operation = dice.choice(["UNION ALL", "UNION", "EXCEPT ALL", "INTERSECT"])
    rank = f"{dice.choice(['row_number', 'rank', 'dense_rank'])}() OVER (PARTITION BY k ORDER BY v DESC)"
    return dice.choice([
        f"SELECT k, v + 1 AS v FROM {one} WHERE v IS DISTINCT FROM 3",
        f"SELECT k, v FROM {one} {operation} SELECT k, v FROM {other}",
        f"SELECT k, ({aggregate})::BIGINT AS v FROM {one} GROUP BY k",
        f"SELECT max(k) AS k, v FROM {one} GROUP BY v HAVING {aggregate} > 1",
        f"SELECT k, v FROM {one} QUALIFY {rank} <= 2",
        f"SELECT k, v FROM {one} ORDER BY v, k LIMIT 4",
        f"SELECT k, count(v) OVER (PARTITION BY k ORDER BY v) AS v FROM {one}",
        f"SELECT {pair} FROM {one} x {kind} JOIN {other} y ON x.k = y.k AND x.v <= y.v",
        f"SELECT {pair} FROM {one} x {kind} JOIN {other} y ON x.v = y.v",
    ])  # fmt: skip


def rewritten_step(dice, names, number):
    """The same, of the kinds that are rewritten into other steps. Successive numbers give each of them."""
    one, other = names[-1], dice.choice(names)
    tie = dice.choice(["y.k = x.k", "y.v = x.v", "y.k = x.k AND y.v < x.v", "y.k IS NOT DISTINCT FROM x.k"])
    inner, maybe = f"FROM {other} y WHERE {tie}", dice.choice(["", "NOT"])
    test = dice.choice([f"{maybe} EXISTS ({inner})", f"v {maybe} IN (SELECT v {inner})", f"v < ALL (SELECT v {inner})"])
    aggregate = dice.choice(["count(*)", "count(v) + 1", "max(v)", "sum(DISTINCT v)"])
    kind = dice.choice(["INNER", "LEFT"])
    window = dice.choice(["TUMBLE(w, t, INTERVAL 2 SECOND)", "HOP(w, t, INTERVAL 2 SECOND, INTERVAL 4 SECOND)"])
    steps = [
        f"SELECT k, v FROM {one} x WHERE {test}",
        f"SELECT k, ({test})::INT AS v FROM {one} x",
        f"SELECT k, (SELECT {aggregate} {inner})::BIGINT AS v FROM {one} x",
        f"SELECT k, z.v FROM {one} x {kind} JOIN LATERAL (SELECT v {inner} ORDER BY v LIMIT 2) z ON true",
        f"SELECT x.k, y.v FROM {one} x {kind} JOIN {other} y ON x.v BETWEEN y.v AND y.v + 1 OR x.k < y.k ORDER BY 1",
        f"""WITH w AS (
            SELECT k, to_timestamp(coalesce(v, 0)) AS t FROM {one} UNION ALL SELECT k, to_timestamp(id) FROM b)
        SELECT max(k) AS k, epoch(window_end)::BIGINT + count(*) AS v FROM {window} GROUP BY window_end""",
    ]
    return steps[number % len(steps)]


def with_any_aliases(dice, query):
    """The same query, in which k and v have names that the planner may use too."""
    k, v = dice.sample(OWN_NAMES, 2)
    views = "".join(
        [f"{name}_named AS (SELECT k AS {k}, v + len(coalesce(tags, [])) AS {v} FROM {name}), " for name in "abs"]
    )
    query = re.sub(r"\b[abskv]\b", lambda found: {"k": k, "v": v}.get(found[0], f"{found[0]}_named"), query)
    return query.replace("WITH ", f"WITH {views}", 1)


@pytest.mark.parametrize("seed", range(60 if os.environ.get("RAINBAND_LONG") else 2))
@pytest.mark.parametrize("variant", ["plain", "at the edges", "rewritten"])
def test_generated_queries_with_any_batches_and_tasks_a_kill_and_a_deploy(tmp_path, seed, variant):
    dice, names, steps, at_the_edges = Random(seed), ["s", "b", "a"], [], variant == "at the edges"
    for number in range(dice.randint(1, 2 if variant == "rewritten" else 3)):
        step = rewritten_step(dice, names, seed + number) if variant == "rewritten" else random_step(dice, names)
        steps.append(f"s{number} AS ({step})")
        names.append(f"s{number}")
    query = f"WITH {', '.join(steps)} SELECT concat(k, '/', v), count(*) FROM {names[-1]} GROUP BY ALL"
    tables = (Edges if at_the_edges else Tables)(tmp_path, dice, batch_rows=dice.choice([3, 100]))
    inserted = query = with_any_aliases(dice, query) if at_the_edges else query
    if at_the_edges and seed % 2:  # a key moves between two INSERTs
        inserted = f"{query} HAVING count(*) = 1; INSERT INTO out {query} HAVING count(*) > 1"

    def version():
        script = tables.script + into_sqlite(tmp_path, "row TEXT PRIMARY KEY, n BIGINT") + inserted
        topology = topology_of(script, parallelism=dice.choice([1, 2]), workers=dice.choice([1, 2]))
        return topology.with_config(dice.choice([{}, {"topology.state.memory.mb": 1}]))

    with cluster_to_kill_in(seed) as cluster:
        running = cluster.submit(version())
        for event in ("none", "kill", "deploy"):
            tables.change(dice.choice([2, 12]))
            cluster.advance(dice.choice([0.5, 1.1]))
            if event == "kill":
                cluster.kill_worker()
            elif event == "deploy":
                running = cluster.submit(version(), replace=True)
            cluster.advance(6)
            assert bag(stored(tmp_path)) == tables.expected(query), (event, query)
        assert not [each for each in running.errors() if "no known row" in each.error]


def test_a_correction_revises_its_sessions_and_a_row_without_a_time_has_no_window(tmp_path, cluster):
    query = "SELECT second(window_start), count(*) FROM {} GROUP BY window_start"
    windows = ["SESSION(a, t, INTERVAL 5 SECOND)", "HOP(a, t, INTERVAL 30 SECOND, INTERVAL 1 MINUTE) WHERE id < 3"]
    rows = [{"id": 1, "t": moment(0)}, {"id": 2}, {"id": 3, "t": moment(4)}, {"id": 4, "t": moment(8)}]
    running = cluster.submit(topology_of(keyed(tmp_path, rows) + " UNION ALL ".join(map(query.format, windows))))
    cluster.advance(3)
    assert logged() == bag([[0, 3], [0, 1], [30, 1]])
    append(tmp_path / "a.jsonl", [{"id": 3, "t": moment(12)}, {"id": 1, **DELETE_IF}])
    cluster.advance(3)
    assert logged() == bag([[8, 2]])
    assert ["belongs to no window" in letter.error for letter in outcome(running).dead] == [True, True]


def test_a_subquery_for_one_value_that_has_several_rows_fails_only_for_its_outer_row(tmp_path, cluster):
    rows = [{"id": 1, "v": 2}, {"id": 2, "v": 3}, {"id": 3, "v": 3}, {"id": 4, "v": 9}, {"id": 5, "v": 9}]
    query = "SELECT id, (SELECT id FROM a y WHERE y.v = x.id) FROM a x WHERE id < 4"
    running = cluster.submit(topology_of(keyed(tmp_path, rows) + query))
    cluster.advance(3)
    assert logged() == bag([[1, None], [2, 1]])
    append(tmp_path / "a.jsonl", [{"id": 3, "v": 1}])
    cluster.advance(3)
    assert logged() == bag([[1, 3], [2, 1], [3, 2]])
    assert ["several rows" in letter.error for letter in outcome(running).dead] == [True]


def test_the_top_is_read_again_when_its_reserve_is_used_up(tmp_path, cluster):
    cluster.submit(
        topology_of(keyed(tmp_path, [{"id": n} for n in range(100)]) + "SELECT id FROM a ORDER BY id LIMIT 2")
    )
    for gone, added, top in [(range(10), [], [10, 11]), (range(10, 70), [200], [70, 71]), (range(70, 100), [], [200])]:
        cluster.advance(2)
        append(tmp_path / "a.jsonl", [*[{"id": n, **DELETE_IF} for n in gone], *[{"id": n} for n in added]])
        cluster.advance(3)
        assert logged() == bag([[n] for n in top])


@pytest.mark.parametrize("large", [1e20, "NaN", "Infinity"])
def test_a_sum_of_floats_forgets_a_deleted_value(tmp_path, cluster, large):
    source = keyed(tmp_path, [{"id": 1, "x": 0.5}, {"id": 2, "x": large}], "id INT PRIMARY KEY, x DOUBLE")
    cluster.submit(topology_of(source + "SELECT sum(x) FROM a"))
    cluster.advance(3)
    append(tmp_path / "a.jsonl", [{"id": 2, **DELETE_IF}])
    cluster.advance(3)
    assert logged() == bag([[0.5]])


def test_a_bad_row_has_one_letter_and_a_function_is_taken_back_as_it_answered(tmp_path, cluster):
    def noise(number: int) -> float:
        return Random().random() / number

    rows = [{"id": 1, "k": "x", "v": 1}, {"id": 2, "k": "2", "v": 0}, {"id": 3, "k": "3", "v": 1}, {"k": "no key"}]
    script = keyed(tmp_path, rows) + "SELECT noise(v) FROM a WHERE k::INT > 0"
    running = cluster.submit(topology_of(script, functions=[noise]))
    cluster.advance(3)
    assert len(logged()) == 1
    append(tmp_path / "a.jsonl", [{"id": n, **DELETE_IF} for n in (1, 2, 3)])
    cluster.advance(3)
    assert (len(logged()), len(outcome(running).dead)) == (0, 3)


def test_of_rows_with_one_key_in_a_sink_the_newest_stands(tmp_path, cluster):
    cluster.submit(
        topology_of(keyed(tmp_path) + into_sqlite(tmp_path, "k TEXT PRIMARY KEY, id INT") + "SELECT k, id FROM a")
    )
    for row, standing in [
        ({"id": 2}, [2]),
        ({"id": 1}, [1]),
        ({"id": 1, **DELETE_IF}, [2]),
        ({"id": 2, **DELETE_IF}, []),
    ]:
        append(tmp_path / "a.jsonl", [{"k": "x", **row}])
        cluster.advance(3)
        assert [number for _, number in stored(tmp_path)] == standing


def test_a_deploy_cannot_change_what_is_computed_from_rows_that_may_be_deleted(tmp_path, cluster):
    script = Tables(tmp_path, Random(1)).script + "SELECT k, median(v) FROM s WHERE v > 1 GROUP BY k HAVING k > 'a'"
    cluster.submit(topology_of(script))
    cluster.advance(1)
    with pytest.raises(RainbandError, match="--drop-state"):
        cluster.submit(topology_of(script.replace("'a'", "'b'")), replace=True)
    cluster.submit(topology_of(script.replace("v > 1", "v > 2")), replace=True)


def mirror(folder, columns, written=None, query="SELECT * FROM a"):
    return topology_of(keyed(folder, columns=columns) + into_sqlite(folder, written or columns) + query)


def test_a_mirror_gains_a_nullable_column_in_a_deploy(tmp_path, cluster):
    append(tmp_path / "a.jsonl", [{"id": n, "k": "old"} for n in range(100)])
    cluster.submit(mirror(tmp_path, "id INT PRIMARY KEY, k TEXT"))
    cluster.advance(3)
    columns = 'id INT PRIMARY KEY, k TEXT, "A note" TEXT, price DECIMAL(9, 2)'
    running = cluster.submit(mirror(tmp_path, columns), replace=True)
    changes = [{"id": 1, "k": "old", "A note": "gift"}, {"id": 100, "A note": "new"}]
    append(tmp_path / "a.jsonl", [*changes, *[{"id": n, **DELETE_IF} for n in range(2, 100)]])
    cluster.advance(3)
    assert sorted(stored(tmp_path)) == [(0, "old", None, None), (1, "old", "gift", None), (100, None, "new", None)]
    assert "NULL in the new column A note, price" in str(running.errors())


@pytest.mark.parametrize(
    ("added", "written", "query"),
    [
        ("note TEXT NOT NULL", "note TEXT", "SELECT id, k, note FROM a"),
        ("note AS upper(k)", "note TEXT", "SELECT id, k, note FROM a"),
        ("note TEXT", "note TEXT", "SELECT id, k, coalesce(note, '') FROM a"),
        ("note TEXT", "note TEXT", "SELECT id, k, note FROM a WHERE note > ''"),
        ("note TEXT", "note TEXT", "SELECT id, upper(k), note FROM a"),
        ("note TEXT", "v INT", "SELECT id, k, v FROM a"),  # the stored rows have values that were never written
    ],
)
def test_a_new_column_that_is_not_null_in_all_stored_rows_is_refused(tmp_path, cluster, added, written, query):
    columns, out = "id INT PRIMARY KEY, k TEXT, v INT", "id INT PRIMARY KEY, k TEXT"
    cluster.submit(mirror(tmp_path, columns, out, "SELECT id, k FROM a"))
    cluster.advance(1)
    with pytest.raises(RainbandError, match="cannot continue"):
        cluster.submit(mirror(tmp_path, f"{columns}, {added}", f"{out}, {written}", query), replace=True)


@pytest.mark.parametrize("options", [{"columns": KEYED}, {}], ids=["with a key", "without"])
def test_rows_are_deleted_after_their_time_to_live(tmp_path, cluster, options):
    source = table(tmp_path, "a", [], delay_s=0, follow=True, ttl_s=10, **options)
    cluster.submit(topology_of(source + "SELECT id FROM a"))
    for times, live in [({1: 0, 2: 5}, [1, 2]), ({3: 10}, [2, 3]), ({1: 16, 4: 2}, [1, 3]), ({5: 60}, [5])]:
        append(tmp_path / "a.jsonl", [{"id": key, "t": moment(second)} for key, second in times.items()])
        cluster.advance(3)
        assert logged() == bag([[key] for key in live])
        cluster.kill_worker()


def test_finite_input_gives_only_the_final_result(tmp_path):
    def event(op, key, day=None):
        schema = {
            "fields": [
                {
                    "field": "after",
                    "fields": [
                        {"field": "paid", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}
                    ],
                }
            ]
        }
        return {
            "schema": schema,
            "payload": {"op": op, "before": {"id": key}, "after": {"id": key, "day": day, "paid": "AQA="}},
        }

    events = [event("c", 9), {"op": "t"}, event("r", 1, 0), event("c", 2), event("u", 1, 1), event("d", 2), {"id": 3}]
    columns = "id INT PRIMARY KEY, day DATE NOT NULL, paid DECIMAL(5, 2)"
    events[0]["payload"]["after"]["day"] = events[3]["payload"]["after"]["day"] = 5
    result = run(
        table(tmp_path, "a", events, columns=columns, delay_s=None, format="debezium")
        + "SELECT id, day::TEXT, paid::TEXT FROM a"
    )
    assert result.rows == [(1, "1970-01-02", "2.56")]
    assert ["not a Debezium change event" in letter.error for letter in result.dead] == [True]


def from_debezium(folder, events, columns, query):
    return run(table(folder, "a", events, columns=columns, delay_s=None, format="debezium") + query)


def test_an_update_of_debezium_may_change_the_key(tmp_path):
    changes = [(None, "a"), (None, "b"), ("a", "c"), ("b", "b")]
    events = [{"op": "u", "before": {"id": 1, "mail": old}, "after": {"id": 1, "mail": new}} for old, new in changes]
    result = from_debezium(tmp_path, events, "mail TEXT PRIMARY KEY", "FROM a")
    assert (sorted(result.rows), result.dead) == ([("b",), ("c",)], [])


@pytest.mark.parametrize(
    ("kind", "value", "mark"),
    [
        ("TEXT NOT NULL", "long", UNAVAILABLE),
        ("JSON", '{"n":1}', UNAVAILABLE),
        ("JSON", '{"n":1}', f'{{"{UNAVAILABLE}":"{UNAVAILABLE}"}}'),
        ("BLOB", "bG9uZw==", b64encode(UNAVAILABLE.encode()).decode()),
        ("INT[]", [1, 2], list(UNAVAILABLE.encode())),
        ("MAP(TEXT, TEXT)", {"a": "b"}, {UNAVAILABLE: UNAVAILABLE}),
    ],
)
def test_a_value_that_debezium_has_left_out_stays(tmp_path, kind, value, mark):
    rows = [("c", 1, 0, value), ("u", 1, 1, mark), ("u", 1, 2, mark), ("c", 2, 0, value), ("u", 3, 0, mark)]
    events = [{"op": op, "after": {"id": key, "n": n, "large": large}} for op, key, n, large in rows]
    columns = f"id INT PRIMARY KEY, n INT, large {kind}, size AS len(large::TEXT)"
    result = from_debezium(tmp_path, events, columns, "SELECT id, n, large, size FROM a")
    updated, untouched = sorted(result.rows)
    assert updated == (1, 2, *untouched[2:])
    assert None not in untouched
    assert ["has not sent the unchanged value of large" in letter.error for letter in result.dead] == [True]


def test_an_update_that_names_no_known_row_degrades_the_topology(tmp_path, cluster):
    events = [{"op": "c", "after": {"id": 1}}, {"op": "u", "after": {"id": 1, "v": 1}}]
    running = cluster.submit(topology_of(keyed(tmp_path, events, delete_if={"k": "x"}, format="debezium") + "FROM a"))
    for findings in ([], [True]):
        cluster.advance(6)
        assert ["{'id': 2}" in each.text for each in running.statistics().health.findings] == findings
        append(tmp_path / "a.jsonl", [{"op": "u", "after": {"id": 2}}])


def test_a_bad_update_in_csv_deletes_the_row_of_its_computed_key(tmp_path):
    (tmp_path / "a.csv").write_text("name,units,op\nA,1,\nB,2,\nC,3,\na,many,\nb,,\n")
    result = run(f"""
        CREATE TABLE a (name TEXT, units INT NOT NULL, low AS lower(name), PRIMARY KEY (low))
        WITH (connector = 'file', path = '{tmp_path}/a.csv', delete_if = {DELETE_IF}); SELECT low, units FROM a""")
    assert (result.rows, len(result.dead)) == ([("c", 3)], 2)


def test_a_source_that_decodes_nothing_is_failing_and_does_not_delete_all_rows(tmp_path, cluster):
    running = cluster.submit(topology_of(keyed(tmp_path, [{"id": n, "v": "x"} for n in range(50)]) + "FROM a"))
    cluster.advance(20)
    assert (len(outcome(running).dead), running.statistics().health.verdict) == (10, "failing")


@pytest.mark.parametrize(
    "query",
    [
        "SELECT period, x FROM a",
        "SELECT max(period), min(x) FROM a GROUP BY id",
        "SELECT period, x FROM a ORDER BY id LIMIT 1",
        "SELECT a.period, b.x FROM a JOIN a b USING (id)",
    ],
)
def test_an_update_to_a_value_that_compares_as_equal_counts(tmp_path, cluster, query):
    script = keyed(tmp_path, columns="id INT PRIMARY KEY, k TEXT, sign INT").replace("TABLE a", "TABLE raw")
    script += "CREATE VIEW a AS SELECT id, k::INTERVAL AS period, 0.0::DOUBLE * sign AS x FROM raw;"
    cluster.submit(topology_of(script + f"SELECT p::TEXT, y::TEXT FROM ({query}) AS t(p, y)"))
    for period, sign, zero in [("30 days", 1, "0.0"), ("1 month", 1, "0.0"), ("1 month", -1, "-0.0")]:
        append(tmp_path / "a.jsonl", [{"id": 1, "k": period, "sign": sign}])
        cluster.advance(3)
        assert logged() == bag([(period, zero)])


def test_a_declared_column_may_have_a_name_that_the_plan_uses(tmp_path, cluster):
    rows = [{"__hash": 1, "__copies": 7}, {"__hash": 2, "__copies": 8}, {"__hash": 1, "__copies": 0}]
    script = keyed(tmp_path, rows, "__hash INT PRIMARY KEY, __copies INT", delete_if={"__copies": 0})
    cluster.submit(topology_of(script + "SELECT * FROM a ORDER BY __copies LIMIT 1"))
    cluster.advance(3)
    assert logged() == bag([(2, 8)])


def test_debezium_writes_json_as_text_and_may_write_names_in_capitals(tmp_path):
    events = [{"op": "c", "after": {"ID": 1, "DAY": 2, "DOC": '{"n": 3}'}}]
    result = from_debezium(tmp_path, events, "id INT PRIMARY KEY, day DATE, doc JSON", "SELECT day(day), doc.n FROM a")
    assert result.rows == [(3, "3")]


WAITING = [
    """SELECT id, lag(v, 2) OVER w, sum(v) OVER w, avg(v) FILTER (v > 0) OVER w, min(v) OVER w, row_number() OVER w,
    first_value(id) OVER w, sum(v) OVER (w ROWS 2 PRECEDING) FROM a WINDOW w AS (PARTITION BY k ORDER BY t, id)""",
    """SELECT id, count(*) OVER (ORDER BY t RANGE INTERVAL 5 SECOND PRECEDING), dense_rank() OVER (ORDER BY t),
    median(v) OVER (PARTITION BY k ORDER BY t) FROM a""",
    "SELECT id FROM a QUALIFY row_number() OVER (PARTITION BY k, v ORDER BY t, id) = 1",
    "SELECT a.id, b.t FROM a ASOF JOIN b ON a.k = b.k AND a.t >= b.t",
    "SELECT a.id, b.t FROM a ASOF LEFT JOIN b ON b.v = a.v AND b.t < a.t",
    "SELECT a.id, b.id FROM a JOIN b USING (k, v)",
    """SELECT id, first_value(id ORDER BY v, id) OVER w, rank(ORDER BY v) OVER w, lag(id ORDER BY v, id) OVER w FROM a
    WINDOW w AS (PARTITION BY k ORDER BY t, id)""",
    "SELECT id, sum(v) OVER (ORDER BY t RANGE INTERVAL 2 SECOND + INTERVAL 3 SECOND PRECEDING) FROM a",
    "SELECT a.id, b.t FROM a ASOF LEFT JOIN b USING (tags, t)",
    """SELECT id, sum(v) OVER (w RANGE INTERVAL 1 SECOND PRECEDING), count(*) OVER (w RANGE INTERVAL 5 SECOND PRECEDING)
    FROM a WINDOW w AS (PARTITION BY k ORDER BY t)""",
]


@pytest.mark.parametrize("query", WAITING, ids=range(len(WAITING)))
def test_results_that_only_append(tmp_path, cluster, monkeypatch, query):
    monkeypatch.setattr("rainband.sql.running.keep.SWEEP_AFTER_ROWS", 0)
    dice = Random(3)
    rows = {name: random_rows(dice, 40) for name in "ab"}
    script = "".join([table(tmp_path, name, [], follow=True, idle_s=10) for name in rows])
    running = cluster.submit(topology_of(script + query, parallelism=2))
    for start in range(0, 40, 10):
        for name, own in rows.items():
            append(tmp_path / f"{name}.jsonl", own[start : start + 10])
        cluster.advance(1.5)
        if start == 10:
            cluster.kill_worker()
    cluster.advance(16)
    assert (bag(written()), outcome(running).late, outcome(running).dead) == (bag(in_duckdb(tmp_path, query)), [], [])


def test_an_asof_join_reads_a_table_with_a_key_as_its_versions(tmp_path):
    versions = [{"id": 1, "v": v, "t": moment(second)} for v, second in [(1, 0), (2, 10), (3, 10)]]
    script = keyed(tmp_path, [*versions, {"id": 2, "t": moment(20)}, {"id": 1, **DELETE_IF}], delay_s=0, follow=False)
    script += table(tmp_path, "s", [{"id": 1, "t": moment(second)} for second in (-1, 5, 15, 25)])
    result = run(script + "SELECT a.v FROM s ASOF LEFT JOIN a USING (id, t)")
    assert (result.rows, result.dead) == ([(None,), (1,), (3,), (None,)], [])


def test_an_asof_join_reads_the_versions_through_a_view(tmp_path, cluster):
    rows = [{"id": 1, "v": 1, "t": moment(0)}, {"id": 1, "v": 2, "t": moment(10)}, {"id": 2, "t": moment(20)}]
    script = keyed(tmp_path, [*rows, {"id": 1, **DELETE_IF}, {"id": 2, "t": moment(30)}], delay_s=0)
    script += table(tmp_path, "s", [{"id": 1, "t": moment(second)} for second in (5, 15, 25)])
    query = "WITH r AS (SELECT t, id, v * 10 AS w FROM a) SELECT w FROM s ASOF JOIN r USING (id, t)"
    cluster.submit(topology_of(script + query))
    cluster.advance(3)
    assert written() == [(10,), (20,)]


def test_a_row_that_the_filter_of_a_view_drops_ends_the_version_of_its_key(tmp_path, cluster):
    versions = [("x", 5, 0), ("y", 1, 1), ("x", 0, 10), ("x", 2, 20), ("x", None, 30), ("x", 1, 40)]
    rows = [{"id": 1, "k": k, "v": v, "t": moment(second)} for k, v, second in versions]
    script = keyed(tmp_path, rows, "id INT, k TEXT, v INT, t TIMESTAMPTZ, PRIMARY KEY (id, k)", delay_s=0)
    script += table(tmp_path, "s", [{"id": 1, "t": moment(second)} for second in (5, 15, 25, 35)])
    query = "SELECT w FROM s ASOF LEFT JOIN (SELECT t, id, 10 // v AS w FROM a WHERE {}) USING (id, t)"
    with pytest.raises(QueryRefused, match="must be the PRIMARY KEY"):
        topology_of(script + query.format("v <> 0"))
    running = cluster.submit(topology_of(script + query.format("v <> 0 AND k = 'x'")))
    cluster.advance(3)
    assert (written(), outcome(running).dead) == ([(2,), (None,), (5,), (None,)], [])


@pytest.mark.parametrize("form", ["delete_if", "debezium"])
def test_a_deletion_ends_its_own_version_in_an_asof_join_beside_the_key(tmp_path, form):
    def put(key, second):
        row = {"id": key, "k": "x" if key < 9 else "z", "v": key, "t": moment(second)}
        return {"op": "c", "after": row} if form == "debezium" else row

    def delete(key):
        return {"op": "d", "before": {"id": key}} if form == "debezium" else {"id": key, **DELETE_IF}

    events = [put(1, 0), put(2, 10), put(9, 20), delete(1), put(9, 30), delete(2), put(9, 40)]
    options = {"format": "debezium"} if form == "debezium" else {"delete_if": DELETE_IF}
    script = table(tmp_path, "a", events, columns=KEYED, delay_s=0, **options)
    script += table(tmp_path, "s", [{"k": "x", "t": moment(second)} for second in (5, 15, 25, 35)])
    result = run(script + "SELECT a.v FROM s ASOF LEFT JOIN a USING (k, t)")
    assert (result.rows, result.dead) == ([(1,), (2,), (2,), (None,)], [])


def test_not_in_with_several_values_needs_a_difference_that_is_not_null(tmp_path, cluster):
    pairs = [("x", 1), ("x", 2), ("y", 2), ("x", None), ("y", None), (None, None)]
    script = table(tmp_path, "s", [{"id": n, "k": k, "v": v} for n, (k, v) in enumerate(pairs)], delay_s=None)
    cluster.submit(topology_of(script + keyed(tmp_path) + "SELECT id FROM s WHERE (k, v) NOT IN (SELECT k, v FROM a)"))
    for row, left in [({"k": "x", "v": 1}, [1, 2, 4]), ({"k": "x"}, [2, 4]), ({}, []), (DELETE_IF, range(6))]:
        append(tmp_path / "a.jsonl", [{"id": 1, **row}])
        cluster.advance(3)
        assert logged() == bag([[n] for n in left])


@pytest.mark.parametrize("batch_rows", [1, 100])
def test_a_truncate_ends_all_versions_of_an_asof_join(tmp_path, batch_rows):
    def put(key, second):
        return {"op": "c", "after": {"id": key, "v": second, "t": moment(second)}}

    events = [put(1, 0), put(2, 5), put(3, 10), {"op": "t"}, put(2, 10), put(1, 20), put(4, 1)]
    script = table(tmp_path, "a", events, columns=KEYED, delay_s=0, format="debezium", batch_rows=batch_rows)
    script += table(tmp_path, "s", [{"id": key, "t": moment(second)} for second in (7, 15, 25) for key in (1, 2, 3)])
    result = run(script + "SELECT second(s.t), id, a.v FROM s ASOF JOIN a USING (id, t)", parallelism=2)
    assert sorted(result.rows) == [(7, 1, 0), (7, 2, 5), (15, 2, 10), (25, 1, 20), (25, 2, 10)]
    assert ([late["id"] for late in result.late], result.dead) == ([4], [])
