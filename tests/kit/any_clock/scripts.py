"""SQL scripts. `a` and `b` are files, `keyed` is `b` with a key and deletions, and `static` is `b` in a database."""

import sqlite3
from collections import Counter
from contextlib import closing
from dataclasses import asdict

from kit.any_clock.inputs import Job, Lines
from kit.any_clock.models import (
    count_windows,
    looked_up,
    model_asof,
    model_latest,
    model_left_join,
    model_totals,
    newest,
)
from rainband.sql import Query

TIMED = "k BIGINT, n BIGINT, t TIMESTAMPTZ, WATERMARK FOR t AS t"
NEARBY = "a.k = b.k AND b.t BETWEEN a.t - INTERVAL 4 SECOND AND a.t + INTERVAL 12 SECOND"


def script(query):
    def build(run):
        paths = {
            name: run.write_files(name, [asdict(row) for row in run.rows[name]], 3 if run.is_slow else 1)
            for name in "ab"
        }
        changes = [asdict(row) | {"op": "delete" if row.n % 7 == 0 else "update"} for row in run.rows["b"]]
        keyed_path = run.write_files("keyed", changes, 1)
        with closing(sqlite3.connect(run.folder / "static.db")) as database, database:
            database.execute("CREATE TABLE static (k INTEGER, n INTEGER)")
            database.executemany("INSERT INTO static VALUES (?, ?)", newest(run.rows["b"]).items())
        text = f"""
            CREATE TABLE a ({TIMED}) WITH (connector = 'file', path = '{paths["a"]}');
            CREATE TABLE b ({TIMED}) WITH (connector = 'file', path = '{paths["b"]}');
            CREATE TABLE keyed (k BIGINT PRIMARY KEY, n BIGINT)
            WITH (connector = 'file', path = '{keyed_path}', delete_if = {{'op': 'delete'}});
            CREATE TABLE static (k BIGINT, n BIGINT)
            WITH (connector = 'sqlite', url = 'sqlite:///{run.folder}/static.db');
            CREATE TABLE cached (k BIGINT, n BIGINT)
            WITH (connector = 'sqlite', url = 'sqlite:///{run.folder}/static.db', table = 'static', cache_s = 60);
            SELECT to_json([x, y])::TEXT AS text FROM ({query}) AS result(x, y)"""
        topology = Query(text).topology("job", show=Lines(str(run.results)), parallelism=run.workers)
        return topology.with_config({"topology.workers": run.workers})

    return build


def current(b):
    return {key: n for key, n in newest(b).items() if n % 7}


JOBS = {
    "sql_static": Job(script("SELECT a.n, s.n FROM a LEFT JOIN static s ON a.k = s.k"), model_latest),
    "sql_lookup": Job(script("SELECT a.n, s.n FROM a LEFT JOIN cached s ON a.k = s.k"), model_latest),
    "sql_updating": Job(
        script("SELECT a.n, s.n FROM a LEFT JOIN keyed s ON a.k = s.k"), lambda a, b, c: looked_up(a, current(b))
    ),
    "sql_interval": Job(script(f"SELECT a.n, b.n FROM a LEFT JOIN b ON {NEARBY}"), model_left_join),
    "sql_asof": Job(script("SELECT a.n, b.n FROM a ASOF LEFT JOIN b ON a.k = b.k AND a.t >= b.t"), model_asof),
    "sql_subquery": Job(script("SELECT n, (SELECT sum(n)::BIGINT FROM b WHERE b.k = a.k) FROM a"), model_totals),
    "sql_anti_join": Job(
        script("SELECT k, count(*) FROM a WHERE k NOT IN (SELECT k FROM keyed) GROUP BY k"),
        lambda a, b, c: Counter(row.k for row in a if row.k not in current(b)).items(),
    ),
    "sql_windows": Job(
        script(
            "WITH u AS (FROM a UNION ALL FROM b)"
            " SELECT k, count(*) FROM TUMBLE(u, t, INTERVAL 60 SECOND) GROUP BY k, window_start"
        ),
        lambda a, b, c: [(key, count) for key, _, count in count_windows(a + b, 60, 60)],
    ),
}
