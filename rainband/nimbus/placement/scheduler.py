"""Decides which executor runs in which slot. A pure function: equal input gives equal output, in whatever order.

    place([bolt 1, bolt 2, spout 3], workers=2, current={}, usable=[a:6700, a:6701, b:6700])
    -> bolt 1 on a:6700, bolt 2 on b:6700, spout 3 on one of them

`place` leaves executors where they run, and moves only those that have lost their slot. It first spreads the executors
of each component over the workers, then all executors evenly. `choose_slots` chooses the workers, on as many
supervisors as possible. With `rebalance`, executors that could stay may move too, but no more than an even load needs.

Within these rules, components that feed each other share a worker, because a tuple costs more if it leaves its worker.
"""

from __future__ import annotations

from bisect import insort
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from heapq import heapify, heappop, heappush, heapreplace
from itertools import groupby

from rainband.records.placement import Executor, Slot


@dataclass(frozen=True, slots=True)
class Schedule:
    """The slot of each executor.

    `missing` is the number of slots that were missing. `slots` is empty if there is none.
    """

    slots: Mapping[Executor, Slot]
    missing: int
    shortage: str = ""  # if `slots` is empty for lack of resources: which


def workers_wanted(executors: int, workers: int) -> int:
    """At most one worker per executor, because a worker without executors would be useless."""
    return min(executors, workers)


def place(
    executors: Iterable[Executor],
    workers: int,
    current: Mapping[Executor, Slot],
    usable: Iterable[Slot],
    *,
    rebalance: bool = False,
    reluctant: Collection[str] = (),
    flow: Sequence[str] = (),
) -> Schedule:
    """Place all `executors` on up to `workers` of the `usable` slots (free ones, and those of this topology).

    `current` says where executors run now. Those whose slot is no longer usable move. Others move only with
    `rebalance`, or if the topology gets more workers than it has now. If there is a choice, executors of `reluctant`
    components stay. These are spouts, because some start from the beginning when they move. `flow` has all components,
    each next to those that it exchanges tuples with.
    """
    todo = sorted(executors)
    available = set(usable)
    kept = {executor: current[executor] for executor in todo if current.get(executor) in available}
    wanted = workers_wanted(len(todo), workers)
    anchored = Counter(slot for executor, slot in kept.items() if executor.component in reluctant)
    used = Counter(kept.values())
    slots = choose_slots(wanted, used, available, anchored)
    if rebalance:
        slots = spread_slots(slots, used, available, anchored)
    if not slots:
        return Schedule({}, wanted)
    chosen = set(slots)
    placed = {executor: slot for executor, slot in kept.items() if slot in chosen}
    board = PlacementBoard(slots, placed)
    if flow and not placed:
        board.add_along(flow, todo)
    unplaced = [executor for executor in todo if executor not in board.where]
    for component, group in groupby(unplaced, lambda executor: executor.component):
        board.add_all(component, group)
    if rebalance or (placed and len(slots) > len(set(current.values()))):
        board.spread_components()
        board.even_out(reluctant, flow)
    return Schedule({executor: board.where[executor] for executor in todo}, wanted - len(slots))


def flow_of(sources: Mapping[str, Collection[str]]) -> list[str]:
    """The components in an order that follows each branch to its end, from the `sources` of each."""
    targets: defaultdict[str, list[str]] = defaultdict(list)
    names = sorted(sources, reverse=True)
    for name in names:
        for source in sources[name]:
            targets[source].append(name)
    # A stack. The spouts are on top; below them is whatever they do not reach.
    todo = names + [name for name in names if targets[name] and not sources[name]]
    found: dict[str, None] = {}
    while todo:
        name = todo.pop()
        if name not in found:
            found[name] = None
            todo += targets[name]
    return list(found)


def choose_slots(
    wanted: int, used: Mapping[Slot, int], usable: Iterable[Slot], anchored: Mapping[Slot, int] | None = None
) -> list[Slot]:
    """Up to `wanted` slots, sorted. Slots in use come first (if there are too many, the fullest), then free ones.

    Among equally full slots, those with the most `anchored` executors are kept. Each free slot is taken from the
    supervisor with the fewest chosen slots so far. If there are several, the one with the most free slots is used.
    """
    held_fast = anchored or {}
    chosen = sorted(used, key=lambda slot: (-used[slot], -held_fast.get(slot, 0), slot))[:wanted]
    held = Counter(slot.supervisor for slot in chosen)
    free: defaultdict[str, list[Slot]] = defaultdict(list)
    for slot in set(usable) - set(used):
        free[slot.supervisor].append(slot)
    for idle in free.values():
        idle.sort(reverse=True)
    offers = [(held[supervisor], -len(idle), idle[-1]) for supervisor, idle in free.items()]
    heapify(offers)
    while offers and len(chosen) < wanted:
        count, _, best = heappop(offers)
        idle = free[best.supervisor]
        chosen.append(idle.pop())
        if idle:
            heappush(offers, (count + 1, -len(idle), idle[-1]))
    return sorted(chosen)


def spread_slots(
    chosen: Iterable[Slot], used: Mapping[Slot, int], usable: Iterable[Slot], anchored: Mapping[Slot, int]
) -> list[Slot]:
    """As many slots as `chosen`, sorted, but spread more evenly over the supervisors.

    A supervisor with many slots gives up its emptiest one, by executors and then by `anchored` ones. It is replaced by
    the fullest one of a supervisor with few.
    """

    def worth(slot: Slot) -> tuple[int, int, Slot]:
        return -used.get(slot, 0), -anchored.get(slot, 0), slot

    held: defaultdict[str, list[Slot]] = defaultdict(list)
    for slot in sorted(chosen, key=worth):
        held[slot.supervisor].append(slot)
    others: defaultdict[str, list[Slot]] = defaultdict(list)
    for slot in sorted(set(usable).difference(*held.values()), key=worth, reverse=True):
        others[slot.supervisor].append(slot)
    while others and held:
        richest = max(held, key=lambda name: (len(held[name]), name))
        poorest = min(others, key=lambda name: (len(held.get(name, ())), worth(others[name][-1])[0], name))
        if len(held[richest]) - len(held.get(poorest, ())) < 2:
            break
        held[richest].pop()
        held[poorest].append(others[poorest].pop())
        if not others[poorest]:
            del others[poorest]
    return sorted(slot for slots in held.values() for slot in slots)


class PlacementBoard:
    """Executors on slots while they are being placed. Each choice uses two counts per slot: that of the component, and
    the total.

    A choice changes the rank only of the slots involved, so one sorted ranking serves many choices.
    """

    def __init__(self, slots: Sequence[Slot], placed: Mapping[Executor, Slot]) -> None:
        self.slots = slots
        self.before = placed
        self.away: dict[tuple[str, Slot], dict[Executor, None]] = {}
        self.where: dict[Executor, Slot] = {}
        self.total = dict.fromkeys(slots, 0)
        self.of: dict[str, dict[Slot, list[Executor]]] = {}
        for executor, slot in placed.items():
            self.add(executor, slot)

    def add(self, executor: Executor, slot: Slot) -> None:
        self.where[executor] = slot
        self.total[slot] += 1
        insort(self.of.setdefault(executor.component, {}).setdefault(slot, []), executor)
        before = self.before.get(executor, slot)
        if before != slot:
            self.away.setdefault((executor.component, before), {})[executor] = None

    def take(self, executor: Executor) -> Slot:
        slot = self.where[executor]
        self.total[slot] -= 1
        self.of[executor.component][slot].remove(executor)
        return slot

    def count(self, component: str, slot: Slot) -> int:
        return len(self.of[component].get(slot, ()))

    def rank(self, component: str, slot: Slot) -> tuple[int, int, Slot]:
        """Lowest for the slot with the fewest executors of the component, then with the fewest in total."""
        return self.count(component, slot), self.total[slot], slot

    def ranking(self, component: str) -> list[tuple[int, int, Slot]]:
        return sorted(self.rank(component, slot) for slot in self.slots)

    def add_all(self, component: str, executors: Iterable[Executor]) -> None:
        """Put each executor on the slot with the lowest rank at that moment. `heapreplace` works on a sorted list."""
        self.of.setdefault(component, {})
        ranking = self.ranking(component)
        for executor in executors:
            slot = ranking[0][-1]
            self.add(executor, slot)
            heapreplace(ranking, self.rank(component, slot))

    def add_along(self, flow: Sequence[str], executors: Sequence[Executor]) -> None:
        """Fill an empty board. Executors that cannot be divided evenly fill one slot after the other along the flow."""
        count = len(self.slots)
        groups = {name: list(group) for name, group in groupby(executors, lambda executor: executor.component)}
        odd = sum(len(group) % count for group in groups.values())
        room = {slot: odd // count + (at < odd % count) for at, slot in enumerate(self.slots)}
        for component in flow:
            group = groups[component]
            further = sorted(self.slots, key=lambda slot: room[slot] <= 0)[: len(group) % count]
            for slot in further:
                room[slot] -= 1
            for executor, slot in zip(group, [*self.slots] * (len(group) // count) + further, strict=True):
                self.add(executor, slot)
        self.even_out((), flow)

    def move_one(self, component: str, source: Slot, target: Slot) -> None:
        """Move the last executor from `source` to `target`. If another one that used to run in `target` is elsewhere,
        return it to `target`, and put this one in its place.

        The counts of `source` and `target` change in the same way, but fewer executors have moved.
        """
        executor = self.of[component][source][-1]
        self.take(executor)
        away = self.away.get((component, target))
        if away:
            returning, _ = away.popitem()
            place = self.take(returning)
            self.add(returning, target)
            target = place
        self.add(executor, target)

    def spread_components(self) -> None:
        """Move executors until no slot has more than one executor of a component more than another slot."""
        for component in sorted(self.of):
            ranking = self.ranking(component)
            while ranking[-1][0] - ranking[0][0] > 1:
                source, target = ranking.pop()[-1], ranking.pop(0)[-1]
                self.move_one(component, source, target)
                insort(ranking, self.rank(component, source))
                insort(ranking, self.rank(component, target))

    def even_out(self, reluctant: Collection[str], flow: Sequence[str]) -> None:
        """Move executors until no slot has more than one executor more than another slot, keeping components spread.

        The fuller slot has one executor more of some component, and moving that one only mirrors the difference. Prefer
        a component of which the emptier slot has lost an executor before, and among equally empty slots one that was
        not used before. The end of the flow moves first, so that it stays together.
        """
        old = set(self.before.values())
        components = sorted(reversed(flow) if flow else sorted(self.of), key=lambda name: name in reluctant)
        ranking = sorted((self.total[slot], slot in old, slot) for slot in self.slots)
        while ranking[-1][0] - ranking[0][0] > 1:
            source, target = ranking.pop()[-1], ranking.pop(0)[-1]
            movable = [name for name in components if self.count(name, source) > self.count(name, target)]
            component = min(movable, key=lambda name: not self.away.get((name, target)))
            self.move_one(component, source, target)
            insort(ranking, (self.total[source], source in old, source))
            insort(ranking, (self.total[target], target in old, target))
