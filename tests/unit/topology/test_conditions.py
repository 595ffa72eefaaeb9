"""Conditions on tuples: what they mean, and that nothing else gets in."""

from __future__ import annotations

import pytest

from rainband.errors import UsageError
from rainband.topology.rows.conditions import Condition

ROW = {"word": "rain", "count": 3, "user": None, "tags": ["a", "b"]}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('word == "rain"', True),
        ('word != "rain"', False),
        ("count > 3 or count == 3", True),
        ('word == "rain" and not count >= 4', True),
        ("0 < count <= 3", True),
        ("0 < count < 3", False),
        ("-1 > count", False),
        ('word in ("rain", "sun")', True),
        ('"ai" in word', True),
        ('"c" not in tags', True),
        ("user is None", True),
        ("user is not None", False),
        ("count", True),
        ("word > 3", False),
        ("other == 1", False),
        ("not other", False),
    ],
)
def test_what_it_means(text: str, expected: bool) -> None:
    assert Condition(text).holds(ROW) is expected


def test_it_names_its_fields() -> None:
    assert Condition('word == "x" and (count > 1 or not user)').fields == {"word", "count", "user"}


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ('word = "rain"', "cannot be parsed: invalid syntax"),
        ("__import__('os').system('x')", "not a field, a constant or a comparison"),
        ("word.upper() == 1", "not a field"),
        ("().__class__ == 1", "not a field"),
        ("9 ** 9 ** 9 == count", "not a field"),
        ("(lambda: 1) == 1", "not a field"),
        ("[x for x in word] == 1", "not a field"),
        ('f"{word}" == "x"', "not a field"),
        ("tags[0] == 1", "not a field"),
        ("(" * 900 + "1" + ")" * 90, "cannot be parsed"),
        ("not " * 240 + "count", ""),
        ("x" * 1001, "too long"),
        ("", "cannot be parsed"),
    ],
)
def test_anything_else_is_refused(text: str, told: str) -> None:
    if not told:
        assert Condition(text).holds(ROW) is True
        return
    with pytest.raises(UsageError, match=told):
        Condition(text)


def test_values_that_refuse_to_be_compared_do_not_match() -> None:
    class Odd:
        def __eq__(self, other: object) -> bool:
            raise RuntimeError

        __hash__ = None  # type: ignore[assignment]

    assert not Condition("odd == 1").holds({"odd": Odd()})
