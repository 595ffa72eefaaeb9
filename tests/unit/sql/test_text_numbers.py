"""A guessed column that is text although it mostly has numbers or times is compared only with a cast."""

import pytest

from kit.refusals import refusals_of
from rainband import TopologyBuilder
from rainband.cli.main import run
from rainband.sql import add_query

DIRTY = "sales.csv", "id,amount\n1,9\n2,#DIV/0!\n3,100\n"
CODES = "sales.csv", "id,amount\n1,9\n2,0100\n"
QUOTED = "sales.jsonl", '{"id": 1, "amount": "9"}\n{"id": 2, "amount": "100"}\n'
NESTED = "sales.jsonl", '{"sale": {"amount": "9"}}\n{"sale": {"amount": "100"}}\n'
PADDED = "sales.csv", "id,amount\n1,009\n2,100\n"
WORDS = "sales.csv", "id,amount\n1,9\n2,few\n3,many\n"


def problems_of(tmp_path, file, query):
    (path := tmp_path / file[0]).write_text(file[1])
    builder = TopologyBuilder("sales")
    add_query(builder, query.replace("sales", f"'{path}'"), name="result", inputs={})
    return refusals_of(builder.create_topology())


@pytest.mark.parametrize(
    ("file", "query", "cell"),
    [
        (DIRTY, "SELECT max(amount) AS highest FROM sales", "'#DIV/0!' at {} line 3"),
        (DIRTY, "SELECT * FROM sales ORDER BY 2 LIMIT 1", "'#DIV/0!' at {} line 3"),
        (DIRTY, "SELECT * FROM sales ORDER BY ALL LIMIT 1", "'#DIV/0!' at {} line 3"),
        (DIRTY, "SELECT amount AS paid FROM sales ORDER BY paid LIMIT 1", "'#DIV/0!' at {} line 3"),
        (DIRTY, "SELECT max(coalesce(amount, '0')) AS highest FROM sales", "'#DIV/0!' at {} line 3"),
        (DIRTY, "SELECT max(amount) AS amount FROM sales", "'#DIV/0!' at {} line 3"),
        (CODES, "SELECT id FROM sales WHERE amount > '50'", "'0100' at {} line 3"),
        (QUOTED, "SELECT min(amount) AS lowest FROM sales", "'9' at {} line 1"),
        (NESTED, "SELECT max(sale.amount) AS highest FROM sales", "'9' at {} line 1"),
    ],
)
def test_the_refusal_names_the_cell_and_the_fix(tmp_path, file, query, cell):
    (problem,) = problems_of(tmp_path, file, query)
    assert cell.format(tmp_path / file[0]) in problem
    assert 'TRY_CAST("amount" AS DOUBLE)' in problem


@pytest.mark.parametrize(
    ("file", "query"),
    [
        (DIRTY, 'SELECT max(TRY_CAST("amount" AS DOUBLE)) AS highest FROM sales'),
        (DIRTY, "SELECT max(amount::TEXT) AS last FROM sales"),
        (DIRTY, "SELECT TRY_CAST(amount AS DOUBLE) AS amount FROM sales ORDER BY amount LIMIT 1"),
        (DIRTY, "SELECT arg_max(amount, id) AS latest, list(amount ORDER BY id) AS every FROM sales"),
        (DIRTY, "SELECT * FROM sales ORDER BY 1 LIMIT 1"),
        (PADDED, "SELECT max(amount) AS last FROM sales"),
        (DIRTY, "SELECT max(id) AS last, count(*) AS n FROM sales"),
        (CODES, "SELECT id, amount FROM sales"),
        (WORDS, "SELECT max(amount) AS last FROM sales"),
    ],
)
def test_there_is_none_where_no_numbers_are_compared_as_text(tmp_path, file, query):
    assert problems_of(tmp_path, file, query) == []


@pytest.mark.parametrize(
    ("cells", "expression", "advice"),
    [
        ("9:00 18:00", "max(hour)", '"hour"::TIME'),
        ("7:05:00 25:10:00", "min(hour)", '"hour"::INTERVAL'),
        ("8:00 9:00", "hour >= '18:00'", '"hour"::TIME'),
        ("09:00 18:00", "hour BETWEEN '8:00' AND '17:00'", '"hour"::TIME'),
        ("09:00_AM 01:00_PM", "max(hour)", "strptime(\"hour\", '%I:%M %p')::TIME"),
        ("9:00 18:00", "max(hour::TIME)", None),
        ("9:00_AM 1:00_PM", "max(strptime(hour, '%I:%M %p')::TIME)", None),
        ("9:00 18:00", "hour = '9:00'", None),
        ("09:00 18:00", "max(hour) >= '12:00'", None),
        ("2:1 0:3", "max(hour)", None),
    ],
)
def test_times_of_day_are_not_compared_as_text(tmp_path, cells, expression, advice):
    file = "sales.csv", "id,hour\n" + "".join(f"1,{cell.replace('_', ' ')}\n" for cell in cells.split())
    problems = problems_of(tmp_path, file, f"SELECT {expression} AS found FROM sales")
    assert [advice in problem for problem in problems] == [True] if advice else problems == []


@pytest.mark.slow
def test_rainband_sql_prints_it(tmp_path, capsys):
    (path := tmp_path / DIRTY[0]).write_text(DIRTY[1])
    assert run(["sql", f"SELECT max(amount) AS highest FROM '{path}'", "--json"]) != 0
    assert "the column amount is read as text" in capsys.readouterr().err
