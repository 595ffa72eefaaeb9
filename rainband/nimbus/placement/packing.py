"""Places executors so that each supervisor has the resources that they ask for. Pure.

This is bin packing, so it is a search: the largest executor first, each in the slot that spreads its component best,
and a step back where nothing fits. The search is cut off, because Nimbus answers nobody meanwhile.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import accumulate
from typing import TypeVar

from rainband.core.config.resources import DIGITS, Amounts, amount_text, amounts_text, covers, total, without
from rainband.errors import did_you_mean
from rainband.records.placement import Executor, Slot

EFFORT = 10_000  # steps back, times the number of supervisors
SEARCHES_KEPT = 64

T = TypeVar("T")
Frozen = tuple[tuple[T, tuple[tuple[str, float], ...]], ...]
Needs = Mapping[Executor, Amounts]
Free = Mapping[str, Amounts]
Places = Mapping[Executor, Slot]


def used_by(needs: Needs, places: Places) -> dict[str, Amounts]:
    """By supervisor."""
    parts: dict[str, list[Amounts]] = {}
    for executor, slot in places.items():
        parts.setdefault(slot.supervisor, []).append(needs[executor])
    return {supervisor: total(found) for supervisor, found in parts.items()}


def fits(needs: Needs, places: Places, free: Free) -> bool:
    return all(covers(free[supervisor], used) for supervisor, used in used_by(needs, places).items())


def pack(needs: Needs, workers: int, current: Places, usable: Collection[Slot], free: Free) -> Places:
    """A slot for each executor, or {}. If possible all `workers` are used, and then executors stay where they are."""
    kept = tuple([(executor, slot) for executor, slot in current.items() if executor in needs and slot in usable])
    return dict(search(frozen(needs), workers, kept, frozenset(usable), frozen(free)))


def frozen(amounts: Mapping[T, Amounts]) -> Frozen[T]:
    return tuple([(owner, tuple(own.items())) for owner, own in amounts.items()])


@lru_cache(SEARCHES_KEPT)
def search(
    asked: Frozen[Executor],
    workers: int,
    current: tuple[tuple[Executor, Slot], ...],
    usable: frozenset[Slot],
    offered: Frozen[str],
) -> Places:
    """Results are kept, because a drain or an autoscaler without room asks the same every few seconds."""
    needs, free = {one: dict(need) for one, need in asked}, {one: dict(have) for one, have in offered}
    if not fit_by_count(needs, workers, free):
        return {}
    kept = dict(current)
    can_stay = kept and len(set(kept.values())) <= workers and fits(needs, kept, free)
    for fewest in sorted({min(workers, len(usable)), 1}, reverse=True):
        for fixed in [kept, {}] if can_stay else [{}]:
            if found := Packing(needs, range(fewest, workers + 1), kept, usable, free).complete(fixed):
                return dict(sorted(found.items()))
    return {}


def fit_by_count(needs: Needs, workers: int, free: Free) -> bool:
    """Whether the executors of each size and above could fit. That settles most hopeless cases without a search."""
    sizes = Counter(tuple(need.items()) for need in needs.values() if any(need.values()))
    for size in sizes:
        # Amounts are rounded: 0.3 has room for three times 0.1.
        room = [min([int(have.get(name, 0) / each + 0.01) for name, each in size if each]) for have in free.values()]
        larger = sum([count for other, count in sizes.items() if covers(dict(other), dict(size))])
        if sum(sorted(room)[-workers:]) < larger:
            return False
    return True


class Packing:
    """One search. `workers` are the numbers of slots that its result may have."""

    def __init__(self, needs: Needs, workers: range, current: Places, usable: Collection[Slot], free: Free) -> None:
        self.needs, self.workers, self.current = needs, workers, current
        self.slots: dict[str, list[Slot]] = {}
        for slot in sorted(usable):
            self.slots.setdefault(slot.supervisor, []).append(slot)
        self.free = {supervisor: free[supervisor] for supervisor in self.slots}
        self.running = set(current.values())
        self.where: dict[Executor, Slot] = {}
        self.executors: Counter[Slot] = Counter()
        self.of_component: Counter[tuple[str, Slot]] = Counter()
        self.seen: set[Hashable] = set()

    def complete(self, fixed: Places) -> Places:
        """Add all other executors to the `fixed` ones. Returns {} if no way was found."""
        for executor, slot in fixed.items():
            self._add(executor, slot)
        todo = self._largest_first(self.needs.keys() - fixed.keys())
        if not todo:
            return self.where if len(self.executors) in self.workers else {}
        rest = list(accumulate([self.needs[one] for one in reversed(todo)], lambda a, b: total([a, b])))[::-1]
        choices = [self._choices(todo[0], rest[0])]
        steps_back = EFFORT // len(self.slots) + 1
        while choices and steps_back:
            executor = todo[len(choices) - 1]
            if executor in self.where:
                self._remove(executor)
            if (chosen := next(choices[-1], None)) is None:
                choices.pop()
                steps_back -= 1
                continue
            self._add(executor, chosen)
            if len(choices) == len(todo):
                return self.where
            choices.append(self._choices(todo[len(choices)], rest[len(choices)]))
        return {}

    def _largest_first(self, executors: Collection[Executor]) -> Sequence[Executor]:
        there = total(self.free.values())

        def share(executor: Executor) -> float:
            return max([amount / (there.get(name) or 1) for name, amount in self.needs[executor].items()], default=0)

        return sorted(executors, key=lambda executor: (-share(executor), executor))

    def _choices(self, executor: Executor, rest: Amounts) -> Iterator[Slot]:
        """The slots to try, the best first. `rest` is what this executor and all after it need."""
        held = Counter(slot.supervisor for slot in self.executors)
        may_open = self.workers[-1] - len(self.executors)
        spare = len(self.needs) - len(self.where) - (self.workers[0] - len(self.executors))
        if spare < 0 or not self._is_enough(rest, held, may_open) or self._was_tried(held):
            return

        def rank(slot: Slot) -> tuple[int, bool, int, bool, int, Slot]:
            same, moves = self.of_component[executor.component, slot], slot != self.current.get(executor)
            return same, moves, self.executors[slot], slot not in self.running, held[slot.supervisor], slot

        found = []
        for supervisor, slots in self.slots.items():
            if covers(self.free[supervisor], self.needs[executor]):
                # Slots of one supervisor share its resources, so a second one of a kind would fail in the same way.
                used = [slot for slot in slots if spare and slot in self.executors]
                empty = [slot for slot in slots if may_open and slot not in self.executors]
                found += [min(kind, key=rank) for kind in (used, empty) if kind]
        yield from sorted(found, key=rank)

    def _is_enough(self, rest: Amounts, held: Collection[str], may_open: int) -> bool:
        """Whether the supervisors in use and the richest others have that much together."""
        for name, amount in rest.items():
            others = sorted([have.get(name, 0.0) for one, have in self.free.items() if one not in held], reverse=True)
            if round(sum([self.free[one].get(name, 0.0) for one in held] + others[:may_open]), DIGITS) < amount:
                return False
        return True

    def _was_tried(self, held: Counter[str]) -> bool:
        """Whether the search has been here before, perhaps with equal executors or supervisors swapped."""
        supervisors = [(held[one], len(slots), *self.free[one].items()) for one, slots in self.slots.items()]
        before = len(self.seen)
        self.seen.add((len(self.where), *sorted(supervisors)))
        return len(self.seen) == before

    def _add(self, executor: Executor, slot: Slot) -> None:
        self.where[executor] = slot
        self.executors[slot] += 1
        self.of_component[executor.component, slot] += 1
        self.free[slot.supervisor] = without(self.free[slot.supervisor], self.needs[executor])

    def _remove(self, executor: Executor) -> None:
        slot = self.where.pop(executor)
        self.executors -= Counter([slot])
        self.of_component[executor.component, slot] -= 1
        self.free[slot.supervisor] = total([self.free[slot.supervisor], self.needs[executor]])


def shortage(needs: Needs, workers: int, free: Free) -> str:
    """Why `pack` has found no way, for people."""
    asked, there = total(needs.values()), total(free.values())
    of_component = {executor.component: need for executor, need in needs.items()}
    missing = []
    for name, amount in sorted(without(asked, there).items()):
        if amount:
            who = ", ".join(repr(component) for component, need in of_component.items() if name in need)
            similar = [one for one in there if (name.lower(), one) != ("gpu", "cpu")]  # that is not a typo
            hint = "" if name in there else did_you_mean(name.lower(), similar)
            counts = f"{amount_text(asked[name])} needed by {who}, {amount_text(there.get(name, 0))} free"
            missing.append(f"{amounts_text({name: amount})} is missing ({counts}{'. ' + hint if hint else ''})")
    if missing:
        return "; ".join(missing)
    richest = sorted(free, key=lambda one: ([-free[one].get(name, 0) for name in sorted(asked)], one))[:5]
    offers = "; ".join(f"{one} {amounts_text({name: free[one].get(name, 0) for name in asked})}" for one in richest)
    for component, need in of_component.items():
        if not any(covers(have, need) for have in free.values()):
            return f"no single supervisor has {amounts_text(need)} for an executor of {component!r} (free: {offers})"
    limit = f"with topology.workers={workers}, " if workers < len(free) else ""
    return f"{limit}cannot distribute {amounts_text(asked)} among the supervisors (free: {offers})"
