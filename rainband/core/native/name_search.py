"""Finds an interned name without hashing it. In compiled code, `setup.py` uses the twin in `name_search.h`."""

from __future__ import annotations

from typing import Any

from mypy_extensions import i64


def find_identical(parts: Any, wanted: object) -> i64:
    """Return the last position of this very object in the tuple `parts`, or -1."""
    return max([position for position, part in enumerate(parts) if part is wanted], default=-1)
