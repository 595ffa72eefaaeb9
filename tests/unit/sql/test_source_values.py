"""Nested Parquet columns follow the rules of the top level, and malformed text is no JSON."""

from datetime import datetime

import pyarrow as pa
import pyarrow.parquet
import pytest

from kit.queries import run
from rainband.sql.running.scan.decoding import TableDecoder


def read(path, columns):
    return run(f"CREATE TABLE a ({columns}) WITH (connector = 'file', path = '{path}'); FROM a")


def read_parquet(folder, values, kind):
    pyarrow.parquet.write_table(pa.table({"v": values}), folder / "a.parquet")
    return read(folder / "a.parquet", f"v {kind}")


@pytest.mark.parametrize(
    ("values", "kind", "expected"),
    [
        ([{"zipCode": 1, "other": 2}, None], "STRUCT(zip_code INT, city TEXT)", [{"zip_code": 1, "city": None}, None]),
        ([[{"a": {"unitPrice": 3}}]], "STRUCT(a STRUCT(unit_price INT))[]", [[{"a": {"unit_price": 3}}]]),
        (
            pa.array([[("aB", {"aB": 1})]], pa.map_(pa.string(), pa.struct({"aB": pa.int32()}))),
            "MAP(TEXT, STRUCT(a_b INT))",
            [{"aB": {"a_b": 1}}],
        ),
    ],
)
def test_nested_fields_of_parquet_are_respelled_at_once(tmp_path, monkeypatch, values, kind, expected):
    monkeypatch.setattr(TableDecoder, "_decode_singly", None)
    assert read_parquet(tmp_path, values, kind).rows == [(value,) for value in expected]


def test_a_nested_number_in_parquet_counts_seconds_and_is_no_date(tmp_path):
    values = pa.array([{"seen": 86_400}, {"due": 2026}], pa.struct({"seen": pa.int64(), "due": pa.int32()}))
    result = read_parquet(tmp_path, values, "STRUCT(seen TIMESTAMP, due DATE)")
    assert result.rows == [({"seen": datetime(1970, 1, 2), "due": None},)]
    assert ["a number is not a date" in letter.error for letter in result.dead] == [True]


def test_malformed_text_in_a_json_column_is_a_dead_letter(tmp_path):
    (tmp_path / "users.csv").write_text('id,plan\n1,"{""a"": 1}"\n2,{\'a\': 1}\n3,"""gold"""\n4,\n')
    result = read(tmp_path / "users.csv", "id INT, plan JSON")
    assert result.rows == [(1, '{"a":1}'), (3, '"gold"'), (4, None)]
    assert ["declare the column as VARCHAR" in letter.error for letter in result.dead] == [True]
