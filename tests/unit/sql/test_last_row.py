"""A closing row of totals is not added to the other rows in silence."""

import pytest

from rainband.cli.main import run
from rainband.sql import Query

DAYS = "day,amount\n2026-01-01,5\n2026-01-02,7\n"


@pytest.fixture
def describe(tmp_path):
    """Plans a sum over a file, and returns the warnings."""

    def describe(text, name="sales.csv"):
        (tmp_path / name).write_text(text)
        return "".join(Query(f"SELECT sum(amount) FROM '{tmp_path / name}'").warnings)

    return describe


@pytest.mark.slow
@pytest.mark.parametrize("end", ["\n", "\n,\n\n", "", "\n,"])
def test_the_row_is_named_and_still_read(tmp_path, capsys, end):
    (path := tmp_path / "sales.csv").write_text(f"{DAYS}Total,12{end}")
    assert run(["sql", "--json", f"SELECT sum(amount) AS total FROM '{path}'"]) == 0
    printed = capsys.readouterr()
    assert '"total":24' in printed.out.replace(" ", "")
    assert f"only the last row, at {path} line 4, does not fit the type DATE of the column day" in printed.err


def test_json_lines_are_checked_too(describe):
    assert "it has 'all'" in describe('{"id": 1, "amount": 5}\n{"id": "all", "amount": 5}\n', "sales.jsonl")


@pytest.mark.parametrize(
    "rest", ["", "2026-01-03 10:00,1.5\n", ",3\n", "unknown,3\n2026-01-04,3\n", "unknown,3\nunknown,3\n"]
)
def test_other_files_get_no_warning(describe, rest):
    assert describe(DAYS + rest) == ""


def test_the_end_of_the_sample_is_not_the_last_row(describe):
    long_row = f"2026-01-04,{'3' * 70_000}\n"
    assert describe(DAYS + "2026-01-03,1\n" * 3000 + "unknown,12\n" + long_row * 2) == ""


@pytest.mark.slow
def test_a_row_of_totals_beyond_the_sample_is_dead_lettered(tmp_path, capsys):
    (path := tmp_path / "sales.csv").write_text("day,amount\n" + "2026-01-01,1\n" * 8000 + "Total,8000")
    assert run(["sql", "--json", f"SELECT sum(amount) AS total FROM '{path}'"]) == 1
    printed = capsys.readouterr()
    assert '"total":8000' in printed.out.replace(" ", "")
    assert "line 8002" in printed.err


def test_a_last_line_that_may_be_incomplete_is_not_sampled(tmp_path):
    (path := tmp_path / "sales.csv").write_text(f"{DAYS}2026-0")
    table = f"CREATE TABLE sales WITH (connector = 'file', path = '{path}', follow = true)"
    assert not Query(f"{table}; SELECT year(day) FROM sales").warnings
