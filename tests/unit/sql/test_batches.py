"""What makes small batches cheap, and keeps large ones small."""

import pickle
import weakref
from itertools import pairwise

import pyarrow as pa
import pytest

from kit.queries import append, cluster_to_kill_in, outcome, table, topology_of
from rainband.sql.database import connect
from rainband.sql.running.execution.statements import RUNS_BEFORE_KEEPING, Statement
from rainband.sql.running.tables import by_bucket

USUAL = """n, n::TEXT AS "a ""b"" c", n / 2, n::DECIMAL(9, 2), n::HUGEINT, n > 1, to_timestamp(n), epoch_ms(n)::DATE,
    epoch_ms(n)::TIMESTAMP_NS, to_days(n), [n], [n]::INT[1], {'a': {'b': [n]}}, (n, 1), MAP {'a': n}, n::TEXT::BLOB"""


@pytest.mark.parametrize("values", [USUAL, "'a'::ENUM ('a', 'b')"], ids=["usual", "rare"])
def test_a_kept_plan_gives_what_a_scan_gives(values):
    connection = connect()
    table = connection.sql(f"SELECT {values} FROM (VALUES (1), (NULL), (3)) AS numbers(n)").to_arrow_table()
    statement = Statement(connection, "SELECT * FROM given")
    for rows in [*[table] * RUNS_BEFORE_KEEPING, table[1:], table[:0], pa.concat_tables([table, table])]:
        assert statement.run({"given": rows}).to_arrow_table() == statement.scan({"given": rows}).to_arrow_table()
    assert bool(statement.kept) == (values == USUAL)


def test_a_kept_plan_does_not_keep_the_time():
    statement, tables = Statement(connect(), "SELECT now() FROM given"), {"given": pa.table({"n": [1]})}
    assert len({statement.run(tables).fetchall()[0] for _ in range(10)}) == 10


def test_each_scan_reads_its_own_table_whatever_had_that_name_before():
    connection = connect()
    pairs = Statement(connection, "SELECT a.n, b.n FROM given a JOIN given b ON a.n < b.n")
    other = Statement(connection, "SELECT * FROM given")
    assert pairs.scan({"given": pa.table({"n": [1, 2]})}).fetchall() == [(1, 2)]
    assert other.scan({"given": pa.table({"word": ["a"], "n": [0.5]})}).fetchall() == [("a", 0.5)]
    assert pairs.scan({"given": pa.table({"n": [4, 3]})}).fetchall() == [(3, 4)]


def test_a_scan_does_not_keep_its_table():
    statement = Statement(connect(), "SELECT sum(n) FROM given")
    table = pa.table({"n": [1, 2]})
    reference = weakref.ref(table)
    assert statement.scan({"given": table}).fetchall() == [(3,)]
    del table
    assert reference() is None


@pytest.mark.parametrize("chunks", [1, 2])
def test_a_checkpoint_saves_the_rows_of_a_bucket_without_the_others(chunks):
    table = pa.concat_tables([pa.table({"key": range(10_000)})] * chunks)
    assert sum([len(pickle.dumps(rows)) for _, rows in by_bucket(table, ["key"], 8)]) < 1.2 * table.nbytes


@pytest.mark.parametrize(
    ("data", "bad"), [("a b\n\n é \nz\n".encode(), 0), (b"a\r\n\r\nb\r\n", 0), ("é\n".encode() + b"\xff\nb\n", 1)]
)
def test_lines_in_arrow_are_those_of_the_source(tmp_path, data, bad):
    (path := tmp_path / "text.txt").write_bytes(data)
    text = f"CREATE TABLE t (line TEXT) WITH (connector = 'file', path = '{path}', follow = true); FROM t"
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(text))
        cluster.advance(5)
        found = outcome(running)
    assert found.rows == [(line.decode(),) for line in data.splitlines() if line != b"\xff"]
    assert len(found.dead) == bad


@pytest.mark.slow
def test_a_backlog_in_many_files_gives_few_updates(tmp_path):
    for number in range(12):
        (tmp_path / f"{number}.txt").write_text("a\nb\n" * 10_000)
    text = f"""CREATE TABLE t (line TEXT) WITH (connector = 'file', path = '{tmp_path}/*.txt', follow = true);
        SELECT line, count(*) FROM t GROUP BY line"""
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(text))
        cluster.advance(5)
        counts = [count for line, count, change in outcome(running).rows if (line, change) == ("a", "insert")]
    assert counts[-1] == 120_000
    assert max([after - before for before, after in pairwise(counts)]) > 50_000


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["BIGINT", "DECIMAL(9, 0)"])
def test_running_sums_are_exact_beyond_64_bits(tmp_path, kind):
    value = 999_999_999 if "9" in kind else (1 << 63) - 1
    text = table(tmp_path, "t", [{"k": "a", "v": value}], delay_s=None, columns=f"k TEXT, v {kind}", follow=True)
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(f"{text} SELECT k, sum(v), max(v) FROM t GROUP BY k"))
        for rows in ([value], [value, value], [None], [-value]):
            cluster.advance(3)
            append(tmp_path / "t.jsonl", [{"k": "a", "v": v} for v in rows])
        cluster.advance(3)
        inserted = [row[1:3] for row in outcome(running).rows if row[-1] == "insert"]
    assert inserted == [(times * value, value) for times in (1, 2, 4, 3)]


def test_the_path_of_a_csv_file_need_not_be_in_its_header(tmp_path):
    (path := tmp_path / "sales.csv").write_text("cents\n300\n")
    text = f"CREATE TABLE t (path TEXT, cents INT) WITH (connector = 'file', path = '{path}', metadata = ['path'])"
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(f"{text}; FROM t"))
        cluster.advance(5)
        assert outcome(running).rows == [(str(path), 300)]
