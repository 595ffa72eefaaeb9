"""Results that reach a sink as tables: the same values, counts and dead letters as rows, within the same limits."""

import json
import pickle
import sqlite3
from contextlib import closing
from random import Random

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from kit.result_paths import PATHS, result_path
from rainband import LocalCluster
from rainband.sinks import FileSink
from rainband.sql import Query
from rainband.sql.running import outlet
from rainband.state.packed_lists import pack_list
from rainband.topology.rows.table_rows import TableRows, join_tables, taking_tables
from rainband.topology.tuples import Source, Tuple
from rainband.worker.bolts.sinks import processor as sinks

VALUES = {
    "BIGINT": [0, -1, 2**63 - 1, -(2**63), 2**53 + 1],
    "SMALLINT": [1, -32768, 32767],
    "UBIGINT": [0, 2**64 - 1],
    "TEXT": ["", 'a "quote", \\', "Zürich 😀", "line\nbreak", "\u2028", "../x"],
    "DOUBLE": [0.0, "-0.0", 1e16, 5e-324, 0.1, "NaN", "-Infinity"],
    "FLOAT": [0.1, 19.99, 3.4e38],
    "BOOLEAN": [True, False],
    "BLOB": ["", r"\xFF\x00a"],
    "DECIMAL(12,2)": ["0.00", "-0.01", "9999999999.99", "100"],
    "DECIMAL(38,18)": ["0", "0.000000000000000001", "-99999999999999999999.999999999999999999"],
    "DATE": ["2026-02-28", "0001-01-02", "1969-12-31"],
    "TIMESTAMP": ["2026-03-29 02:30:00", "1969-12-31 23:59:59.999999", "9999-12-29 23:59:59.5"],
    "TIMESTAMPTZ": ["2026-10-25T02:30:00+02:00", "1900-01-01T00:00:00.000001-09:30"],
    "TEXT[]": ["[]", "[a, NULL]"],
    "FLOAT[]": ["[0.1]", "[]"],
}
SINKS = {
    "json": "connector = 'file', path = '{out}'",
    "json-ms": "connector = 'file', path = '{out}', format = 'json', times = 'ms'",
    "json-folders": "connector = 'file', path = '{out}', partition_by = ['c0']",
    "csv": "connector = 'file', path = '{out}', format = 'csv'",
    "parquet": "connector = 'file', path = '{out}', format = 'parquet'",
    "parquet-folders": "connector = 'file', path = '{out}', format = 'parquet', partition_by = ['c0', 'c1']",
    "sqlite": "connector = 'sqlite', url = 'sqlite:///{out}/results.db'",
    "delta": "connector = 'delta', path = '{out}', commit_s = 1",
}
SOURCE = Source("rows", "default", 3, ("id", "item"), number=5)


def make_rows(count):
    return TableRows(pa.table({"id": range(count), "item": ["tea"] * count}), SOURCE)


def test_a_row_has_one_tuple_in_all_slices():
    rows = make_rows(10)
    refused = rows[2:8][1:][0]
    assert refused.values == (3, "tea")
    assert list(rows)[3] is refused is rows[-7]
    assert [tup["id"] for tup in rows[::-4]] == [9, 5, 1]
    assert list(rows[4:4]) == []


def test_a_checkpoint_has_ordinary_rows_and_only_those_of_a_slice():
    data = pickle.dumps(pack_list([(5, 3, (-1, "jam")), make_rows(10_000)[7:9], b"packed"]))
    assert pickle.loads(data) == [(5, 3, (-1, "jam")), (5, 3, (7, "tea")), (5, 3, (8, "tea")), b"packed"]
    assert b"rainband" not in data
    assert len(data) < 2000


@pytest.mark.parametrize(
    ("values", "count", "is_table"),
    [((-1, None), 1, True), ((-1, None), 3, False), ((-1.0, "jam"), 1, False), (("x", "jam"), 1, False)],
)
def test_a_few_tuples_join_the_tables_of_their_batch_unless_they_would_change(values, count, is_table):
    first, last = [Tuple((make_rows(10), 0.0), SOURCE) for _ in range(2)]
    batch = join_tables([first, *[Tuple(values, SOURCE)] * count, last])
    rows = [(number, "tea") for number in range(10)]
    assert isinstance(batch, TableRows) == is_table
    assert repr([tup.values for tup in batch]) == repr([*rows, *[values] * count, *rows])


def read_output(sink, out):
    if sink == "sqlite":
        with closing(sqlite3.connect(out / "results.db")) as database:
            return sorted(line for line in database.iterdump() if "rainband_batches" not in line)
    lines = set()
    for path in filter(lambda path: path.is_file(), out.rglob("*.parquet" if sink == "delta" else "[!.]*")):
        if path.suffix == ".parquet":
            table = pq.ParquetFile(path).read()
            content = [str(table.schema), *table.to_pylist()]
        else:
            content = path.read_bytes().split(b"\n")
        lines |= {f"{path.parent.relative_to(out)} {line!r}" for line in content}
    return sorted(lines)


def make_topology(folder, sink, select="SELECT * FROM given", columns="id BIGINT", options=""):
    (folder / "out").mkdir(exist_ok=True)
    script = f"""CREATE TABLE given ({columns}) WITH (connector = 'file', path = '{folder}/in/*.jsonl'{options});
        CREATE TABLE results WITH ({SINKS[sink].format(out=folder / "out")});
        INSERT INTO results {select}"""
    return Query(script).topology("paths")


def write_input(folder, rows, name="0"):
    (folder / "in").mkdir(parents=True, exist_ok=True)
    (folder / f"in/{name}.jsonl").write_text("".join([json.dumps(row) + "\n" for row in rows]))


def read_ids(folder):
    return sorted([json.loads(line)["id"] for path in folder.glob("out/*.jsonl") for line in path.read_text().split()])


def run_twice(folder, path, sink, rows, **query):
    """The second file comes after the sink has created its table."""
    write_input(folder, rows)
    with result_path(path) as tables, LocalCluster(supervisors=1, virtual_clock=True) as cluster:
        running = cluster.submit(make_topology(folder, sink, options=", follow = true", **query))
        cluster.advance(4)
        write_input(folder, rows[::-1], "1")
        cluster.advance(4)
        components = running.statistics().components
        letters = sorted([(each.component, each.error, repr(each.values)) for each in running.dead_letters().letters])
    counts = {name: (each.emitted, each.executed, each.acked, each.queued) for name, each in components.items()}
    return tables, (read_output(sink, folder / "out"), letters, counts)


@pytest.mark.slow
@pytest.mark.parametrize("sink", SINKS)
def test_both_paths_write_the_same(tmp_path, sink):
    if sink == "delta":
        pytest.importorskip("deltalake")
    random = Random(sink)
    kinds = random.sample(sorted(VALUES), len(VALUES))
    choices = [[None, *map(str, VALUES[kind])] for kind in kinds]
    rows = [{"id": n, **{f"c{at}": random.choice(texts) for at, texts in enumerate(choices)}} for n in range(20)]
    query = {
        "columns": ", ".join(["id BIGINT", *[f"c{at} TEXT" for at in range(len(kinds))]]),
        "select": f"SELECT id, {', '.join([f'c{at}::{kind} AS c{at}' for at, kind in enumerate(kinds)])} FROM given",
    }
    (no_tables, by_rows), (tables, by_tables) = [
        run_twice(tmp_path / path, path, sink, rows, **query) for path in PATHS
    ]
    assert (no_tables, sum(tables)) == ([], 40)
    assert by_rows[0]
    assert by_tables == by_rows


@pytest.mark.slow
def test_a_date_that_python_lacks_goes_as_a_row(tmp_path):
    select = "SELECT id, if(id = 1, 'infinity'::TIMESTAMP, NULL) AS t, DATE '12000-01-01' AS far FROM given"
    rows = [{"id": 0}, {"id": 1}]
    by_rows, by_tables = [run_twice(tmp_path / path, path, "json", rows, select=select) for path in PATHS]
    assert by_tables == by_rows


@pytest.mark.slow
def test_an_outage_holds_no_more_rows_than_as_tuples_and_a_restore_loses_none(tmp_path, monkeypatch):
    monkeypatch.setattr(sinks, "UNWRITTEN_MAX", 2000)
    monkeypatch.setattr(outlet, "PART_ROWS", 160)
    write, sizes, held = FileSink.write, [], {}

    @taking_tables
    def write_after_outage(self, tups, batch):
        if is_out:
            raise OSError("the disk is full")
        sizes.append(len(tups))
        write(self, tups, batch)

    monkeypatch.setattr(FileSink, "write", write_after_outage)
    for path in PATHS:
        write_input(tmp_path / path, [{"id": n} for n in range(20_000)])
        is_out = True
        with result_path(path) as tables, LocalCluster(supervisors=1, virtual_clock=True) as cluster:
            running = cluster.submit(make_topology(tmp_path / path, "json", options=", batch_rows = 1000"))
            cluster.advance(10)
            components = running.statistics().components.values()
            held[path] = max([each.queued for each in components])
            sizes.clear()
            cluster.kill_worker()
            is_out = False
            running.wait_drained(60)
        assert bool(tables) == (path == "tables")
        assert read_ids(tmp_path / path) == list(range(20_000))
    assert 2000 <= held["tables"] <= 1.2 * held["rows"] < 20_000
    assert max(sizes) <= 2000 + 1024  # restored rows are gathered as tuples


@pytest.mark.slow
def test_a_rebalance_with_waiting_tables_loses_no_row(tmp_path):
    write_input(tmp_path, [{"id": n} for n in range(3000)])
    with result_path("default") as tables, LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(make_topology(tmp_path, "json", options=", batch_rows = 500"))
        cluster.run(10, lambda engine: bool(tables))
        running.rebalance(workers=2, wait_s=0)
        running.wait_drained(60)
    assert tables
    assert read_ids(tmp_path) == list(range(3000))


@pytest.mark.slow
@pytest.mark.parametrize("untidy", [[1700], [0, 3999], range(0, 4000, 100)])
def test_bad_records_in_a_large_batch_keep_their_lines_and_the_others_their_order(tmp_path, untidy):
    write_input(tmp_path, [{"id": n, "n": None} for n in range(2000)], "0")  # after good rows, batches may be large
    write_input(tmp_path, [{"id": "twelve" if n in untidy else 2000 + n} for n in range(4000)], "1")
    with LocalCluster(supervisors=1, virtual_clock=True) as cluster:
        running = cluster.submit(make_topology(tmp_path, "json", columns="id BIGINT, n BIGINT"))
        running.wait_drained(60)
        origins = {letter.origin.rpartition("/")[2] for letter in running.dead_letters(limit=100).letters}
    assert origins == {f"1.jsonl line {n + 1}" for n in untidy}
    assert read_ids(tmp_path) == [*range(2000), *[2000 + n for n in range(4000) if n not in untidy]]
