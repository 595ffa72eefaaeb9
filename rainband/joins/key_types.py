"""Notices that the keys on one side are never of a type that can equal those on the other, such as 17 and "17"."""

from __future__ import annotations

from datetime import date, datetime, time, timedelta
from numbers import Number
from typing import Any, Final
from uuid import UUID

from rainband import TopologyContext

BASES: Final = (str, bytes, frozenset, date, time, timedelta, UUID)
LOOKUP_SIDES: Final = ("the stream", "the table")
CONVERT: Final = "Convert the keys of one side, for example with of= at its source"


class KeyTypes:
    """For one task. `sides` name the two sides in the report, and `fix` ends it.

    Once `have_met` is True, there is nothing more to note, and the task is no longer degraded.
    """

    def __init__(self, context: TopologyContext, sides: tuple[str, str], fix: str = CONVERT) -> None:
        self.context = context
        self.sides = sides
        self.fix = fix
        self.have_met = False
        self.has_told = False
        self.seen: list[set[object]] = [set(), set()]
        self.examples: list[dict[object, str]] = [{}, {}]  # by family

    def note(self, is_first: bool, key: object) -> None:
        side = 0 if is_first else 1
        exact = _exact_type(key)
        if self.have_met or exact in self.seen[side]:
            return
        self.seen[side].add(exact)
        family = _family(key)
        if family is None:
            return
        self.examples[side].setdefault(family, _name(key))
        if family in self.examples[1 - side]:
            self.have_met = True
            if self.has_told:
                self.context.report_degraded(None)
        elif self.examples[1 - side] and not self.has_told:
            self.has_told = True
            first, second = [" or ".join(found.values()) for found in self.examples]
            problem = f"the keys of {self.sides[0]} are {first}, but those of {self.sides[1]} are {second}"
            problem = f"no key has matched, because {problem}. {self.fix}"
            self.context.report_notice(problem)
            self.context.report_degraded(problem)


def bare(key: Any) -> object:
    """The key of a bolt, which is a tuple only if it has several fields."""
    return key[0] if len(key) == 1 else key


def _exact_type(key: object) -> object:
    kind = type(key)
    if kind is str or kind is int:
        return kind
    if isinstance(key, tuple):
        return tuple([_exact_type(part) for part in key])
    return _name(key) if isinstance(key, datetime) else kind


def _family(key: Any) -> object:
    """The same for keys that may be equal. None if the key has None in it, which says nothing about its type."""
    if isinstance(key, tuple):
        parts = tuple([_family(part) for part in key])
        return None if None in parts else parts
    if key is None:
        return None
    if type(key).__module__ == "numpy":
        key = key.astype("M8[us]").item() if key.dtype == "M8[ns]" else key.item()
    if isinstance(key, datetime):
        return "naive" if key.tzinfo is None else "aware"
    if isinstance(key, Number):
        return "number"
    for kind in type(key).__mro__:
        if kind in BASES:
            return kind
    return type(key)


def _name(key: object) -> str:
    if isinstance(key, tuple):
        return f"({', '.join([_name(part) for part in key])}{',' if len(key) == 1 else ''})"
    if isinstance(key, datetime):
        return f"datetime {'without' if key.tzinfo is None else 'with'} a time zone"
    return type(key).__name__
