"""A row can be read like a dict, and still unpacks like a tuple."""

import sys

import pytest

from rainband import Tuple
from rainband.topology.tuples import SEARCHED_NAMES_MAX, Source, make_tuple

FIELDS = ("item", "price")


@pytest.fixture(params=["timed", "untimed"])
def row(request):
    if request.param == "timed":
        return Tuple.of(["tea", None], FIELDS, time=17.0)
    return make_tuple(("tea", None), Source("orders", "default", 1, FIELDS), None)


def test_a_row_is_read_like_a_dict(row):
    assert dict(row) == {**row} == row.as_dict() == dict(row.items()) == {"item": "tea", "price": None}
    assert list(row.keys()) == ["item", "price"]
    assert row.keys() & {"item", "tip"} == {"item"}
    assert (row.get("item"), row.get("price", 0), row.get("tip"), row.get("tip", 0)) == ("tea", None, None, 0)
    assert row.get(0) is None


def test_in_finds_names_and_values_but_not_the_time(row):
    assert [wanted in row for wanted in ("price", "tea", None, "tip", 17.0, [])] == [True] * 3 + [False] * 3


def test_it_still_unpacks_and_iterates_as_its_values(row):
    item, price = row
    assert (item, price) == tuple(row) == row.values == (row[0], row[-1]) == ("tea", None)


@pytest.mark.parametrize("width", [2, SEARCHED_NAMES_MAX, SEARCHED_NAMES_MAX + 1])
@pytest.mark.parametrize("is_timed", [False, True])
def test_a_name_finds_its_field_whether_it_is_interned_or_not(width, is_timed):
    class Name(str):
        pass

    fields = tuple([f"field {number}" for number in range(width)])
    row = make_tuple((*range(width), 17.0), Source("orders", "default", 1, fields, timed=is_timed), None)
    for spell in sys.intern, Name, lambda name: name.encode().decode():
        assert [row[spell(name)] for name in fields] == list(range(width))
    with pytest.raises(KeyError, match="has no field 'tip'"):
        row["tip"]
