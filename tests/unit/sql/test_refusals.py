"""What cannot run is refused before the start. In these queries, ^ marks the place that the error must name."""

import pytest

from kit.refusals import refusals_of
from rainband.sql import Query, QueryRefused

TABLES = """CREATE TABLE a (k TEXT, v INT, t TIMESTAMPTZ, WATERMARK FOR t AS t)
    WITH (connector = 'kafka', servers = '127.0.0.1:1');
CREATE TABLE plain (k TEXT, t TIMESTAMPTZ) WITH (connector = 'kafka', servers = '127.0.0.1:1');
CREATE TABLE totals (k TEXT PRIMARY KEY, v INT) WITH (connector = 'sqlite', url = 'sqlite:///unused.db');
"""
REFUSED = {
    "SELECT 'é', ^vv FROM a": 'Try "v"',
    "SELECT k, ^lowr(k) FROM a": "lower",
    "SELECT * FROM ^plan": "Did you mean plain?",
    "SELECT * FROM ^'missing.csv'": "Pass follow = true",
    "SELECT k FROM a WHERE k = ^'open": "never closed",
    "^EXPLAIN SELECT 1": "CREATE VIEW",
    "SELECT k FROM a WHERE v = 1 ^2": "syntax error",
    "SELECT * FROM TABLE(TUMBLE(TABLE a, ^DESCRIPTOR(t), INTERVAL 1 HOUR))": "TUMBLE(table, time, size)",
    "SELECT * FROM TUMBLE(plain, ^t, INTERVAL 1 HOUR)": "WATERMARK FOR",
    "SELECT * FROM TUMBLE(a, ^v, INTERVAL 1 HOUR)": "to_timestamp",
    "SELECT * FROM ^TUMBLE(a, t, INTERVAL 1 MONTH)": "fixed interval",
    "SELECT * FROM ^HOP(a, t, INTERVAL 2 HOUR, INTERVAL 3 HOUR)": "step INTERVAL '3600 s' and WHERE",
    "FROM a ^MATCH_RECOGNIZE (PATTERN (x y))": ".match(pattern",
    "FROM a WHERE t > ^CURRENT_WATERMARK(t)": "--late",
    "SELECT list(k) FROM (FROM a ORDER BY ^v)": "list(x ORDER BY y)",
    "SELECT row_number() OVER () FROM (SELECT k FROM (FROM a ORDER BY ^v))": "OVER (ORDER BY y)",
    "SELECT ARRAY(SELECT k FROM (FROM a ORDER BY ^v))": "the same SELECT",
    "FROM (FROM a ORDER BY ^v) LIMIT 1": "the same SELECT",
    "CREATE TABLE x WITH (connector = 'print'); INSERT INTO x FROM a ORDER BY ^v": "Leave it out",
    "SELECT * FROM a ORDER BY ^t": "QUALIFY",
    "INSERT INTO ^totals SELECT k FROM a": "takes 2 columns",
    "WITH RECURSIVE ^r AS (SELECT 1) FROM r": "recursive",
    "FROM a x FULL JOIN a y ON x.k = y.k AND EXISTS (SELECT ^1 FROM plain WHERE k = x.k)": "Compute it as a column",
    "FROM a, LATERAL (SELECT count(*) FROM plain WHERE k = a.k GROUP BY ROLLUP (^t))": "UNION ALL",
    "FROM a WHERE EXISTS (FROM plain WHERE ^k = a.k COLLATE NOCASE)": "lower()",
    "SELECT count(*) FROM a x LEFT JOIN a y ON x.k = y.k AND ^x.t + to_days(y.v) > now()": "an inner join",
    "SELECT ARRAY(SELECT DISTINCT t FROM plain ORDER BY ^k) FROM a": "the selected column",
    "SELECT (SELECT ^count(*) FROM a x WHERE x.v < a.v) FROM a WHERE random() < 0.5": "computed twice",
    "CREATE TABLE x (k TEXT) WITH (connector = 'kafka', server = ^'x')": "Did you mean servers?",
    "CREATE TABLE x WITH (connector = 'kafka', format = 'debezium'); INSERT INTO ^x FROM a": "cannot be written",
    "FROM TUMBLE(a, ^t AT TIME ZONE 'Asia/Tokyo', INTERVAL 1 DAY)": "TUMBLE(table, t, INTERVAL 1 DAY, 'Asia/Tokyo')",
    "FROM TUMBLE(a, t, INTERVAL 1 DAY, ^'Europe/Berln')": "no time zone",
    "FROM TUMBLE(a, t, INTERVAL 5 MINUTE, ^'Europe/Berlin')": "whole hours",
    "INSERT INTO totals SELECT k, count(*) FROM a WHERE ^hour(t) = hour(now()) GROUP BY k": "cannot be determined",
    "SELECT k, ^now() FROM a GROUP BY k": "arrived AS now()",
    "INSERT INTO totals SELECT k, sum(v) FROM (SELECT *, age(t) x FROM a) WHERE ^x < '1 h' GROUP BY k": "current time",
    "CREATE FUNCTION f AS ^'nowhere.f' LANGUAGE PYTHON": "cannot be imported",
    "PIVOT ^totals ON k USING sum(v)": "ON column IN",
    "CREATE TABLE x (k TEXT) WITH (connector = 'print') ^SELECT k FROM a": "Expecting ;",
    "CREATE VIEW x AS SELECT k FROM a WHERE v = 1 ^2": "syntax error",
    "CREATE TABLE ^x (k TEXT); INSERT INTO x SELECT k FROM a": "no connector",
    "CREATE TABLE x (k TEXT); INSERT INTO x VALUES ('a'); FROM x; INSERT INTO ^x VALUES ('b')": "already read",
    "SELECT 'EMIT CHANGES' FROM a ^EMIT CHANGES": "Remove EMIT",
    "SELECT ^window_start FROM a": "TUMBLE(table, time, size)",
    "FROM TUMBLE(^TABLE a, t, INTERVAL 1 HOUR)": "TUMBLE(table, time, size)",
    "SELECT k FROM (FROM SESSION(a, ^t, INTERVAL 1 HOUR)) GROUP BY k, window_end": "sessions are per group",
    "CREATE TABLE x (k TEXT COMMENT 'key', ^__time DATE)": "Write time",
    "SELECT ^max(v::BIT) FROM TUMBLE(a, t, INTERVAL 1 HOUR) GROUP BY window_end": "VARCHAR",
    "SELECT ^list(k::TIMETZ) FROM TUMBLE(a, t, INTERVAL 1 HOUR) GROUP BY window_end": "VARCHAR",
    "FROM TUMBLE(^a AS x, t, INTERVAL 1 HOUR)": "...) AS alias",
    "FROM TUMBLE(a, ^'t', INTERVAL 1 HOUR)": "not in 'quotes'",
    "CREATE TABLE x WITH (connector = 'print'); INSERT INTO ^x SELECT median(v) FROM a": "op_field = 'op'",
    "SELECT k, ^random() FROM a GROUP BY k": "its deletion",
    "SELECT 1 FROM a x ASOF JOIN ^plain y ON x.t >= y.t": "WATERMARK FOR",
    "FROM a x JOIN ^a FOR SYSTEM_TIME AS OF x.t AS y ON x.k = y.k": "ASOF JOIN a y ON x.k = y.k AND x.t >= y.t",
    "WITH y AS (FROM a) FROM a JOIN ^y FOR SYSTEM_TIME AS OF a.t USING (k)": "ASOF JOIN y ON a.k = y.k AND a.t >= y.t",
    "SELECT 1 FROM a ASOF JOIN (SELECT ^max(t) AS t FROM a) y USING (t)": "Write JOIN LATERAL",
    "FROM TUMBLE((SELECT x.t FROM a x JOIN a USING (k)), ^t, INTERVAL 1 HOUR)": "time bound",
    "FROM TUMBLE((SELECT now() AS p FROM plain), ^p, INTERVAL 1 HOUR)": "arrived AS now()",
    "FROM (VALUES (1), (1)) ORDER BY 1 FETCH FIRST ^1 ROW WITH TIES": "QUALIFY rank()",
    "CREATE TABLE x (k TEXT) WITH (connector = 'webhook', port = 1, delete_if = {'k': 1}); FROM ^x": "no PRIMARY KEY",
    "CREATE TABLE x (k TEXT) WITH (connector = 'webhook', port = 1, ttl_s = 5); FROM ^x": "no watermark",
    "SELECT DISTINCT ON (^k) unnest([v, 1]) FROM a": "Move UNNEST into a subquery",
    "FROM a WHERE (k, v) = ANY (SELECT ^k, v FROM a)": "For IN, write EXISTS",
    "INSTALL ^httpfs": "not supported",
}


@pytest.mark.parametrize("query", REFUSED)
def test_refused_with_place_and_fix(query):
    with pytest.raises(QueryRefused) as refused:
        Query(TABLES + query.replace("^", ""))
    assert str(refused.value).startswith(f"line 5, column {query.index('^') + 1}: ")
    assert REFUSED[query] in str(refused.value)
    assert refused.value.fix


@pytest.mark.slow
@pytest.mark.parametrize(
    "script",
    [
        "".join([f"CREATE VIEW v{n + 1} AS FROM v{n} UNION ALL FROM v{n};" for n in range(30)]) + "FROM v30",
        "WITH " + ", ".join([f"v{n + 1} AS (FROM v{n} UNION FROM v{n})" for n in range(30)]) + " FROM v30",
        "SELECT v AS x0, " + ", ".join([f"x{n} + x{n} AS x{n + 1}" for n in range(40)]) + " FROM v0",
        "SELECT " + " + ".join(["v"] * 2000) + " FROM v0",
    ],
    ids=["views", "with", "aliases", "long sum"],
)
def test_a_short_script_cannot_stand_for_a_huge_query(script):
    with pytest.raises(QueryRefused, match=r"too large|too deeply"):
        Query(TABLES + "CREATE VIEW v0 AS SELECT v FROM a;" + script)


@pytest.mark.parametrize("kind", ["BIGINT", "SMALLINT", "TEXT", "DECIMAL(20, 2)", "DOUBLE"])
def test_the_key_of_a_running_total_may_have_another_type(kind):
    sink = f"CREATE TABLE sums (v {kind} PRIMARY KEY, n INT, seen DATE) WITH (connector = 'print');"
    query = Query(TABLES + sink + "INSERT INTO sums SELECT v, count(*), max(now()) FROM a GROUP BY v")
    assert "sums-totals" in query.explain()


@pytest.mark.parametrize(
    "script",
    [
        "INSERT INTO totals SELECT k, count(*) FROM a GROUP BY k{}",
        "INSERT INTO totals SELECT k, v FROM a{}",
        "CREATE VIEW x AS FROM a{}; SELECT k FROM x",
    ],
)
def test_an_order_that_cannot_matter_leaves_the_plan_as_it_is(script):
    assert Query(TABLES + script.format(" ORDER BY k DESC")).explain() == Query(TABLES + script.format("")).explain()


@pytest.mark.parametrize(
    ("join", "cost"),
    [
        ("JOIN a b ON a.k = b.k", None),
        ("JOIN a b ON a.v < b.v", "all stored rows of the other side"),
        ("LEFT JOIN a b ON a.v = b.v OR a.k = b.k", "all pairs again"),
        ("JOIN a b ON b.t BETWEEN a.t AND a.t + INTERVAL 1 HOUR", "all stored rows of the other side"),
    ],
)
def test_explain_names_the_cost_of_a_join_without_a_key(join, cost):
    lines = Query(f"{TABLES} SELECT a.v FROM a {join}").explain()["result-join"]
    assert [line.endswith(cost) for line in lines if line.startswith("cost:")] == [True] * bool(cost)


def test_rows_age_out_only_where_the_result_changes_anyway():
    recent = "FROM a WHERE t > now() - INTERVAL 1 HOUR"
    passing = Query(TABLES + recent)
    counted = Query(f"{TABLES} INSERT INTO totals SELECT k, count(*) {recent} GROUP BY k")
    assert (passing.ages, passing.changes, counted.ages) == (False, False, True)


@pytest.mark.parametrize(
    ("script", "warning"),
    [
        ("INSERT INTO totals SELECT k, v FROM a WHERE t > now()", "never age out"),
        ("SELECT k FROM a, (SELECT now() AS moment) WHERE t > moment", "only when a task starts"),
    ],
)
def test_what_runs_otherwise_than_it_reads_gets_a_warning(script, warning):
    assert any(warning in text for text in Query(TABLES + script).topology().warnings)


def test_a_submit_refuses_collate_in_the_key_of_a_join():
    topology = Query(f"{TABLES} SELECT a.v FROM a, plain WHERE a.k = plain.k COLLATE NOCASE").topology()
    (problem,) = refusals_of(topology)
    assert "Compare lower() of both sides" in problem


def test_explain_says_what_grows_and_a_rank_in_a_subquery_is_a_top_n():
    ranked = "FROM (SELECT k, rank() OVER (PARTITION BY {} ORDER BY v) AS n FROM {}) WHERE n <= 3"
    assert "  grows with every distinct k" in Query(TABLES + ranked.format("k", "a")).explain()["result-top"]
    per_window = Query(TABLES + ranked.format("window_end", "TUMBLE(a, t, '1 hour')")).explain()
    assert "  window: TUMBLE(t, 3600 s)" in per_window["result-over"]


@pytest.mark.slow
def test_two_results_which_change_are_merged_before_their_table():
    insert = "INSERT INTO totals SELECT k, sum(v) FROM a GROUP BY k HAVING sum(v) {} 5;"
    assert "totals-merge" in Query(TABLES + insert.format("<") + insert.format(">=")).explain()["totals"][-1]
    assert len(Query(TABLES + insert.format("<")).explain()["totals"]) == 1


@pytest.mark.parametrize(
    ("query", "shown"),
    [
        ("SELECT z.k FROM TUMBLE(a, t, INTERVAL 1 MINUTE)", 'Candidate tables: "a"'),
        ("SELECT count(*) FROM a WHERE hour(now()) = (SELECT max(v) FROM a)", "hour(now()) = (SELECT ...) changes"),
        ("SELECT (SELECT sum(a.v) FROM unnest([1])) FROM a", "cannot be split into steps. Compute"),
    ],
)
def test_a_refusal_shows_no_internal_name(query, shown):
    with pytest.raises(QueryRefused) as refusal:
        Query(TABLES + query)
    assert (shown in str(refusal.value), "__" in str(refusal.value)) == (True, False)
