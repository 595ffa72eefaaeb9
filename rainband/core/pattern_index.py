"""Finds the few of many paths, folders and globs that may match a name."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from itertools import chain

WILDCARD = re.compile(r"\[!?\]?[^\]]*\]|[*?>]")  # the last one is that of NATS subjects


class PatternIndex:
    """Patterns by their rarest piece of fixed text, so that a name is not compared with each of thousands."""

    def __init__(self, patterns: Iterable[str]) -> None:
        pieces_of = {pattern: [piece.strip("/") for piece in WILDCARD.split(pattern)] for pattern in patterns}
        counts = Counter(chain.from_iterable(pieces_of.values()))
        self.by_piece: dict[str, list[str]] = {}
        for pattern, pieces in pieces_of.items():
            self.by_piece.setdefault(min(pieces, key=counts.__getitem__), []).append(pattern)
        self.lengths = set(map(len, self.by_piece))

    def candidates(self, name: str) -> list[str]:
        """Return the patterns whose piece is in the name."""
        pieces = {name[at : at + length] for length in self.lengths for at in range(len(name) - length + 1)}
        return [pattern for piece in sorted(pieces & self.by_piece.keys()) for pattern in self.by_piece[piece]]
