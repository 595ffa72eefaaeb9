"""Tells whether a call has only read its copy of a shared value, where a plain comparison says that they differ.

Copying rearranges a data frame, and gives the objects in a set new identities and another order. So the call's copy is
compared with a fresh one, part by part.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Any

from rainband.state.copying.class_forms import form_of
from rainband.state.copying.values import copied, is_constant, is_scalar, parts_of, same


def was_only_read(copy: object, stored: object) -> bool:
    """Whether `copy` is still what copying `stored` gives. False if that cannot be determined."""
    fresh = copied(stored)
    try:
        return same(copy, fresh) or GraphComparison().are_equal(copy, fresh)
    except Exception:  # users' classes may raise anything when they are taken apart
        return False


class GraphComparison:
    """Compares values that may refer to themselves, as an object does that holds one of its bound methods."""

    def __init__(self) -> None:
        # The pairs that are equal, or are being compared. They are kept alive so that their ids stay unique.
        self.pairs: dict[tuple[int, int], tuple[object, object]] = {}

    def are_equal(self, value: Any, other: Any) -> bool:
        if value is other or (id(value), id(other)) in self.pairs:
            return True
        if type(value) is not type(other) or is_constant(value):
            return same(value, other)
        self.pairs[id(value), id(other)] = (value, other)
        if type(value) in (list, tuple):
            return len(value) == len(other) and all(map(self.are_equal, value, other))
        if type(value) is dict:
            return self.are_equal(list(value.items()), list(other.items()))
        if type(value) in (set, frozenset):
            return len(value) == len(other) and self._match_members(value, other)
        return self.are_equal(parts_of(value), parts_of(other))

    def _match_members(self, members: Any, others: Any) -> bool:
        """Whether each member has an equal one of its own among the others."""
        unmatched = defaultdict(list)
        for other in others:
            unmatched[scalars_of(other)].append(other)
        return all(self._remove_match(member, unmatched[scalars_of(member)]) for member in members)

    def _remove_match(self, member: object, candidates: list[object]) -> bool:
        known_pairs = len(self.pairs)
        for position, candidate in enumerate(candidates):
            if self.are_equal(member, candidate):
                del candidates[position]
                return True
            while len(self.pairs) > known_pairs:  # they were only assumed to be equal
                self.pairs.popitem()
        return False


def scalars_of(member: Any) -> object:
    """A summary that equal members share, so that each is compared with few others."""
    if is_scalar(member):
        return member
    parts = member if isinstance(member, tuple) else form_of(type(member)).attributes(member).values()
    return tuple([part for part in parts if is_scalar(part)])
