"""The names of components. They show Beam's step, and stay the same when other parts of a pipeline change."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from zlib import crc32

from rainband.beam.stages import METRICS, TEST_CLOCK

LENGTH_MAX = 56  # leaves room for the suffixes of spouts and streams


def readable(step: str) -> str:
    """'Count/Map(<lambda at job.py:7>)' -> 'Count.Map-lambda'. The line is left out, because most edits change it."""
    parts = re.sub(r"<lambda at [^>]*>", "lambda", step).split("/")
    return ".".join(filter(None, [re.sub(r"[^A-Za-z0-9]+", "-", part).strip("-") for part in parts]))


def name_of(step: str, is_ambiguous: bool = False) -> str:
    """A name that is too long keeps its two ends, and gets a checksum."""
    name = readable(step)
    if 0 < len(name) <= LENGTH_MAX and not is_ambiguous and name not in (METRICS, TEST_CLOCK[0]):
        return name
    checksum = f"{crc32((step if is_ambiguous else name).encode()):08x}"
    if len(name) > LENGTH_MAX - 9:
        name = f"{name[:23]}..{name[-22:]}"
    return f"{name or 'step'}_{checksum}"


def names_of(steps: Iterable[str]) -> dict[str, str]:
    plain = {step: name_of(step) for step in steps}
    counts = Counter(plain.values())
    return {step: name if counts[name] == 1 else name_of(step, True) for step, name in plain.items()}
