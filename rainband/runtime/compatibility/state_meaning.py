"""Finds the state that would get another meaning in a new version, although its layout fits. Pure.

A change that is certain is refused, unless the user confirms it with --keep-state. Any other gets a warning. What
only one of two plans says is not compared.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from rainband.runtime.compatibility.kept_ranges import find_gaps
from rainband.runtime.compatibility.moved_steps import strip_number
from rainband.topology.plan import ComponentPlan, Plan
from rainband.topology.traits.basis import Basis

UNKNOWN = Basis()
WITHOUT_OLD_FIELD = "If the new field only replaces the old one, leave the old one out of the rows"
WITH_HISTORY = "submit it under another name, with a source that starts at least its longest range ago"


class OtherMeaning(NamedTuple):
    """A change to what a bolt's state stands for, and how to deploy without harm.

    If it `may_be_harmless`, only the user can tell whether the state still fits.
    """

    change: str
    fix: str
    is_certain: bool
    may_be_harmless: bool = False


class BasisComparison:
    """Compares old bolts with their successors. `follower_of` gives the new name of an old component."""

    def __init__(self, old: Plan, new: Plan, follower_of: Callable[[str], str]) -> None:
        self._old = old
        self._new = new
        self._follower_of = follower_of

    def find_other_meanings(self, old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
        if swaps := [*self._compare_sides(old, new), *self._compare_tables(old, new)]:
            yield from swaps  # which explain why its keys come from other fields
        else:
            yield from _compare_fields(old, new)
            yield from _compare_start(old, new)
            yield from _compare_kept_rows(old, new)
            yield from self._compare_operands(old, new)

    def _compare_operands(self, old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
        if self._old.python.split(".")[:2] != self._new.python.split(".")[:2]:  # so the fingerprints differ anyway
            return
        for name, fingerprint in (new.basis or UNKNOWN).operands.items():
            if (old.basis or UNKNOWN).operands.get(name, fingerprint) != fingerprint:
                change = f"{name} has changed, but the earlier rows of '{old.id}' keep the values that it gave them"
                fix = f"Change it back, or {WITH_HISTORY}. If those values still fit, use --keep-state {old.id}"
                yield OtherMeaning(change, fix, is_certain=True, may_be_harmless=True)

    def _compare_sides(self, old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
        was = old.basis or UNKNOWN
        now = new.basis or UNKNOWN
        if new.is_sql:
            sources = [{self._follower_of(name) for name in side} for side in was.sources]
            is_certain = _is_swapped(sources, [set(side) for side in now.sources]) or _is_swapped(was.sides, now.sides)
            is_likely = bool(now.sides) and old.basis is None and self._has_swapped_feeds(old, new)
        else:
            is_certain, is_likely = self._detect_swapped_streams(old, new)
        fix = f"To keep its state, swap them back. To start without it, use --drop-state {old.id}"
        if is_certain:
            yield OtherMeaning(f"the sides of '{old.id}' are swapped", fix, is_certain=True)
        elif is_likely:
            yield OtherMeaning(f"the sides of '{old.id}' seem to be swapped", fix, is_certain=False)

    def _detect_swapped_streams(self, old: ComponentPlan, new: ComponentPlan) -> tuple[bool, bool]:
        """Return whether the sides of a stream's join are certainly swapped, and whether that is likely.

        Sources tell the sides apart. If both have the same ones, the names of their steps and their functions must
        agree, because an edit that only moves a step to the other side swaps the names too.
        """
        if not (old.is_stream_join and new.is_stream_join):
            return False, False
        before = [_trace_side(self._old, source.component, self._follower_of) for source in old.inputs[:2]]
        now = [_trace_side(self._new, source.component, str) for source in new.inputs[:2]]
        if before[0].sources != before[1].sources:
            return _is_swapped([side.sources for side in before], [side.sources for side in now]), False
        old_functions = (old.basis or UNKNOWN).sides
        new_functions = (new.basis or UNKNOWN).sides
        if _is_swapped(before, now):
            return bool(old_functions) and old_functions == new_functions[::-1], True
        return False, _is_swapped(old_functions, new_functions)

    def _has_swapped_feeds(self, old: ComponentPlan, new: ComponentPlan) -> bool:
        """Whether the bolt above a query's join reads its inputs in the other order. Any release's plan shows that."""
        before = self._old.components[old.inputs[0].component].inputs
        now = self._new.components[new.inputs[0].component].inputs
        return _is_swapped([self._follower_of(feed.component) for feed in before], [feed.component for feed in now])

    def _compare_tables(self, old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
        was = (old.basis or UNKNOWN).table
        now = (new.basis or UNKNOWN).table
        if not (was and now) or old.is_step:
            return
        others = [source for source in old.inputs if (source.component, source.stream) != was]
        if any((self._follower_of(source.component), source.stream) == now for source in others):
            fix = f"To keep its state, swap them back. To start without it, use --drop-state {old.id}"
            yield OtherMeaning(f"the sides of '{old.id}' are swapped", fix, is_certain=True)
        elif was != now and old.has_records:  # an as-of join knows its waiting rows by their sender
            yield OtherMeaning(
                f"the table of '{old.id}' came from '{was[0]}', so its waiting rows would be taken for events",
                f"To keep its state, call the table's input '{was[0]}' again. "
                f"To start without it, use --drop-state {old.id}",
                is_certain=True,
            )


class Side(NamedTuple):
    """What leads to one input of a stream's join: spouts and bolts that were added as classes, and steps."""

    sources: frozenset[str]
    steps: frozenset[str]


def _trace_side(plan: Plan, last: str, rename: Callable[[str], str]) -> Side:
    names = [last]
    for name in names:  # which grows
        if plan.components[name].is_step:
            names += [source.component for source in plan.components[name].inputs if source.component not in names]
    return Side(
        sources=frozenset([rename(name) for name in names if not plan.components[name].is_step]),
        steps=frozenset([strip_number(name) for name in names if plan.components[name].is_step]),
    )


def _is_swapped(before: Sequence[object], now: Sequence[object]) -> bool:
    return len(before) == 2 and before != now and before == now[::-1]


def _compare_start(old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
    was = (old.basis or UNKNOWN).start
    now = (new.basis or UNKNOWN).start
    if was and now and was != now:
        change = f"the start of '{old.id}' was a {was}, but is now a {now}, and stored values keep their type"
        fix = f"Unless its function takes both, deploy with --drop-state {old.id}"
        yield OtherMeaning(change, fix, is_certain=False)


def _compare_kept_rows(old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
    fix = (
        f"Change it back, or {WITH_HISTORY}. If the new aggregates may lack the earlier rows until their range has "
        f"passed, use --keep-state {old.id}"
    )
    for gap in find_gaps(old, new):
        if new.is_sql:  # its advice comes before that of the step above it, which sorts the rows
            yield OtherMeaning(gap, new.layout.get("advice", fix), is_certain=True)
        else:
            yield OtherMeaning(gap, fix, is_certain=True, may_be_harmless=True)


def _compare_fields(old: ComponentPlan, new: ComponentPlan) -> Iterator[OtherMeaning]:
    """Yield each total or key that has lost all of its fields, unless they seem only to have been renamed."""
    was = old.basis or UNKNOWN
    now = new.basis or UNKNOWN
    for name, before in was.made_from.items():
        fields = now.made_from.get(name, before)
        if not set(before).isdisjoint(fields):
            continue
        was_there = set(fields) <= set(was.among)
        is_gone = bool(now.among) and set(before).isdisjoint(now.among)
        if is_gone and not was_there:
            continue
        change = f"the {name} of '{old.id}' was made from {', '.join(before)}, but is now made from {', '.join(fields)}"
        drop = f"or start without its state: --drop-state {old.id}"
        is_certain = was_there and name not in (*was.computed, *now.computed)
        if is_certain and set(before) <= set(now.among):  # both versions have both fields
            yield OtherMeaning(change, f"Change it back, {drop}. {WITHOUT_OLD_FIELD}", is_certain=True)
        else:
            fix = f"If both mean the same, keep its state with --keep-state {old.id}. Otherwise change it back, {drop}"
            yield OtherMeaning(change, fix, is_certain, may_be_harmless=True)
