"""Compares subject filters, and decides where one starts after a deploy has changed them. Pure.

A stored position means that no message of its filter up to there may be emitted again, under whichever filter.
"""

from __future__ import annotations

from collections.abc import Mapping


def overlaps(first: str, second: str) -> bool:
    """Whether some subject matches both filters."""
    for pair in zip(first.split("."), second.split("."), strict=False):
        if ">" in pair:
            return True
        if "*" not in pair and pair[0] != pair[1]:
            return False
    return first.count(".") == second.count(".")


def covers(wide: str, narrow: str) -> bool:
    """Whether the filter `wide` matches every subject that `narrow` matches."""
    for token, other in zip(wide.split("."), narrow.split("."), strict=False):
        if token == ">":
            return True
        if other == ">" or token not in ("*", other):
            return False
    return wide.count(".") == narrow.count(".")


def find_resume_point(subject: str, sequences: Mapping[str, int]) -> tuple[str, bool]:
    """The filter at whose sequence `subject` resumes, and whether it covers all of `subject`.

    `sequences` has the last sequence that was read with each overlapping filter.
    """
    if wider := [name for name in sequences if covers(name, subject)]:
        return max(wider, key=sequences.__getitem__), True
    return min(sequences, key=sequences.__getitem__), False
