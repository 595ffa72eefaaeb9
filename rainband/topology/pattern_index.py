"""Finds the few of many paths, folders and globs that may match a name."""

from __future__ import annotations

import re
from collections.abc import Iterable

WILDCARD = re.compile(r"[*?[>]")  # the last one is that of NATS subjects


def fixed_start(pattern: str) -> str:
    """Return the text with which every name begins that the pattern matches."""
    return WILDCARD.split(pattern, maxsplit=1)[0].rstrip("/")


class PatternIndex:
    """Patterns by their `fixed_start`, so that a name is not compared with each of thousands."""

    def __init__(self, patterns: Iterable[str]) -> None:
        self.by_start: dict[str, list[str]] = {}
        for pattern in patterns:
            self.by_start.setdefault(fixed_start(pattern), []).append(pattern)
        self.lengths = sorted(set(map(len, self.by_start)))

    def candidates(self, name: str) -> list[str]:
        """Return the patterns that begin like the name."""
        starts = [name[:length] for length in self.lengths if length <= len(name)]
        return [pattern for start in starts for pattern in self.by_start.get(start, ())]
