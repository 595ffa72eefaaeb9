"""What an element does to an attempt at a pattern. Pure.

An attempt is an immutable tuple, so that state can keep it without a copy: its start, the tuples that it has taken
for each step that has begun, and whether another element has come since the last of them.

    failures 2 times, then login        fail     (0, ((fail,),), False)
                                        fail     (0, ((fail, fail),), False)
                                        login    (0, ((fail, fail), (login,)), False), which is complete

Wherever an attempt is passed, a bundle of attempts may be; see `bundles.py`.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from rainband import Tuple
from rainband.patterns.bundles import (
    COUNT,
    HAS_GAP,
    NOTHING,
    PLACE,
    bundled,
    first_attempt,
    is_bundle,
    with_entry,
    with_gap,
)
from rainband.patterns.match import LongMatch, Match
from rainband.patterns.pattern import Pattern, PatternStep, required_parameters

UNLIMITED: Final = 1 << 60
LONG: Final = 32  # with so many elements in a step, an attempt becomes a bundle
Taken = tuple[tuple[Tuple, ...], ...]


class Test:
    """A condition. Unless it gets the match so far, it is called once for each element, however many attempts ask."""

    def __init__(self, condition: Any) -> None:
        self.condition = condition
        self.gets_match = required_parameters(condition) == 2
        self.number = -1  # of the element for which it has the `result`
        self.result = False


class Step:
    """`ahead` has the steps that may begin once this one has its least number, the furthest first. There are several
    if some of them may stay empty. `is_last`: all that follow it may."""

    def __init__(self, given: PatternStep, place: int) -> None:
        self.name = given.name
        self.place = place
        self.test = Test(given.condition)
        self.least = given.least
        self.most = int(min(given.most, UNLIMITED))
        self.is_strict = given.is_strict
        self.forbidden = [Test(condition) for condition in given.forbidden]
        self.forbidden_ahead: list[Test] = []  # after steps that may stay empty
        self.ahead: list[Step] = []
        self.is_last = True
        self.minds_gaps = given.is_strict
        self.entry: Any = None  # the last one for trails, which they share


class Matcher:
    """`look_at` gives it an element, and `advanced` and `begun` then say what that does.

    `element_of` makes the element of a tuple, and `key_of` gives the current key. `waits_for_end`: the pattern ends
    with `without`, so an attempt that has all its elements becomes a match only when its time is over.
    `reads_matches`: a condition gets the match so far, so no two attempts need go the same way.
    """

    tup: Tuple

    def __init__(self, pattern: Pattern, element_of: Callable[[Tuple], Any] | None, key_of: Callable[[], Any]) -> None:
        self.steps = [Step(given, place) for place, given in enumerate(pattern.steps)]
        for step in self.steps:
            for later in self.steps[step.place + 1 :]:
                step.ahead.insert(0, later)
                step.minds_gaps = step.minds_gaps or later.is_strict
                if later.least > 0:
                    step.is_last = False
                    break
                step.forbidden_ahead += later.forbidden
        self.waits_for_end = bool(pattern.steps[-1].forbidden)
        self.reads_matches = any(test.gets_match for step in self.steps for test in [step.test, *step.forbidden])
        self.element_of = element_of
        self.key_of = key_of
        self.element: Any = None
        self.number = 0

    def look_at(self, tup: Tuple) -> None:
        self.tup = tup
        self.element = tup if self.element_of is None else self.element_of(tup)
        self.number += 1

    def begun(self) -> Any:
        """The attempt that the element begins, or None."""
        if not self.fits(self.steps[0].test, None):
            return None
        return self.tup.time, ((self.tup,),), False

    def advanced(self, attempt: Any) -> Any:
        """The attempt after the element: the same object if nothing has changed, or None if it has ended."""
        has_gap = has_gap_of(attempt)
        step, count = self.steps[place_of(attempt)], count_of(attempt)
        for test in step.forbidden:
            if self.fits(test, attempt):
                return None
        may_go_on = False  # even after this element has been skipped
        if count >= step.least:
            for test in step.forbidden_ahead:
                if self.fits(test, attempt):
                    return None
            for later in step.ahead:
                if not (later.is_strict and has_gap) and self.fits(later.test, attempt):
                    return self.with_element(attempt, later)
                may_go_on = may_go_on or not later.is_strict
            may_go_on = may_go_on or step.is_last
        if count < step.most:
            if not (step.is_strict and has_gap) and self.fits(step.test, attempt):
                return self.with_element(attempt, step)
            may_go_on = may_go_on or not step.is_strict
        if not may_go_on:
            return None
        if has_gap or not step.minds_gaps:
            return attempt
        return with_gap(attempt) if is_bundle(attempt) else (attempt[0], attempt[1], True)

    def with_element(self, attempt: Any, step: Step) -> Any:
        if is_bundle(attempt) or count_of(attempt) >= LONG:
            if step.entry is None or step.entry[1] is not self.tup:
                step.entry = step.place, self.tup
            return with_entry(bundled(attempt), step.entry)
        taken: Taken = attempt[1]
        if step.place < len(taken):
            return attempt[0], (*taken[:-1], (*taken[-1], self.tup)), False
        empty: Taken = tuple([NOTHING] * (step.place - len(taken)))
        return attempt[0], (*taken, *empty, (self.tup,)), False

    def is_full(self, attempt: Any) -> bool:
        """Whether each step has its least number."""
        step = self.steps[place_of(attempt)]
        return step.is_last and count_of(attempt) >= step.least

    def are_alike(self, one: Any, other: Any) -> bool:
        """Whether the two are at the same point. In a step without a limit, all counts from the least on are."""
        place = place_of(one)
        if place != place_of(other) or has_gap_of(one) != has_gap_of(other):
            return False
        step, count, other_count = self.steps[place], count_of(one), count_of(other)
        return count == other_count or (step.most == UNLIMITED and min(count, other_count) >= step.least)

    def fits(self, test: Test, attempt: Any) -> bool:
        if test.gets_match:
            key = self.key_of()
            if attempt is not None and is_bundle(attempt):
                match: Any = LongMatch(key, attempt[0], partial(self.match_of, attempt, key))
                return bool(test.condition(self.element, match))
            return bool(test.condition(self.element, self.match_of(attempt or (self.tup.time, NOTHING, False), key)))
        if test.number != self.number:
            test.result = bool(test.condition(self.element))
            test.number = self.number
        return test.result

    def match_of(self, attempt: Any, key: Any) -> Match[Any, Any]:
        """What the attempt has taken so far. Steps that have not begun have an empty list."""
        taken: Taken = first_attempt(attempt)[1]
        elements: dict[str, list[Any]] = {}
        for step in self.steps:
            tups = taken[step.place] if step.place < len(taken) else NOTHING
            elements[step.name] = list(tups) if self.element_of is None else list(map(self.element_of, tups))
        return Match(key, attempt[0], taken[-1][-1].time if taken else attempt[0], elements)


def place_of(attempt: Any) -> int:
    """The place of the last step that has begun."""
    return int(attempt[PLACE]) if is_bundle(attempt) else len(attempt[1]) - 1


def count_of(attempt: Any) -> int:
    """How many elements that step has."""
    return int(attempt[COUNT]) if is_bundle(attempt) else len(attempt[1][-1])


def has_gap_of(attempt: Any) -> bool:
    return bool(attempt[HAS_GAP] if is_bundle(attempt) else attempt[2])
