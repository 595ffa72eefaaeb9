"""Checks state files before they are handed over, and before a copy of one is used. Nothing is unpickled here."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator

from rainband.runtime.checkpoints.pieces import DamagedFile, records_in


def verified(names: Iterable[str], read: Callable[[str], bytes]) -> Iterator[dict[str, bytes | None]]:
    """The pieces by name, with None for those that are damaged. `read` raises DamagedFile for one that is gone.

    The pieces of a record that spans several come together, because they have one checksum. Nothing follows a damaged
    piece, since the next one may begin within a record.
    """
    unread = bytearray()
    found: dict[str, bytes | None] = {}
    for name in names:
        try:
            found[name] = piece = read(name)
            for _ in records_in(name, piece, unread):
                pass
        except DamagedFile:
            found[name] = None
            break
        if not unread:
            yield found
            found = {}
    if found:
        yield dict.fromkeys(found)


def is_copy_of(digest: str, data: bytes, is_selection: bool) -> bool:
    """Whether a copy of a savepoint's file is undamaged. A selection of its records has only their checksums."""
    if is_selection and next(verified([digest], lambda _: data))[digest] is not None:
        return True
    return hashlib.sha256(data).hexdigest() == digest
