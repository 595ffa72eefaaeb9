"""Limits the memory that the bodies and rows of all requests take together."""

from __future__ import annotations

BYTES_MIN = 256 << 20
BODIES_MIN = 4  # of the largest size
ROW_BYTES = 200  # what Python needs for a waiting row, besides its text


class BodyBudget:
    """Counts bytes as they arrive, so that a request that only announces a large body takes no room from the others."""

    def __init__(self, body_bytes_max: int) -> None:
        self.bytes_max = max(BYTES_MIN, BODIES_MIN * body_bytes_max)
        self.bytes_held = 0
        self.sizes: dict[int, int] = {}  # by the id of the request

    def hold(self, request: object, size: int, rows: int = 0) -> bool:
        """Note that a request's body has `size` bytes now, in so many `rows`. Returns whether all bodies still fit."""
        size += rows * ROW_BYTES
        self.bytes_held += size - self.sizes.get(id(request), 0)
        self.sizes[id(request)] = size
        return self.bytes_held <= self.bytes_max

    def count_fitting_rows(self, size: int) -> int:
        """Return how many rows a body of `size` bytes may have, if it is the only one."""
        return (self.bytes_max - size) // ROW_BYTES

    def release(self, request: object) -> None:
        self.bytes_held -= self.sizes.pop(id(request), 0)
