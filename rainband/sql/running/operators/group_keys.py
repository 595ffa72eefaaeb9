"""The text by which running totals and sessions keep a group. It is JSON, in which the equal keys 0.0 and -0.0 differ.

Stored groups have either spelling, so the text is not made differently, but read with that in mind.
"""

from __future__ import annotations

import re
from itertools import product

from rainband.sql.plan import Side

TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|(?<![\w.+-])(-?0\.0)(?![\w.])')  # a text is skipped, and a zero is captured
ZEROS_MAX = 6  # with more of them in one key, only the usual spellings are looked for


def has_float_key(side: Side) -> bool:
    return any(re.search(r"\b(DOUBLE|FLOAT)\b", side.columns[key]) for key in side.keys)


def unsigned(group: str) -> str:
    """The one text for all equal keys."""
    return TOKEN.sub(lambda found: "0.0" if found[1] else found[0], group) if "-0.0" in group else group


def spellings(group: str) -> list[str]:
    """The texts of all keys that equal this one, the unsigned one first."""
    zeros = [found.span() for found in TOKEN.finditer(group) if found[1]] if "0.0" in group else []
    if not zeros or len(zeros) > ZEROS_MAX:
        return list(dict.fromkeys([unsigned(group), group]))
    texts = []
    for signed in product(("0.0", "-0.0"), repeat=len(zeros)):
        text = group
        for (start, end), zero in reversed(list(zip(zeros, signed, strict=True))):
            text = text[:start] + zero + text[end:]
        texts.append(text)
    return texts
