"""The compiled shortcuts that copy an element, or make it a row, give what the general functions give."""

from collections import OrderedDict
from dataclasses import dataclass
from datetime import UTC, datetime

import pytest

from rainband import Tuple
from rainband.streams.elements import Joined, Top, Windowed, packed, plain, row_of, unpacked
from rainband.streams.running.chain import DEPTH_MAX, columns_in, convert_parts, row_in
from rainband.streams.running.writing import columns_of

ROW = Tuple.of([1, {"a": [2]}], ["id", "order"])


def nested(value, depth):
    return [{"part": (nested(value, depth - 1),)}] if depth else value


ELEMENTS = [
    {"z": float("nan"), 1: True, (2,): datetime(2026, 1, 1, tzinfo=UTC), "a": [1 << 70, "\ud83d", {1}]},
    [ROW, Top([("a", 1)], 0.0, 1.0), Windowed("key", [ROW], 0.0, 1.0), Joined("key", {"left": ROW}, None)],
    OrderedDict(row=ROW),
    nested(ROW, DEPTH_MAX),
]


@pytest.mark.parametrize("element", ELEMENTS)
def test_both_give_the_same_values_and_types(element):
    for convert, given in ((packed, element), (plain, element), (unpacked, packed(element))):
        assert ascii(convert_parts(given, convert)) == ascii(convert(given))


def test_lists_and_dicts_are_copied_at_every_depth():
    innermost = []
    copy = convert_parts([innermost, nested(innermost, DEPTH_MAX)], packed)
    innermost.append("changed")
    assert "changed" not in repr(copy)


def test_an_element_that_contains_itself_raises():
    element = []
    element.append(element)
    with pytest.raises(RecursionError):
        convert_parts(element, packed)


@dataclass
class Span:
    start: int
    end: int


@pytest.mark.parametrize("fields", [("start", "end"), ("end",), Windowed._fields, Top._fields])
@pytest.mark.parametrize("element", [Span(1, 2), Windowed("a", 0, 1, 2), Top([("a", 1)], 1, 2), (1, 2), [1], "a", None])
def test_both_give_the_same_row(element, fields):
    def outcome(function, *arguments):
        try:
            result = function(element, *arguments)
        except (AttributeError, TypeError, ValueError) as error:
            return repr(error)
        return result if isinstance(result, dict) else list(result)

    assert outcome(row_in, fields) == outcome(row_of, fields)
    assert outcome(columns_in) == outcome(columns_of)
