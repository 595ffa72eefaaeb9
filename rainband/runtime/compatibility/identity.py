"""Compares what two versions of a topology read, and what they keep their state by. Pure.

A name that the user has given says which spout is meant. An automatic name does not, because it passes to another
source when one is added above it. Then what the spouts read decides. What only one of two plans says is not compared.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase

from rainband.core.pattern_index import PatternIndex
from rainband.topology.plan import ComponentPlan, Plan


def difference(old: ComponentPlan, new: ComponentPlan) -> str:
    """How the input of the spout `new` is known to differ from that of `old`, or ""."""
    for entry, before in old.reads.items():
        now = new.reads.get(entry)
        if before and now and not covers_any(before, now) and not covers_any(now, before):
            return f"its {entry} was {before[0]}, but is now {now[0]}"
    return ""


def reads_the_same(old: ComponentPlan, new: ComponentPlan) -> bool:
    """Whether both spouts say what they read, and the position of one means the same to the other."""
    return bool(old.reads and new.reads) and old.lasting_type == new.lasting_type and not difference(old, new)


def covers_any(patterns: Iterable[str], names: Iterable[str]) -> bool:
    index = PatternIndex(patterns)
    return any(covers(pattern, name) for name in names for pattern in index.candidates(name))


def covers(pattern: str, name: str) -> bool:
    """Whether both are equal, or `pattern` is a glob, a folder or a NATS subject filter that contains `name`."""
    if pattern.endswith(">"):
        pattern = f"{pattern[:-1]}*"
    return pattern == name or name.startswith(f"{pattern}/") or fnmatchcase(name, pattern)


def likeness(old: Plan, name: str, new: Plan, other: str) -> tuple[bool, ...]:
    """The signs that the spout `other` of the new plan is `name` of the old one, strongest first."""
    before, now = old.components[name], new.components[other]
    is_same_kind = before.lasting_type == now.lasting_type
    return (
        not difference(before, now),
        not results_of(old, name).isdisjoint(results_of(new, other)),
        is_same_kind and _input_of(before) == _input_of(now),
        is_same_kind and before.digest == now.digest,
    )


def _input_of(spout: ComponentPlan) -> dict[str, tuple[str, ...]]:
    """What a spout reads, however it divides that among its tasks."""
    return {entry: names for entry, names in spout.reads.items() if entry != "assignment"}


def results_of(plan: Plan, spout: str) -> set[str]:
    """The bolts that keep or write what comes from a spout. Their names outlast a change of the steps between."""
    return {name for name in plan.downstream(spout) if plan.components[name].stateful or not plan.downstream(name)}


def same_spout(old: Plan, name: str, new: Plan, candidates: Iterable[str]) -> str:
    """The one among the new `candidates` that is most like the old spout `name`. Of equals, its namesake. "" if none
    shows a sign of being it.
    """

    def is_better_explained(other: str) -> bool:
        is_spout = other in old.components and old.components[other].kind == "spout"
        return is_spout and likeness(old, other, new, other) >= likeness(old, name, new, other)

    fitting = [other for other in candidates if other == name or not is_better_explained(other)]
    best = max(fitting, key=lambda other: (likeness(old, name, new, other), other == name), default="")
    if not best:
        return ""
    before, now = old.components[name], new.components[best]
    is_sure = best == name or reads_the_same(before, now) or any(likeness(old, name, new, best)[1:])
    return best if is_sure and not difference(before, now) else ""


def pair_by_mark(before: Mapping[str, object], now: Mapping[str, object]) -> dict[str, str]:
    """Return the other name of each step whose mark occurs exactly once in each version."""
    old_counts = Counter(before.values())
    new_counts = Counter(now.values())
    names = {mark: name for name, mark in now.items() if old_counts[mark] == new_counts[mark] == 1}
    return {name: names[mark] for name, mark in before.items() if names.get(mark, name) != name}


def is_other_key(before: Sequence[str], now: Sequence[str], emitted: Sequence[str]) -> bool:
    """Whether a key has other fields now. One that is no longer among those `emitted` may only have been renamed."""
    return any(was != field and was in emitted for was, field in zip(before, now, strict=False))


def names_in_key(bolt: ComponentPlan) -> tuple[str, ...]:
    """The fields of a bolt's key. For a stream's key function, the names that its code mentions."""
    named = [tuple(key.field.split(", ")) if key.field else key.mentions for key in bolt.keyed_by]
    return next(filter(None, named), tuple(bolt.key_fields))
