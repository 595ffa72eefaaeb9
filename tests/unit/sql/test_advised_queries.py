"""A query that follows the advice of a refusal gives the rows that DuckDB gives for the refused one."""

from random import Random
from typing import NamedTuple

import pytest

from kit.changes import Tables, logged
from kit.queries import Collect, append, bag, cluster_to_kill_in, in_duckdb, moment, random_rows, table, written
from rainband.sql import Query, QueryRefused


class Advice(NamedTuple):
    refused: str
    words: str  # of the advice
    advised: str


def lateral(join, conditions, order="r.t DESC", right="r"):
    match = f"FROM {right} AS r WHERE {conditions} ORDER BY {order} LIMIT 1"
    return f"SELECT l.id, r.id FROM l {join} LATERAL ({match}) r ON true"


BEFORE = "l.k = r.k AND l.t >= r.t"
AFTER = "l.k = r.k AND l.t <= r.t"
NEWEST = "(SELECT k, max(t) AS t, max(id) AS id FROM r GROUP BY k)"
ASOF = {
    "a filter on the right side": Advice(
        f"SELECT l.id, r.id FROM l ASOF LEFT JOIN r ON {BEFORE} AND r.v > 2",
        "Filter the right side in a view or subquery",
        f"SELECT l.id, r.id FROM l ASOF LEFT JOIN (FROM r WHERE v > 2) r ON {BEFORE}",
    ),
    "a filter on the left side": Advice(
        f"SELECT l.id, r.id FROM l ASOF LEFT JOIN r ON {BEFORE} AND l.v > 2",
        "Write LEFT JOIN LATERAL",
        lateral("LEFT JOIN", f"{BEFORE} AND l.v > 2"),
    ),
    "a condition on both sides": Advice(
        f"SELECT l.id, r.id FROM l ASOF JOIN r ON {BEFORE} AND l.v <> r.v",
        "Write JOIN LATERAL",
        lateral("JOIN", f"{BEFORE} AND l.v <> r.v"),
    ),
    "the next row": Advice(
        f"SELECT l.id, r.id FROM l ASOF JOIN r ON {AFTER}", "leave out DESC", lateral("JOIN", AFTER, order="r.t")
    ),
    "an updating right side": Advice(
        f"SELECT l.id, r.id FROM l ASOF LEFT JOIN {NEWEST} r ON {BEFORE}",
        "Write LEFT JOIN LATERAL",
        lateral("LEFT JOIN", BEFORE, right=NEWEST),
    ),
    "an anti join": Advice(
        f"SELECT id FROM l ASOF ANTI JOIN r ON {BEFORE}", "Leave out ASOF", f"SELECT id FROM l ANTI JOIN r ON {BEFORE}"
    ),
    "a right join": Advice(
        f"SELECT l.id, r.id FROM l ASOF RIGHT JOIN r ON {BEFORE}",
        "Write ASOF JOIN, and add the unmatched rows",
        f"""WITH pairs(id, partner) AS (SELECT l.id, r.id FROM l ASOF JOIN r ON {BEFORE})
            FROM pairs UNION ALL SELECT NULL, id FROM r ANTI JOIN pairs ON partner = r.id""",
    ),
}
PAIRS = "SELECT k, v FROM b WHERE id < 4 AND v IS NOT NULL"
OTHERS = {
    "a right join after a comma": Advice(
        "SELECT d.id, a.id, b.id FROM d, a RIGHT JOIN b ON a.v = b.v",
        r"FROM a, \(b RIGHT JOIN c",
        "SELECT d.id, a.id, b.id FROM d, (a RIGHT JOIN b ON a.v = b.v)",
    ),
    "DISTINCT ON with QUALIFY": Advice(
        "SELECT DISTINCT ON (k) k, id FROM a QUALIFY rank() OVER (ORDER BY id) > 3 ORDER BY k, id",
        "Move QUALIFY into a subquery",
        "SELECT DISTINCT ON (k) k, id FROM (FROM a QUALIFY rank() OVER (ORDER BY id) > 3) ORDER BY k, id",
    ),
    "DISTINCT ON with UNNEST": Advice(
        "SELECT DISTINCT ON (k) k, unnest([id, id + 100]) AS n FROM a ORDER BY k, n",
        "Move UNNEST into a subquery",
        "SELECT DISTINCT ON (k) k, n FROM (SELECT k, unnest([id, id + 100]) AS n FROM a) ORDER BY k, n",
    ),
    "a subquery in the ON of a full join": Advice(
        "SELECT a.id, b.id FROM a FULL JOIN b ON a.id = b.id AND a.v > (SELECT avg(v) FROM s)",
        "Compute it as a column",
        """SELECT a.id, b.id FROM (SELECT *, (SELECT avg(v) FROM s) AS mean FROM a) a
            FULL JOIN b ON a.id = b.id AND a.v > mean""",
    ),
    "outer columns in a right join": Advice(
        "SELECT id, (SELECT count(*) FROM (FROM b WHERE b.v = a.v) b RIGHT JOIN s ON b.id = s.id) FROM a",
        "Swap its sides",
        "SELECT id, (SELECT count(*) FROM s LEFT JOIN (FROM b WHERE b.v = a.v) b ON b.id = s.id) FROM a",
    ),
    "outer columns in a full join": Advice(
        "SELECT id, (SELECT count(*) FROM (FROM b WHERE b.v = a.v) b FULL JOIN s ON b.k = s.k) FROM a",
        "UNION ALL and NOT EXISTS",
        """SELECT id, (SELECT count(*) FROM (SELECT 1 FROM (FROM b WHERE b.v = a.v) b LEFT JOIN s ON b.k = s.k
            UNION ALL SELECT 1 FROM s WHERE NOT EXISTS (FROM b WHERE b.v = a.v AND b.k = s.k))) FROM a""",
    ),
    "outer columns in parentheses": Advice(
        "SELECT a.id, b.id FROM a LEFT JOIN (b JOIN s ON b.id = s.id AND b.v = a.v) ON true",
        r"LATERAL \(SELECT",
        "SELECT a.id, b.id FROM a LEFT JOIN LATERAL (SELECT b.id FROM b JOIN s ON b.id = s.id AND b.v = a.v) b ON true",
    ),
    "IN with several columns": Advice(
        f"SELECT id FROM s WHERE id = 0 OR (k, v) IN ({PAIRS})",
        "For IN, write EXISTS",
        f"SELECT id FROM s WHERE id = 0 OR EXISTS (SELECT 1 FROM ({PAIRS}) p WHERE p.k = s.k AND p.v = s.v)",
    ),
    "NOT IN with several columns": Advice(
        f"SELECT id FROM s WHERE id = 0 OR (k, v) NOT IN ({PAIRS})",
        "IS NOT FALSE",
        f"""SELECT id FROM s WHERE id = 0
            OR NOT EXISTS (SELECT 1 FROM ({PAIRS}) p WHERE (p.k = s.k AND p.v = s.v) IS NOT FALSE)""",
    ),
    "a positional join": Advice(
        "SELECT s.id, d.id FROM s POSITIONAL JOIN d",
        "FULL JOIN by that",
        """SELECT s.id, d.id FROM (SELECT id, row_number() OVER (ORDER BY id) AS n FROM s) s
            FULL JOIN (SELECT id, row_number() OVER (ORDER BY id) AS n FROM d) d USING (n)""",
    ),
    "a window after a join": Advice(
        """WITH j AS (SELECT x.t FROM s x JOIN s y USING (v))
            SELECT epoch(window_start), count(*) FROM TUMBLE(j, t, INTERVAL 7 DAY) GROUP BY ALL""",
        r"time_bucket\(size, time, TIMESTAMP '1970-01-01'\)",
        """SELECT epoch(time_bucket(INTERVAL 7 DAY, x.t, TIMESTAMP '1970-01-01')), count(*)
            FROM s x JOIN s y USING (v) GROUP BY ALL""",
    ),
    "a collation": Advice(
        "SELECT count(*) FROM a GROUP BY if(v > 2, upper(k), k) COLLATE NOCASE",
        r"Use lower\(\)",
        "SELECT count(*) FROM a GROUP BY lower(if(v > 2, upper(k), k))",
    ),
    "grouping sets in a subquery": Advice(
        "SELECT a.id, n FROM a, LATERAL (SELECT count(*) AS n FROM b WHERE b.k = a.k GROUP BY GROUPING SETS (v, id))",
        "with UNION ALL between them",
        """SELECT a.id, n FROM a, LATERAL (SELECT count(*) AS n FROM b WHERE b.k = a.k GROUP BY v
            UNION ALL SELECT count(*) FROM b WHERE b.k = a.k GROUP BY id)""",
    ),
    "an order outside of its aggregate": Advice(
        "SELECT list(id) FROM (FROM a ORDER BY id DESC)",
        r"list\(x ORDER BY y\)",
        "SELECT list(id ORDER BY id DESC) FROM a",
    ),
    "an order outside of its limit": Advice(
        "SELECT id FROM (FROM a ORDER BY id DESC) LIMIT 3",
        "in the same SELECT",
        "SELECT id FROM a ORDER BY id DESC LIMIT 3",
    ),
    "a pivot": Advice(
        "SELECT * FROM (PIVOT (SELECT k, v FROM a) ON k IN ('a', 'b') USING sum(v))",
        "aggregates with FILTER",
        "SELECT sum(v) FILTER (k = 'a'), sum(v) FILTER (k = 'b') FROM a",
    ),
}


def follow_advice(script, advice):
    """Check the refusal, and return the rows of the advised query."""
    with pytest.raises(QueryRefused, match=advice.words):
        Query(script + advice.refused)
    query = Query(script + advice.advised)
    with cluster_to_kill_in() as cluster:
        cluster.submit(query.topology(show=Collect()))
        cluster.advance(4)
    rows = logged() if query.changes else bag(written())
    assert rows
    return rows


@pytest.mark.slow
@pytest.mark.parametrize("advice", ASOF.values(), ids=ASOF)
def test_the_advice_for_an_asof_join_gives_its_rows(tmp_path, advice):
    dice = Random(1)
    script = ""
    for name in "lr":
        rows = [{**row, "t": moment(row["id"] * 2)} for row in random_rows(dice, 30)]
        append(tmp_path / f"{name}.jsonl", rows)
        closing_row = {"id": -1, "t": moment(9000)}  # moves the watermark
        script += table(tmp_path, f"all_{name}", [*rows, closing_row], follow=True)
        script += f"CREATE VIEW {name} AS FROM all_{name} WHERE id >= 0;"
    assert follow_advice(script, advice) == bag(in_duckdb(tmp_path, advice.refused))


@pytest.mark.slow
@pytest.mark.parametrize("advice", OTHERS.values(), ids=OTHERS)
def test_the_advice_gives_the_rows_of_the_refused_query(tmp_path, advice):
    tables = Tables(tmp_path, Random(1))
    tables.change(25)
    assert follow_advice(tables.script, advice) == tables.expected(advice.refused)


@pytest.mark.parametrize(("size", "words"), [("5 MINUTE", "same moments"), ("30 MINUTE", "distance from UTC")])
def test_only_short_windows_are_alike_in_all_zones(tmp_path, size, words):
    with pytest.raises(QueryRefused, match=words):
        Query(table(tmp_path, "a", [], follow=True) + f"FROM TUMBLE(a, t, INTERVAL {size}, 'Asia/Kathmandu')")
