"""The number of a topology in the frames between its workers."""

from __future__ import annotations

import hashlib


def topology_number(topology_id: str, generation: int = 0) -> int:
    """The 63-bit number of a topology in the frames between its workers.

    Each `generation` has its own number, so that a worker drops all frames from workers of another generation.
    """
    text = f"{topology_id}#{generation}" if generation else topology_id
    return int.from_bytes(hashlib.sha256(text.encode()).digest()[:8], "little") >> 1
