"""Downloads blobs from Nimbus: code for a supervisor, and the files of savepoints for its workers."""

from __future__ import annotations

import hashlib
from collections.abc import Callable

from rainband.errors import Refused, StoreError
from rainband.records.checkpoints import Selection
from rainband.records.requests import Download, Piece, Request, Response

PIECE_BYTES = 512 * 1024
BUNDLE_BYTES_MAX = 512 * 1024 * 1024

Call = Callable[[Request], Response]


def download(digest: str, call: Call, selection: Selection | None = None) -> bytes:
    """Download a blob, and try once more if it arrives damaged. Raises StoreError with its name.

    A selection of a state file has another digest, but each of its records has a checksum.
    """
    for _attempt in range(2):
        data = _download(digest, call, selection)
        if selection is not None or hashlib.sha256(data).hexdigest() == digest:
            return data
    raise StoreError(f"blob {digest} is corrupt: its bytes do not have that SHA-256", "Submit the topology again")


def _download(digest: str, call: Call, selection: Selection | None) -> bytes:
    parts: list[bytes] = []
    offset, size = 0, 1
    while offset < size:
        piece = call(Download(digest, offset, PIECE_BYTES, selection=selection))
        if not isinstance(piece, Piece):
            raise StoreError(f"Nimbus did not send blob {digest}")
        if piece.size == 0:
            return b""
        if not 0 < piece.size <= BUNDLE_BYTES_MAX or not piece.data:
            raise Refused(f"blob {digest} has {piece.size} bytes; the limit is {BUNDLE_BYTES_MAX}")
        size = piece.size
        parts.append(piece.data)
        offset += len(piece.data)
    return b"".join(parts)
