"""Finds the steps whose generated name has passed to another step. Pure.

A name that the user has given always says which step is meant. A generated one, such as `map-2` or `sales-group_1`,
depends on the order of the code. Then a query's step is known by its table and statements, and a stream's step by the
sources and sinks that it connects.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from rainband.runtime.compatibility.identity import pair_by_mark
from rainband.runtime.compatibility.unmarked_steps import find_moves_without_recipes
from rainband.topology.plan import Plan

STREAM_NUMBER = re.compile(r"-\d{1,3}$")


class Ends(NamedTuple):
    """The spouts above a stream's step, and the sinks below it."""

    spouts: frozenset[str]
    sinks: frozenset[str]

    def is_apart_from(self, now: Ends) -> bool:
        """Whether the step has lost all of its spouts, or all of its sinks."""
        return any(before and before.isdisjoint(after) for before, after in zip(self, now, strict=True))


class StepIdentities:
    """Compares the steps of two plans. `follower_of` gives the new name of an old spout or sink."""

    def __init__(self, old: Plan, new: Plan, follower_of: Callable[[str], str]) -> None:
        self._old = old
        self._new = new
        self._old_ends = _find_ends(old, follower_of)
        self._new_ends = _find_ends(new, str)

    def find_moves(self) -> dict[str, str]:
        """Return the new names of unchanged steps of queries, and of steps of streams that have no state."""
        recipes = _list_recipes(self._old), _list_recipes(self._new)
        moves = pair_by_mark(*recipes) if all(recipes) else find_moves_without_recipes(self._old, self._new)
        unnamed = [name for name in self._new_ends if self._new.components[name].has_automatic_name]
        before = _mark_stateless(self._old, self._old_ends, self._old_ends)
        for name, other in pair_by_mark(before, _mark_stateless(self._new, self._new_ends, unnamed)).items():
            if name not in self._new.components or self.has_lost_name(name):
                moves[name] = other
        return moves

    def has_lost_name(self, name: str) -> bool:
        """Whether this name of a stream's old step is now generated for a step with other sources or sinks."""
        if name not in self._old_ends or name not in self._new_ends:
            return False
        return self._new.components[name].has_automatic_name and self._old_ends[name].is_apart_from(
            self._new_ends[name]
        )

    def has_other_spouts(self, name: str) -> bool:
        """Whether the step of this name has lost all its spouts, although one of them continues."""
        if name not in self._old_ends or name not in self._new_ends:
            return False
        before = self._old_ends[name].spouts
        return bool(before) and before.isdisjoint(self._new_ends[name].spouts)

    def find_successor(self, name: str) -> str:
        """Return the one added step that has the states, sources and sinks of this old one, or ""."""
        states = self._old.components[name].states
        added = [other for other in self._new_ends if other not in self._old.components]
        in_place = [other for other in added if self._new_ends[other] == self._old_ends[name]]
        successors = [other for other in in_place if self._new.components[other].states == states]
        return successors[0] if len(successors) == 1 else ""


def strip_number(name: str) -> str:
    """Return the name of a stream's step without the number that tells it from its namesakes."""
    return STREAM_NUMBER.sub("", name)


def _list_recipes(plan: Plan) -> dict[str, str]:
    return {name: step.basis.recipe for name, step in plan.components.items() if step.basis and step.basis.recipe}


def _mark_stateless(plan: Plan, ends: Mapping[str, Ends], names: Iterable[str]) -> dict[str, tuple[str, Ends]]:
    return {name: (strip_number(name), ends[name]) for name in names if not plan.components[name].stateful}


def _find_ends(plan: Plan, rename: Callable[[str], str]) -> dict[str, Ends]:
    """Sinks count without their number, because several with one destination are numbered by their order too."""
    spouts = [name for name, component in plan.components.items() if component.kind == "spout"]
    sinks = {name for name, component in plan.components.items() if component.sink_key is not None}
    ends = {}
    for name, step in plan.components.items():
        if step.is_step:
            above = {rename(spout) for spout in spouts if name in plan.downstream(spout)}
            below = {strip_number(rename(sink)) for sink in sinks & plan.downstream(name)}
            ends[name] = Ends(frozenset(above - {""}), frozenset(below - {""}))
    return ends
