"""The partial results of "distinct" in `agg`: sets of values that never change in place, yet are cheap to add to.

A set is a tuple of chunks, whose number is a power of two. A value is stored as a digest of 128 bits, in the chunk that
its first bytes choose. So adding one copies the tuple and one chunk, each about the square root of the set's size.
"""

from __future__ import annotations

from datetime import UTC, datetime
from decimal import Decimal
from hashlib import blake2b
from typing import Any

from rainband.streams.running.aggregation.built_in import BuiltIn
from rainband.streams.running.aggregation.operands import as_operand
from rainband.sums import EXACT

DIGEST_BYTES = 16
CHUNK_BYTES = 64 * DIGEST_BYTES  # for each chunk of its set, a chunk may have so many

Digests = tuple[bytes, ...]


class Distinct(BuiltIn):
    """Counts the different values that `function` returns. It compares them as `rolling` does."""

    def __init__(self, function: Any) -> None:
        self.name = "distinct"
        self.function = function
        self.partial_of_value = make_set
        self.merge = unite

    def result(self, known: Digests) -> int:
        return sum(map(len, known)) // DIGEST_BYTES


def make_set(value: object) -> Digests:
    """Return the set of one value, which is empty for None. Raises BadValue."""
    if value is None:
        return (b"",)
    return (blake2b(spell(as_operand(value)).encode(), digest_size=DIGEST_BYTES).digest(),)


def spell(value: object) -> str:
    """Return a text that equal operands share, such as 1 and 1.0. Its digests are stored, so it must never change."""
    if isinstance(value, tuple):
        return f"({','.join(map(spell, value))})"
    if isinstance(value, int | float | Decimal):
        return "NaN" if value != value else str(Decimal(value).normalize(EXACT) or 0)
    if isinstance(value, datetime) and value.utcoffset() is not None:
        value = value.astimezone(UTC)
    return f"{type(value).__name__} {str(value)!a}"


def unite(one: Digests, other: Digests) -> Digests:
    """Return the union. A single value joins its chunk if that has room, and otherwise all chunks are made anew."""
    if len(other) == 1 and len(other[0]) == DIGEST_BYTES:
        place = choose_chunk(other[0], len(one))
        if other[0] in one[place]:
            return one
        if len(one[place]) < CHUNK_BYTES * len(one):
            return (*one[:place], one[place] + other[0], *one[place + 1 :])
    digests = {*list_digests(one), *list_digests(other)}
    count = 1
    while 2 * DIGEST_BYTES * len(digests) > CHUNK_BYTES * count * count:  # half of each chunk stays free
        count *= 2
    chunks: list[list[bytes]] = [[] for _ in range(count)]
    for digest in sorted(digests):
        chunks[choose_chunk(digest, count)].append(digest)
    return tuple(map(b"".join, chunks))


def unite_all(sets: list[Digests]) -> Digests:
    """Return the union of many sets, such as the panes of a sliding window, in one pass."""
    return unite((b"",), tuple([chunk for chunks in sets for chunk in chunks]))


def choose_chunk(digest: bytes, count: int) -> int:
    return int.from_bytes(digest[:4]) % count


def list_digests(chunks: Digests) -> list[bytes]:
    return [chunk[at : at + DIGEST_BYTES] for chunk in chunks for at in range(0, len(chunk), DIGEST_BYTES)]
