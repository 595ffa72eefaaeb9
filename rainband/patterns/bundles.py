"""Attempts that have come to the same point of a pattern, kept as one. Pure.

Unless a condition gets the match so far, such attempts take the same elements from then on. So a bundle is advanced
once for all its members, and keeps those elements once, in its trail:

    failures at least 2 times    fail 1, 2, 3    the attempts of fail 1 and fail 2 become one bundle
                                 fail 4          its trail has fail 4, and the attempt of fail 3 joins it

An attempt with many elements becomes a bundle too, even alone, because a trail grows without being copied whole.

Like an attempt, a bundle is an immutable tuple that begins with the start of its oldest member:
(start, place of the step, count of its elements, has_gap, members, number of members, trail, entries dropped from it).
A member is (start, what it had taken alone, (trail, position) for each earlier bundle, its position in this trail).
An entry of a trail is (place of a step, tuple). Members and trails are tuples of chunks.
"""

from __future__ import annotations

from typing import Any, Final

CHUNK: Final = 128
START: Final = 0
PLACE: Final = 1
COUNT: Final = 2
HAS_GAP: Final = 3
MEMBERS: Final = 4
SIZE: Final = 5
TRAIL: Final = 6
DROPPED: Final = 7
NOTHING: Final[tuple[Any, ...]] = ()
Chunks = tuple[tuple[Any, ...], ...]


def is_bundle(attempt: Any) -> bool:
    return len(attempt) > 3


def size_of(attempt: Any) -> int:
    return int(attempt[SIZE]) if is_bundle(attempt) else 1


def bundled(attempt: Any) -> Any:
    if is_bundle(attempt):
        return attempt
    start, taken, has_gap = attempt
    return start, len(taken) - 1, len(taken[-1]), has_gap, (((start, taken, NOTHING, 0),),), 1, NOTHING, 0


def with_entry(bundle: Any, entry: Any) -> Any:
    """The bundle after all its members have taken an element."""
    start, place, count, _, members, size, trail, dropped = bundle
    return start, entry[0], count + 1 if entry[0] == place else 1, False, members, size, _plus(trail, entry), dropped


def with_gap(bundle: Any) -> Any:
    return (*bundle[:HAS_GAP], True, *bundle[MEMBERS:])


def merged(older: Any, younger: Any) -> Any:
    start, place, count, has_gap, members, size, trail, dropped = bundled(older)
    younger = bundled(younger)
    position = dropped + _length(trail)
    for chunk in younger[MEMBERS]:
        for own_start, taken, earlier, since in chunk:
            if younger[TRAIL]:
                earlier = (*earlier, (younger[TRAIL], since - younger[DROPPED]))
            members = _plus(members, (own_start, taken, earlier, position))
    return start, place, count, has_gap, members, size + younger[SIZE], trail, dropped


def first_of(bundle: Any) -> Any:
    """A bundle of only its oldest member."""
    return (*bundle[:MEMBERS], ((bundle[MEMBERS][0][0],),), 1, *bundle[TRAIL:])


def without_first(attempt: Any) -> Any:
    """The other members, or None if there are none."""
    if size_of(attempt) == 1:
        return None
    _, place, count, has_gap, members, size, trail, dropped = attempt
    members = (members[0][1:], *members[1:]) if len(members[0]) > 1 else members[1:]
    start, _, _, since = members[0][0]
    unused = (since - dropped) // CHUNK
    return start, place, count, has_gap, members, size - 1, trail[unused:], dropped + unused * CHUNK


def first_attempt(attempt: Any) -> Any:
    """The oldest member as an attempt of its own, with all its elements."""
    if not is_bundle(attempt):
        return attempt
    start, own, earlier, since = attempt[MEMBERS][0][0]
    taken: list[list[Any]] = [list(tups) for tups in own]
    while len(taken) <= attempt[PLACE]:
        taken.append([])
    for trail, position in [*earlier, (attempt[TRAIL], since - attempt[DROPPED])]:
        for index in range(position // CHUNK, len(trail)):
            for place, tup in trail[index][max(0, position - index * CHUNK) :]:
                taken[place].append(tup)
    return start, tuple([tuple(tups) for tups in taken]), attempt[HAS_GAP]


def first_tuple(attempt: Any) -> Any:
    """The element that has begun the oldest member."""
    return (attempt[MEMBERS][0][0] if is_bundle(attempt) else attempt)[1][0][0]


def _plus(chunks: Chunks, item: Any) -> Chunks:
    if chunks and len(chunks[-1]) < CHUNK:
        return chunks[:-1] + (chunks[-1] + (item,),)
    return (*chunks, (item,))


def _length(trail: Chunks) -> int:
    return (len(trail) - 1) * CHUNK + len(trail[-1]) if trail else 0
