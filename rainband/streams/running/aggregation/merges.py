"""Merges two partial results of a built-in aggregate. It is compiled, because it runs for each element and pane."""

from __future__ import annotations

from typing import Any

from rainband.errors.bad_values import raise_if_bad_value
from rainband.formats.text_numbers import rank
from rainband.sums import plus


def smaller(one: Any, other: Any) -> Any:
    """Return the minimum. NaN counts only if there is nothing else, or the result would depend on the order."""
    left, right = find_ranks(one, other)
    try:
        return other if right < left or left != left else one
    except Exception as error:
        raise_if_bad_value(error)
        raise


def larger(one: Any, other: Any) -> Any:
    """Return the maximum, with the rules of `smaller`."""
    left, right = find_ranks(one, other)
    try:
        return other if right > left or left != left else one
    except Exception as error:
        raise_if_bad_value(error)
        raise


def find_ranks(one: Any, other: Any) -> tuple[Any, Any]:
    """Return what to compare in place of two values, which may be numbers in text."""
    if type(other) is str or type(one) is str or type(one) is tuple:
        return rank(one, other)
    return one, other


def add_counted(one: Any, other: Any) -> object:
    """Add two pairs (sum, count)."""
    return plus(one[0], other[0]), one[1] + other[1]


def earlier(known: Any, other: Any) -> Any:
    """Return the earlier of two pairs (time, value), or `known` at equal times."""
    return other if other[0] < known[0] else known


def later(known: Any, other: Any) -> Any:
    """Return the later of two pairs (time, value), or `other` at equal times."""
    return known if other[0] < known[0] else other


def pick_extreme(comparison: Any, known: Any, other: Any) -> Any:
    """Return the better of two triples (time, rank, element), or the earlier at equal ranks."""
    known_rank, other_rank = known[1], other[1]
    are_both_nan = known_rank != known_rank and other_rank != other_rank
    if known_rank == other_rank or are_both_nan:
        return other if other[0] < known[0] else known
    return known if comparison.merge(known_rank, other_rank) is known_rank else other
