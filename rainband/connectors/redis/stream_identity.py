"""Decides whether a stream of Redis is still the one that was read. Pure.

A stream has no id, and that of its server changes at each restart. So a stream is known by a few of its entries.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from typing import Any, NamedTuple
from zlib import crc32

Entry = Sequence[Any]
"""An id, and a list of names and values in turn."""


class Extent(NamedTuple):
    """What XINFO says. `added` counts all entries that the stream ever had, and `deleted` is the highest id that XDEL
    has removed. Before Redis 7 both are None."""

    first: str | None
    last: str
    length: int
    added: int | None
    deleted: str | None
    first_mark: str

    @classmethod
    def of(cls, reply: list[Any]) -> Extent:
        info = dict(pairs(reply))
        first, deleted = info[b"first-entry"], info.get(b"max-deleted-entry-id")
        return cls(
            first and first[0].decode(), info[b"last-generated-id"].decode(), info[b"length"],
            info.get(b"entries-added"), deleted and deleted.decode(), mark_of(first),
        )  # fmt: skip

    def should_have(self, entry_id: str) -> bool:
        """Whether an entry with this id can have been neither trimmed nor deleted."""
        if self.first is None or self.deleted is None:
            return False
        return order(self.first) <= order(entry_id) > order(self.deleted)


class Marks(NamedTuple):
    """The oldest entry that the reader has ever seen, the first one at its last look, and the one at its position.

    Each is an id with a checksum of the entry, or "" if it is not known, as in a position of an earlier release.
    """

    oldest: str = ""
    first: str = ""
    newest: str = ""


class Kinship(Enum):
    SAME = "it has all that was read, except what was trimmed or deleted"
    RESTORED = "it is an earlier state of the stream, which may have grown in another way since"
    ANEW = "it has nothing in common with what was read"
    UNKNOWN = "it was restored or recreated, but has lost the entries that would tell which"


def kinship(known: Marks, found: Marks, last: str, extent: Extent) -> Kinship:
    """`found` has what the stream has now under the ids in `known`, and `last` is the id at the reader's position."""
    early = [(was, now) for was, now in zip(known[:2], found[:2], strict=True) if was]
    is_related = any(was == now for was, now in early)
    if not is_related and any(now for _, now in early):
        return Kinship.ANEW
    if known.newest and known.newest == found.newest:
        return Kinship.SAME
    if early and not is_related and extent.added == extent.length:  # entries are gone, though none was ever removed
        return Kinship.ANEW
    has_other_end = known.newest and (found.newest or extent.should_have(last))
    if has_other_end or order(extent.last) < order(last):
        return Kinship.RESTORED if is_related else Kinship.UNKNOWN
    return Kinship.SAME


def may_be_lagging(known: Marks, found: Marks, last: str, extent: Extent) -> bool:
    """Whether the stream ends before the reader's position, and none of its entries contradicts what was read."""
    is_contradicted = any(was and now and was != now for was, now in zip(known, found, strict=True))
    return order(extent.last) < order(last) and not is_contradicted


def mark_of(entry: Entry | None) -> str:
    return f"{entry[0].decode()} {crc32(b' '.join(entry[1])):x}" if entry else ""


def id_in(mark: str) -> str:
    return mark.partition(" ")[0]


def order(entry_id: str) -> tuple[int, ...]:
    return tuple(map(int, entry_id.split("-")))


def pairs(flat: Sequence[Any]) -> zip[tuple[Any, Any]]:
    return zip(flat[::2], flat[1::2], strict=True)
