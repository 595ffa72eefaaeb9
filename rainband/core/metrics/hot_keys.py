"""Finds the most frequent keys of a fields grouping, from samples, in a few kilobytes.

The algorithm is Space-Saving. There are CAPACITY counters. A key without one takes over the counter of the rarest key,
and continues from its count. So frequent keys are never missed, and a rare key is overestimated by at most 1 / CAPACITY
of all.
"""

from __future__ import annotations

from typing import Final

CAPACITY: Final = 32
SAMPLE_S: Final = 0.01  # sample at most one batch in this time
SAMPLES: Final = 512  # then halve all counts, so that recent tuples count more
SAMPLES_MIN: Final = 50
SHARE_MIN: Final = 0.2
KEYS_SHOWN: Final = 3
CHARACTERS_MAX: Final = 60


class HotKeys:
    """The most frequent keys among the tuples of one task.

    `positions` says, for each input stream by number, where the fields of the key are. Sampling a tuple costs as much
    as executing one. So the caller samples only a few tuples of a batch, and skips all batches that come before `due`.
    """

    def __init__(self, positions: dict[int, tuple[int, ...]]) -> None:
        self.positions = positions
        self.counts: dict[object, float] = {}
        self.samples = 0.0
        self.due = 0.0

    def sample(self, stream: int, row: tuple[object, ...]) -> None:
        """Count the key of one tuple."""
        positions = self.positions.get(stream)
        if positions is None:
            return
        key: object = row[positions[0]] if len(positions) == 1 else tuple([row[position] for position in positions])
        counts = self.counts
        if key in counts:
            counts[key] += 1.0
        elif len(counts) < CAPACITY:
            counts[key] = 1.0
        else:
            counts[key] = counts.pop(self.rarest()) + 1.0
        self.samples += 1.0
        if self.samples >= SAMPLES:
            self.samples /= 2
            for known in counts:
                counts[known] /= 2

    def rarest(self) -> object:
        lowest = float("inf")
        found: object = None
        for key, count in self.counts.items():
            if count < lowest:
                lowest = count
                found = key
        return found

    def shares(self) -> dict[str, float]:
        """The most frequent keys as text, each with its share of the tuples. Empty if too few tuples were sampled."""
        if self.samples < SAMPLES_MIN:
            return {}
        found = sorted(self.counts.items(), key=count_of, reverse=True)[:KEYS_SHOWN]
        return {text_of(key): count / self.samples for key, count in found if count >= SHARE_MIN * self.samples}


def count_of(item: tuple[object, float]) -> float:
    return item[1]


def text_of(key: object) -> str:
    """A key for people to read: a str without quotes, anything else as Python writes it."""
    text = key if isinstance(key, str) else repr(key)
    if len(text) > CHARACTERS_MAX:
        text = text[: CHARACTERS_MAX - 3] + "..."
    return text.encode("utf-8", "backslashreplace").decode()
