"""Counts stored dead letters by component and error."""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Callable, Iterator

from rainband.records.letters import EXAMPLES_MAX, GROUPS_MAX, LetterGroup
from rainband.runtime.health.error_causes import pattern_of
from rainband.worker.letters.kept import KeptLetter

COUNTED_MAX = 10 * GROUPS_MAX  # a group that is small here may be among the largest of the whole topology
ZEROS = bytes.maketrans(b"123456789", b"0" * 9)


class LetterGroups:
    """Collects the letters of one worker, for one answer. `mask_reason` returns a reason without masked values."""

    def __init__(self, mask_reason: Callable[[KeptLetter], str]) -> None:
        self._mask_reason = mask_reason
        self._ids: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
        self._patterns: dict[bytes, str] = {}  # most letters repeat an error, apart from its digits

    def add(self, letter: KeptLetter, component: str) -> None:
        place = f"{letter.origin}: "
        shape = letter.reason.removeprefix(place).encode().translate(ZEROS)
        if shape not in self._patterns:
            self._patterns[shape] = pattern_of(self._mask_reason(letter).removeprefix(place))
        self._ids[component, self._patterns[shape]].append(letter.id)

    def largest(self) -> Iterator[tuple[LetterGroup, list[str]]]:
        """Yield the largest groups, each with the ids of its newest letters."""
        for (component, pattern), ids in heapq.nlargest(COUNTED_MAX, self._ids.items(), key=lambda item: len(item[1])):
            yield LetterGroup(component, pattern, len(ids)), heapq.nlargest(EXAMPLES_MAX, ids)
