"""Finds the steps whose generated name has passed to another step. Pure.

A name that the user has given always says which step is meant. A generated one, such as `map-2` or `sales-group_1`,
depends on the order of the code. Then a query's step is known by its table and statements, and a stream's step by the
sources and sinks that it connects.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from rainband.topology.plan import Plan, consumers_of, parse_version

STREAM_NUMBER = re.compile(r"-\d{1,3}$")
QUERY_NUMBER = re.compile(r"_\d+$")
MOVES_SINCE = (0, 17)  # between two plans of earlier releases, workers go by name alone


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
        moves = self._find_moves_in_queries()
        unnamed = [name for name in self._new_ends if self._new.components[name].has_automatic_name]
        before = _mark_stateless(self._old, self._old_ends, self._old_ends)
        for name, other in _pair(before, _mark_stateless(self._new, self._new_ends, unnamed)).items():
            if name not in self._new.components or self.has_lost_name(name):
                moves[name] = other
        return moves

    def _find_moves_in_queries(self) -> dict[str, str]:
        before = _list_recipes(self._old)
        now = _list_recipes(self._new)
        if before and now:
            return _pair(before, now)
        if max(parse_version(self._old.release), parse_version(self._new.release)) < MOVES_SINCE:
            return {}
        moves: dict[str, str] = {}
        new_twins = list_twins(self._new)
        for kind, old_twins in list_twins(self._old).items():
            for name, other in _pair_twins(old_twins, new_twins.get(kind, {})).items():
                moves.update(zip(_list_bolts(self._old, name), _list_bolts(self._new, other), strict=False))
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


def list_twins(plan: Plan) -> dict[tuple[str, str], dict[str, str]]:
    """Group a query's steps with state by their name without its number, and their layout.

    Each has the digest of the bolt above it, which holds its statements. Unlike a recipe, every plan has that.
    """
    twins: dict[tuple[str, str], dict[str, str]] = {}
    for name, step in sorted(plan.components.items()):
        if step.is_sql and step.states:
            kind = QUERY_NUMBER.sub("", name), str(step.layout)
            twins.setdefault(kind, {})[name] = plan.components[step.inputs[0].component].digest
    return twins


def _list_bolts(plan: Plan, step: str) -> list[str]:
    """Return a query's step, the bolt above it, and the bolt below if that has no other inputs."""
    bolts = [step, plan.components[step].inputs[0].component]
    readers = consumers_of(plan.components)[step]
    if len(readers) == 1 and all(source.component in bolts for source in plan.components[readers[0]].inputs):
        bolts += readers
    return bolts


def _pair_twins(before: Mapping[str, str], now: Mapping[str, str]) -> dict[str, str]:
    """Pair steps by their statements, if they were only reordered, added or removed.

    Those digests lack the labels of the results, so after any other edit, a new step could pass for an old one.
    """
    old_digests = set(before.values())
    new_digests = set(now.values())
    return _pair(before, now) if len(before) > 1 and (old_digests <= new_digests or new_digests <= old_digests) else {}


def _pair(before: Mapping[str, object], now: Mapping[str, object]) -> dict[str, str]:
    """Return the other name of each step whose mark occurs exactly once in each version."""
    old_counts = Counter(before.values())
    new_counts = Counter(now.values())
    names = {mark: name for name, mark in now.items() if old_counts[mark] == new_counts[mark] == 1}
    return {name: names[mark] for name, mark in before.items() if names.get(mark, name) != name}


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
