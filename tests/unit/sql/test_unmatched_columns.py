"""Columns that would be NULL although the records have data, and fields that no column would keep."""

import json

import fastavro
import pyarrow as pa
import pyarrow.parquet
import pytest

from kit.queries import cluster_to_kill_in, topology_of, written
from kit.refusals import refusals_of
from rainband.sql.running.scan.unmatched_columns import find_similar

ORDER = {"item": "tea", "amount": 3}


def notices_of(path, columns="item TEXT, amount BIGINT", options=""):
    script = f"CREATE TABLE orders ({columns}) WITH (connector = 'file', path = '{path}' {options}); FROM orders"
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(script))
        running.wait_until(lambda statistics: statistics.drained, 30)
        return [error.error for error in running.errors() if not error.count]


def write(path, records):
    if path.suffix == ".jsonl":
        path.write_text("".join([json.dumps(record) + "\n" for record in records]))
    elif path.suffix == ".csv":
        lines = [records[0], *[record.values() for record in records]]
        path.write_text("".join([",".join(map(str, line)) + "\n" for line in lines]))
    elif path.suffix == ".parquet":
        pyarrow.parquet.write_table(pa.Table.from_pylist(records), path)
    else:
        fields = [{"name": name, "type": ["string", "long"]} for name in records[0]]
        with path.open("wb") as file:
            fastavro.writer(file, {"type": "record", "name": "Order", "fields": fields}, records)
    return path


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["jsonl", "csv", "parquet", "avro"])
def test_a_misspelt_column_is_named_with_the_key(tmp_path, suffix):
    write(tmp_path / f"1.{suffix}", [ORDER])
    write(tmp_path / f"2.{suffix}", [{"item": "rice", "amonut": 3}] * 2)
    (notice,) = notices_of(tmp_path / f"*.{suffix}")
    assert f"the column amount of orders is NULL in {tmp_path}/2.{suffix}" in notice
    assert "'amonut'" in notice
    assert sorted(written()) == [("rice", None), ("rice", None), ("tea", 3)]


def run(script):
    """Return the errors of the dead letters."""
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(script))
        running.wait_until(lambda statistics: statistics.drained, 30)
        return [letter.error for letter in running.dead_letters().letters]


@pytest.mark.parametrize(
    ("suffix", "columns", "result", "is_refused"),
    [
        ("jsonl", "ammount BIGINT", "sum(ammount)", True),
        ("parquet", "ammount BIGINT", "*", True),
        ("jsonl", "ammount BIGINT", "count(*)", False),
        ("jsonl", "ammount BIGINT, amount BIGINT", "*", False),
        ("jsonl", "coupon TEXT", "*", False),
    ],
)
def test_a_column_that_the_first_records_spell_otherwise_is_refused(tmp_path, suffix, columns, result, is_refused):
    path = write(tmp_path / f"in.{suffix}", [ORDER])
    table = f"CREATE TABLE orders (item TEXT, {columns}) WITH (connector = 'file', path = '{path}')"
    problems = refusals_of(topology_of(f"{table}; SELECT {result} FROM orders"))
    assert ["the key 'amount'" in problem for problem in problems] == [True] * is_refused


@pytest.mark.slow
def test_a_wrapped_record_is_dead_lettered_and_one_of_another_kind_is_a_row(tmp_path):
    advice = {
        "add each = 'payload'": {"schema": {"type": "struct"}, "payload": ORDER},
        "add each = 'data.orders'": {"data": {"orders": [ORDER]}},
        "format = 'debezium-json'": {"op": "c", "before": None, "after": ORDER},
    }
    path = write(tmp_path / "in.jsonl", [*[ORDER] * 1500, *advice.values(), {"product": "tea"}])
    errors = run(f"CREATE TABLE t (item TEXT, amount BIGINT) WITH (connector = 'file', path = '{path}'); FROM t")
    assert [fix in error for fix, error in zip(advice, errors, strict=True)] == [True] * 3
    assert written() == [("tea", 3)] * 1500 + [(None, None)]


@pytest.mark.slow
def test_a_record_that_no_column_matches_is_found_among_good_ones(tmp_path):
    (notice,) = notices_of(write(tmp_path / "in.jsonl", [*[ORDER] * 1500, *[{"product": "tea"}] * 2, ORDER]))
    assert "in.jsonl line 1501" in notice
    assert "It has ['product']" in notice


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["jsonl", "csv"])
def test_a_star_dead_letters_the_rows_that_would_lose_a_field(tmp_path, suffix):
    write(tmp_path / f"1.{suffix}", [ORDER])
    write(tmp_path / f"2.{suffix}", [{**ORDER, "coupon": "SPRING"}] * 2)
    assert ["would be lost" in error for error in run(f"FROM '{tmp_path}/*.{suffix}'")] == [True, True]
    assert written() == [("tea", 3)]


@pytest.mark.slow
def test_the_advice_for_kafka_connect_works(tmp_path):
    path = write(tmp_path / "in.jsonl", [{"schema": {}, "payload": ORDER}])
    assert "each = 'payload'" in notices_of(path, "item TEXT NOT NULL, amount BIGINT")[0]
    assert notices_of(path, options=", each = 'payload'") == []
    assert written() == [("tea", 3)]


@pytest.mark.slow
def test_a_misspelt_column_of_debezium_is_named(tmp_path):
    path = write(tmp_path / "in.jsonl", [{"op": "c", "before": None, "after": ORDER}])
    (notice,) = notices_of(path, "item TEXT PRIMARY KEY, amonut BIGINT", ", format = 'debezium-json'")
    assert "'amount'" in notice


@pytest.mark.slow
def test_optional_columns_get_no_notice(tmp_path):
    visit = {"item": "tea", "browser": "firefox", "user_ip": "::1"}
    records = [visit, {}, {"item": None}, {**visit, "user_id": 7}]
    assert notices_of(write(tmp_path / "in.jsonl", records), "item TEXT, coupon TEXT, user_id INT") == []


@pytest.mark.slow
def test_json_text_that_becomes_null_is_reported_once_for_each_column(tmp_path):
    (notice,) = notices_of(write(tmp_path / "in.jsonl", [{"amount": text} for text in ("n/a", "-", "7")]))
    assert "field 'amount' has the text 'n/a', which is read as null" in notice
    assert notices_of(write(tmp_path / "in.csv", [{"item": "tea", "amount": "n/a"}])) == []


@pytest.mark.parametrize(
    ("column", "key", "is_similar"),
    [
        ("cents", "cnets", True),
        ("name", "nmae", True),
        ("customer", "customerId", True),
        ("adress", "Address", True),
        ("line2", "line1", False),
        ("created_at", "updated_at", False),
        ("coupon", "browser", False),
        ("id", "ip", False),
        ("user_ip", "userId", False),
        ("shipping_cost", "shipping_city", False),
        ("billing_address", "shipping_address", False),
        ("shipping_cots", "shippingCost", True),
        ("user_nam", "user_name", True),
    ],
)
def test_which_keys_look_misspelt(column, key, is_similar):
    assert bool(find_similar(column, [key])) is is_similar
