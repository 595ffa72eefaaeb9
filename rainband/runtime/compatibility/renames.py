"""Follows state through the renames of several versions, so that a rollback can reverse them. Pure.

    version 2: --rename-state count=tally      version 3: --rename-state tally.sold=tally.units
    -> a rollback from 3 to 1 renames tally=count and tally.units=count.sold

Each version got its state from one other version, so they form a tree. The way between two of them leads back to their
common ancestor, and forward from there.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from rainband.records.checkpoints import EVERYTHING
from rainband.records.deploys import Inheritance, KeptVersion
from rainband.runtime.compatibility.mapping import Place
from rainband.topology.plan import Plan


class Leg(NamedTuple):
    """One deploy on the way between two versions."""

    deploy: Inheritance
    is_backward: bool

    @property
    def renamed(self) -> Mapping[str, str]:
        if self.is_backward:
            return {new: old for old, new in self.deploy.renamed.items()}
        return self.deploy.renamed


def list_ancestry(earlier: Sequence[KeptVersion], number: int) -> list[Inheritance]:
    """Return how version `number` got its state, how its source did, and so on, as far as that is kept."""
    by_heir = {kept.version.number + 1: kept.handed_on for kept in earlier}
    ancestry = []
    while (inheritance := by_heir.get(number)) is not None:
        ancestry.append(inheritance)
        number = inheritance.source
    return ancestry


def find_author(earlier: Sequence[KeptVersion], number: int, plan: Plan, saved: Plan) -> int:
    """Return the version that wrote the state which version `number`, with this `plan`, has `saved`.

    A version whose workers have never run hands on the savepoint that it was given.
    """
    if saved == plan:
        return number
    plans = {kept.version.number: kept.plan for kept in earlier}
    for inheritance in list_ancestry(earlier, number):
        if inheritance.source in plans and Plan.decode(plans[inheritance.source]) == saved:
            return inheritance.source
    return number


def find_way(earlier: Sequence[KeptVersion], start: int, end: int) -> list[Leg]:
    """Return the deploys between two versions, or none if they are not known."""
    back = list_ancestry(earlier, start)
    forward = list_ancestry(earlier, end)
    above_end = [end, *[inheritance.source for inheritance in forward]]
    for steps, number in enumerate([start, *[inheritance.source for inheritance in back]]):
        if number in above_end:
            descent = reversed(forward[: above_end.index(number)])
            return [Leg(deploy, True) for deploy in back[:steps]] + [Leg(deploy, False) for deploy in descent]
    return []


def compose_renames(way: Sequence[Leg], old: Plan, new: Plan) -> dict[str, str]:
    """Return the renames that bring the state of `old` along the `way` to `new`."""
    renames = {}
    for name, component in old.components.items():
        heirs = {}
        for state in component.states:
            place, is_renamed = follow((name, state), way)
            if place and place[0] in new.components and place[1] in new.components[place[0]].states:
                heirs[state] = place, is_renamed
        whole, is_renamed = follow((name, ""), way)
        # A rename also confirms that the keys still fit. No deploy has checked that for a bolt that lost all its state.
        if whole and is_renamed and whole[0] in new.components and (heirs or not component.states):
            renames[name] = whole[0]
        for state, (place, is_renamed) in heirs.items():
            if is_renamed and place != (renames.get(name, name), state):
                renames[f"{name}.{state}"] = ".".join(place)
    return renames


def follow(place: Place, way: Sequence[Leg]) -> tuple[Place | None, bool]:
    """Return where a component or a state ends up, if anywhere, and whether it was renamed on the way."""
    is_renamed = False
    for leg in way:
        renamed = leg.renamed
        names = list_names(place)
        if names[0] in renamed and place[1]:
            component, _, state = renamed[names[0]].rpartition(".")
            heir = component, state
        elif names[0] in renamed.values() and names[0] not in renamed:  # other state has its name there
            return None, False
        elif place[0] in renamed:
            heir = renamed[place[0]], place[1]
        elif place[0] in renamed.values():
            return None, False
        else:
            heir = place
        if not {EVERYTHING, *list_names(heir if leg.is_backward else place)}.isdisjoint(leg.deploy.dropped):
            return None, False
        is_renamed = is_renamed or any(name in renamed for name in names)
        place = heir
    return place, is_renamed


def list_names(place: Place) -> list[str]:
    """Return the names by which an option can refer to this place, the most specific first."""
    component, state = place
    return [f"{component}.{state}", component] if state else [component]
