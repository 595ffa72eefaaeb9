"""Gives a table the inferred types with which its job began, because the job's state has them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from rainband.sql.database import parse_type
from rainband.sql.types import list_parts


def find_outdated_text(name: str, kept: str, inferred: str) -> Iterator[tuple[str, ...]]:
    """Yield the paths in a column that stay text, although the rows that are sampled now have another type."""
    if kept != inferred:
        yield from _compare((name,), parse_type(kept), parse_type(inferred))


def _compare(path: tuple[str, ...], kept: Any, inferred: Any) -> Iterator[tuple[str, ...]]:
    if str(kept) == "VARCHAR" and str(inferred) != "VARCHAR":
        yield path
    elif kept.id == inferred.id:
        inferred_parts = dict(list_parts(inferred))
        for name, part in list_parts(kept):
            if name in inferred_parts:
                yield from _compare((*path, name) if kept.id == "struct" else path, part, inferred_parts[name])
