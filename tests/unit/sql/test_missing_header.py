"""SQL refuses to take a row for the header that DuckDB would read as data."""

import duckdb
import pytest

from kit.refusals import refusals_of
from rainband.sql import Query

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("text", "is_refused"),
    [
        ("1,tea\n2,milk\n", True),
        ("1,tea\n", True),
        ("tea;2026-03-04\r\nmilk;2026-03-05\r\n", True),
        ("tea,true\nmilk,false\n", True),
        ("tea,hot,\nmilk,cold,3\n", True),
        ("country,2019,2020\nPeru,3,4\n", True),
        ("id,2019\n1,3\n", False),
        (",price\n0,3\n", False),
        ("tea,hot\nmilk,cold\n", False),
    ],
)
def test_one_refusal_where_duckdb_finds_no_header(tmp_path, text, is_refused):
    (path := tmp_path / "a.csv").write_text(text)
    assert duckdb.connect().sql(f"SELECT HasHeader FROM sniff_csv('{path}')").fetchall() == [(not is_refused,)]
    problems = refusals_of(Query(f"FROM '{path}' UNION ALL FROM '{path}'").topology("a"))
    assert ["may be its header or data" in problem for problem in problems] == [True] * is_refused


@pytest.mark.parametrize("header", ["true", "false"])
def test_a_bad_row_keeps_the_refusal_and_the_option_ends_it(tmp_path, header):
    (path := tmp_path / "a.tsv").write_text("1\ttea\n2\tmilk\n3\ttoo\tmany\n4\trice\n")
    (problem,) = refusals_of(Query(f"FROM '{path}'").topology("a"))
    assert "header = false or header = true, with format = 'csv'" in problem
    table = f"CREATE TABLE a WITH (connector = 'file', path = '{path}', format = 'csv', header = {header})"
    assert refusals_of(Query(f"{table}; FROM a").topology("a")) == []
