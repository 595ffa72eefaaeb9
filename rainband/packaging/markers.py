"""Adds what other platforms need to requirements that were pinned on this one. Each host evaluates the markers."""

from __future__ import annotations

import re
from collections.abc import Sequence

from rainband.packaging.requirements import HASH, package_in, read_constraints, with_hashes

MARKER = re.compile(r""";\s*((?:[("']|[a-z_.]+\s*(?:[<>~!]|==|in\b|not\b)).*)""")
TOKEN = re.compile(r"""'[^']*'|"[^"]*"|not\s+in\b|[\w.]+|[<>=!~]+|[()]""")
COMPARISONS = {"==": "!=", "!=": "==", "<": ">=", ">=": "<", ">": "<=", "<=": ">", "in": "not in", "not in": "in"}
# De Morgan's laws. The additional parentheses keep the precedence.
OPPOSITES = COMPARISONS | {"and": "or", "or": ") and (", "(": "((", ")": "))"}
WITH_EXTRAS = re.compile(r"[\w.-]+\s*\[.*?\]")


def split_marker(line: str) -> tuple[str, str]:
    """Return the requirement and the marker of a line, without its hashes."""
    requirement, marker, *_ = *MARKER.split(HASH.sub("", line)), ""
    return requirement.strip(), marker.strip()


def negate(marker: str) -> str:
    tokens = [" ".join(token.split()) for token in TOKEN.findall(marker)]
    return f"({' '.join([OPPOSITES.get(token, token) for token in tokens])})"


def restrict(line: str, marker: str) -> str:
    """Return the line for only those of its hosts on which `marker` holds."""
    requirement, former = split_marker(line)
    combined = f"({former}) and ({marker})" if former else marker
    return " --hash=".join([f"{requirement} ; {combined}", *HASH.findall(line)])


def add_other_platforms(pins: Sequence[str], lines: Sequence[str], foreign: Sequence[str]) -> list[str]:
    """Return the `pins` of `lines`, followed by the `foreign` lines, whose markers do not hold here."""
    added = list(foreign)
    # Pins have no extras, which may need more packages elsewhere. A repeated Git branch would contradict its pin.
    for line in lines:
        if (extras := WITH_EXTRAS.match(line)) and line not in foreign and package_in(line) in map(package_in, pins):
            added += with_hashes([f"{extras[0]} ; {split_marker(line)[1]}".removesuffix(" ; ")], lines)
    for line in foreign:
        package = package_in(line)
        requirement, marker = split_marker(line)
        added += [restrict(limit, marker) for limit in read_constraints(lines) if package_in(limit) == package]
        # Where this line chooses the version, the pin would contradict it. Two operators have no opposite.
        if re.search("[<>=@]", requirement) and not re.search("~=|===", marker):
            pins = [restrict(pin, negate(marker)) if package_in(pin) == package else pin for pin in pins]
            added += [restrict(other, marker) for other in lines if package_in(other) == package and other != line]
    return list(dict.fromkeys([*pins, *added]))
