"""Python functions get and give what their annotations say, and a row that fails takes no other along."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from enum import Enum

import pytest

from kit.queries import run, table
from rainband.sql.database import Function, connect


@dataclass
class Point:
    x: int
    y: int


def mirrored(point: Point) -> Point:
    return Point(point.y, point.x)


def marked(record: dict) -> dict:
    return {**record, "seen": None}


def below(limit: int, step: int = 1) -> Iterator[int]:
    yield from range(0, limit, step)


class Size(Enum):
    SMALL = "s"


def named(size: Size | None, sizes: set[Size]) -> str:
    return " ".join([one.name for one in sizes | {size}])


def parsed(text: str) -> datetime:
    return datetime.fromisoformat(text)


def all_parsed(text: str) -> Iterator[datetime]:
    return map(parsed, text.split())


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ("mirrored({'x': 1, 'y': 2}), mirrored(NULL)", ({"x": 2, "y": 1}, None)),
        ("marked({'a': true})", ('{"a":true,"seen":null}',)),
        ("below(sum(2)), below(3, 2), below(3, NULL)", ([0, 1], [0, 2], None)),
        ("named('s', ['s', 's'])", ("SMALL",)),
        ("epoch(parsed('1970-01-01T00:01')), epoch(all_parsed('1970-01-01T00:02')[1])", (60, 120)),
    ],
)
def test_values(values, expected):
    functions = (mirrored, marked, below, named, parsed, all_parsed)
    connection = connect([Function.of(function.__name__, function) for function in functions])
    assert connection.sql(f"SELECT {values}").fetchall() == [expected]


@pytest.mark.slow
@pytest.mark.parametrize(
    "query",
    [
        "SELECT id, below(1, id) FROM a WHERE id >= (SELECT min(id) FROM a)",
        "SELECT id, to_days(if(id = 0, 2000000000, 1)) FROM a",
    ],
    ids=["at the end of the input", "too large for Python"],
)
def test_one_bad_row_is_one_dead_letter(tmp_path, query):
    result = run(table(tmp_path, "a", [{"id": 1}, {"id": 0}, {"id": 2}]) + query, functions=[below])
    assert [row[0] for row in result.rows] == [1, 2]
    assert [letter.values["id"] for letter in result.dead] == [0]
