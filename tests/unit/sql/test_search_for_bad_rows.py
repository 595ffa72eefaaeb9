"""The rows that make a join fail are found without trying each one alone."""

from __future__ import annotations

import duckdb
import pytest

from rainband import RainbandError, complete_topology
from rainband.sql import Query
from rainband.sql.running.execution import bad_rows

TABLES = """
CREATE TABLE t (id BIGINT, kind TEXT, v TEXT) WITH (connector = 'file', path = 't.csv');
CREATE TABLE n (id BIGINT) WITH (connector = 'file', path = 'n.csv');"""


@pytest.fixture
def tries(tmp_path, monkeypatch):
    """Of the 400 rows of t, every fourth has a number in v. n has the numbers below 200."""
    monkeypatch.chdir(tmp_path)
    rows = [f"{n},{'ab'[n % 2]},{f'x{n}' if n % 4 else n}\n" for n in range(400)]
    (tmp_path / "t.csv").write_text("id,kind,v\n" + "".join(rows))
    (tmp_path / "n.csv").write_text("id\n" + "".join([f"{n}\n" for n in range(200)]))
    made, halving = [], bad_rows.by_halving
    monkeypatch.setattr(bad_rows, "by_halving", lambda attempt, indexes: made.append(1) or halving(attempt, indexes))
    return made


@pytest.mark.slow
@pytest.mark.parametrize(
    ("join", "results", "letters"),
    [
        ("LEFT JOIN n ON t.v = n.id", 100, 300),
        ("JOIN n ON t.kind = 'a' AND t.v = n.id", 50, 100),
        ("LEFT JOIN n ON t.id = n.id AND t.v::BIGINT + n.id >= 0", 250, 150),
    ],
)
def test_many_rows_of_a_stream_that_a_join_cannot_compare_are_found_at_once(join, results, letters, tries):
    done = complete_topology(Query(f"{TABLES} SELECT t.id FROM t {join}").topology(), check_values=False)
    assert (len(done.emitted("result-rows")), done.statistics.dead_letters) == (results, letters)
    assert len(tries) < 30


def test_a_static_table_whose_keys_have_another_type_fails_at_once(tries):
    with pytest.raises(RainbandError, match="The types differ"):
        complete_topology(Query(f"{TABLES} SELECT n.id FROM n JOIN t ON n.id = t.kind").topology(), raise_errors=True)
    assert len(tries) == 20


@pytest.mark.parametrize("size", [1, 19, 40, 300, 1000])
@pytest.mark.parametrize(
    "is_bad", [lambda n, size: n % 2, lambda n, size: n < size // 2, lambda n, size: n > size // 2]
)
def test_half_of_the_rows_are_not_taken_for_most(size, is_bad):
    def attempt(indexes):
        if is_bad(indexes[0], size):
            raise duckdb.ConversionException("bad")

    assert not bad_rows.most_fail(attempt, size)
