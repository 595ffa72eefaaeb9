"""Errors grouped by cause: the same kind of exception out of the same line of the user's code. Pure.

A row that cannot be parsed may raise a thousand times, each time with another text. People want to see it once, with
its count, its first time and the newest tuple. And it must not crowd out the errors of others.
"""

from __future__ import annotations

import re
import zlib
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import lru_cache
from pathlib import PurePath

import msgspec

from rainband.records.heartbeats import ErrorRecord

# The frames of compiled code have relative paths.
PACKAGE_PATHS = (f"{PurePath(__file__).parents[2]}/", "rainband/")
NOT_THEIRS = ("/site-packages/", "/dist-packages/", "/lib/python3", "<frozen ")
NUMBERS = re.compile(r"\d+")
CAUSE_CHARACTERS_MAX = 200
UNKNOWN_CAUSE = 0  # in place of a checksum: there were too many causes, or an earlier release did not record them
NUMBER_OR_ID = re.compile(r"\b[0-9a-f]{8}[0-9a-f-]*\b|(?:(?<!\w)-)?\d+(?:[.,:T-]\d+)*")
QUOTED = re.compile(r"""(?<!\w)b?(?:'(?:[^'\\]|\\.)*(?:'|$)|"(?:[^"\\]|\\.)*(?:"|$))""")
EXCEPTION = re.compile(r"\b[A-Z]\w+: ")
QUOTES_NAMES = re.compile(r"(?:Key|Attribute|Name|Type)Error|UnknownField")


def cause_of(error: BaseException) -> str:
    """The exception type and the last line of user code that it passed, for example `ValueError in parse.py:33`."""
    location = ""
    trace = error.__traceback__
    while trace is not None:
        if name := _name_user_file(trace.tb_frame.f_code.co_filename):
            location = f" in {name}:{trace.tb_lineno}"
        trace = trace.tb_next
    return f"{type(error).__name__}{location}"


@lru_cache(maxsize=256)  # each retry of a bad row asks again
def _name_user_file(path: str) -> str:
    """Return the name of a source file, or '' if it belongs to rainband or a library."""
    if path.startswith(PACKAGE_PATHS) or any(part in path for part in NOT_THEIRS):
        return ""
    return PurePath(path).name


def cause_in(record: ErrorRecord) -> str:
    """The cause of a record. If it has none, for example because a worker ended, its text without pids and ports."""
    return record.cause or NUMBERS.sub("N", record.error)[:CAUSE_CHARACTERS_MAX]


def pattern_of(error: str) -> str:
    """The first line of an error without the data in it: numbers and quoted values become "…".

    Quoted names stay, because they tell bugs apart: those before the exception, and those of a KeyError and its like.
    """
    line = error.partition("\n")[0][:CAUSE_CHARACTERS_MAX]
    exception = EXCEPTION.search(line)
    if not (exception and QUOTES_NAMES.match(exception[0])):
        start = exception.end() if exception else 0
        line = line[:start] + QUOTED.sub(_hide_value, line[start:])
    return NUMBER_OR_ID.sub("…", line)


def _hide_value(quoted: re.Match[str]) -> str:
    return quoted[0] if quoted.string.endswith("field ", 0, quoted.start()) else "'…'"


def checksum(text: str) -> int:
    """Return the fingerprint of a cause or a pattern. Unlike the text, it holds no users' data."""
    return zlib.crc32(text.encode(errors="replace"))


def joined(earlier: ErrorRecord | None, error: ErrorRecord) -> ErrorRecord:
    """Join two records of the same cause: the newer one, with the count of both and the time of the first."""
    if earlier is None:
        return error
    first, last = (earlier, error) if earlier.at <= error.at else (error, earlier)
    return msgspec.structs.replace(
        last,
        count=first.count + last.count,
        first_at=min(first.first_at or first.at, last.first_at or last.at),
        traceback=last.traceback or first.traceback,
    )


def thinned(errors: Sequence[ErrorRecord], most: int) -> list[ErrorRecord]:
    """Reduce the list to `most` records without losing a count: join those of the most frequent cause, oldest first."""
    kept = list(errors)
    while len(kept) > most:
        causes = [(error.component, cause_in(error)) for error in kept]
        frequent, count = Counter(causes).most_common(1)[0]
        first = causes.index(frequent)
        if count == 1:
            del kept[0]
            continue
        second = causes.index(frequent, first + 1)
        kept[second] = joined(kept[first], kept[second])
        del kept[first]
    return kept


def by_cause(errors: Iterable[ErrorRecord]) -> list[ErrorRecord]:
    """One record per component and cause, in the order in which they were last seen."""
    groups: dict[tuple[str, str], ErrorRecord] = {}
    for error in errors:
        key = error.component, cause_in(error)
        groups[key] = joined(groups.get(key), error)
    return sorted(groups.values(), key=lambda error: error.at)
