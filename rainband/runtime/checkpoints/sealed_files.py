"""Reads and moves the overflowed letters of a checkpoint without decoding them: see `worker/letters/sealed.py`."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from msgspec.structs import replace

from rainband.records.checkpoints import Checkpoint, CheckpointPart
from rainband.runtime.checkpoints.pieces import NEXT
from rainband.runtime.checkpoints.verification import verified

LOST_PIECE = NEXT  # it is well-formed, but too short for its letters, so the worker that gets it reports them as lost


def read_sealed_pieces(part: CheckpointPart, read: Callable[[str], bytes]) -> Iterator[tuple[str, bytes]]:
    """Yield the name and content of each piece. A damaged file is blanked, or it would block all other state."""
    for _, pieces in part.list_sealed():
        found = {name: data for group in verified(pieces, read) for name, data in group.items() if data is not None}
        for name in pieces:
            yield name, found[name] if len(found) == len(pieces) else LOST_PIECE


def with_files_from_hosts(earlier: Checkpoint, latest: Checkpoint | None) -> Checkpoint:
    """Return the savepoint `earlier` with the letters that were in hosts' files then, and that `latest` has sealed."""
    if latest is None or not earlier.parts:
        return earlier
    origins = {entry.origin for part in earlier.parts for entry in part.sealed}
    first, *others = earlier.parts
    for part in latest.parts:
        for entry, pieces in part.list_sealed():
            if entry.origin and entry.origin not in origins and entry.since <= earlier.at:
                first = replace(first, files=(*first.files, *pieces), sealed=(*first.sealed, entry))
    return replace(earlier, parts=(first, *others))
