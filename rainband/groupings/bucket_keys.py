"""The keys of SQL's buckets and Beam's lanes. Stored state depends on them, so they must never change. Pure.

A few arbitrary keys would spread unevenly over the tasks of a bolt. `key_groups` deals these keys out by themselves, so
that the first 2, 4, 8 ... of them spread evenly.
"""

from __future__ import annotations

from functools import cache
from itertools import count

from rainband.groupings.hashing import stable_hash

BUCKETS = 64


@cache
def bucket_key(bucket: int) -> int:
    """The first integer whose key group lies in that block of 64 groups."""
    return next(key for key in count() if stable_hash(key) // 64 % BUCKETS == bucket)
