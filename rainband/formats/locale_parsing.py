"""Numbers and dates as people write them. What could mean two things is refused, unless other values settle it."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, time
from itertools import filterfalse

from rainband import EventTime, ValueRefused
from rainband.errors.kinds import with_reason
from rainband.formats.script_types import parse_iso_time
from rainband.topology.event_times import parse_time

GROUP_MARK = re.compile(r"(?<=\d)[ '\u2019\u00a0\u202f\u2009](?=\d{3}(?!\d))")
AMBIGUOUS = re.compile(r"[+-]?[1-9]\d{0,2}[.,]\d{3}")
BY_MARK = {
    ".": re.compile(r"[+-]?(\d*|[1-9]\d{0,2}(,\d{2,3})*,\d{3})(\.\d*)?([eE][+-]?\d+)?"),
    ",": re.compile(r"[+-]?(\d*|[1-9]\d{0,2}(\.\d{3})+)(,\d*)?([eE][+-]?\d+)?"),
}
OTHER_MARK = {".": ",", ",": "."}
NOT_FINITE = {"nan", "inf", "infinity"}
DATE = re.compile(r"(\d{1,4})([./-])(\d\d?)\2(\d{1,4})(?:,?[ T]+(.+))?")
WORDY_DATE = re.compile(r"(.*?[A-Za-z]{3}.*?\d{4})(?:,? +(.+))?")
WORDY_FORMATS = ("%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y")
CLOCK_FORMATS = ("%H:%M", "%H:%M:%S", "%I:%M %p", "%I:%M:%S %p", "%I:%M%p")
STANDARD = EventTime("")


@dataclass(frozen=True)
class Spelling:
    """Describes how a file writes numbers and dates. None means unknown.

    `decimal`, `day_first` and `time_format` work as in `Csv`. `groups` is true if the file is known to use thousands
    separators.
    """

    decimal: str | None = "."
    groups: bool = False
    day_first: bool | None = None
    time_format: str | None = None

    def with_numbers(self, samples: Iterable[str]) -> Spelling:
        """Infer the number format from those `samples` that are unambiguous."""
        marks, groups = set(), False
        for text in map(_tidy, filterfalse(str.isdecimal, samples)):  # plain digits fit every format
            fitting = [mark for mark, pattern in BY_MARK.items() if pattern.fullmatch(text)]
            if len(fitting) == 1:
                marks.add(fitting[0])
                groups = groups or OTHER_MARK[fitting[0]] in text
        return replace(self, decimal=marks.pop(), groups=groups) if len(marks) == 1 else self

    def with_dates(self, samples: Iterable[str]) -> Spelling:
        """Infer the date order from those `samples` whose day is greater than 12."""
        dates = [found for text in samples if (found := DATE.fullmatch(text.strip())) and len(found[4]) == 4]
        orders = {int(found[1]) > 12 for found in dates if (int(found[1]) > 12) != (int(found[3]) > 12)}
        return replace(self, day_first=orders.pop()) if len(orders) == 1 else self

    def number(self, written: str) -> str:
        """Return the number `written` in Python's notation. Raises ValueError."""
        text = _tidy(written)
        if text.lstrip("+-").lower() in NOT_FINITE:
            return text
        marks = [mark for mark, pattern in BY_MARK.items() if pattern.fullmatch(text) and text.strip("+-.,")]
        if not marks:
            raise ValueError(f"{written!r:.80} is not a number")
        if AMBIGUOUS.fullmatch(text) and text[-4] != self.decimal and not self.groups:
            fix = 'Name the decimal mark with format=Csv(decimal=",") or Csv(decimal=".")'
            error = ValueError(f"{written!r} is ambiguous, because {text[-4]!r} may mark decimals or thousands. {fix}")
            raise with_reason(error, "ambiguous_number", fix=fix)
        mark = self.decimal if self.decimal is not None and self.decimal in marks else marks[0]
        return text.replace(OTHER_MARK[mark], "").replace(",", ".")

    def moment(self, written: str) -> datetime:
        """Parse `written` as a date and time. Raises ValueError."""
        text = written.strip()
        if self.time_format:
            with suppress(ValueError):
                return parse_time(text, self.time_format)
        if not text.replace(".", "", 1).isdecimal() or len(text.partition(".")[0]) > 7:  # not a spreadsheet's day count
            with suppress(ValueRefused):
                return STANDARD.moment(text)
        day = None
        if (found := DATE.fullmatch(text)) and 4 in (len(found[1]), len(found[4])) and not self.time_format:
            day = self._day(found)
        elif found := WORDY_DATE.fullmatch(text):
            day = _by_formats(re.sub(r"[-.,/ ]+", " ", found[1]), WORDY_FORMATS)
        if found is None or day is None:
            fix = (
                'Name it, for example with format=Csv(time_format="%d/%m/%y %H:%M"), '
                "or with EventTime(field, format=) or unit="
            )
            error = ValueError(f"{written!r:.80} is not a time in a known format. {fix}")
            raise with_reason(error, "unknown_time_format", fix=fix)
        return datetime.combine(day, time_of_day(found.groups()[-1] or "00:00"))

    def _day(self, found: re.Match[str]) -> datetime:
        first, second, last = int(found[1]), int(found[3]), int(found[4])
        if len(found[1]) == 4:
            return datetime(first, second, last)
        day_first = self.day_first
        if day_first is None:
            if found[2] != "." and first != second and max(first, second) <= 12:
                fix = "Say which with format=Csv(day_first=True) or Csv(day_first=False), or with EventTime(format=)"
                error = ValueError(f"{found[0]!r} is ambiguous, because the day or the month may come first. {fix}")
                raise with_reason(error, "ambiguous_date", fix=fix)
            day_first = second <= 12
        return datetime(last, second, first) if day_first else datetime(last, first, second)


def time_of_day(text: str) -> time:
    """The time in "14:05" or "2:05 PM". Raises ValueError."""
    with suppress(ValueError):
        return parse_iso_time(text.strip())
    found = _by_formats(text.strip(), CLOCK_FORMATS)
    if found is None:
        raise ValueError(f"{text!r:.80} is not a time of day")
    return found.time()


def _by_formats(text: str, formats: Iterable[str]) -> datetime | None:
    for each in formats:
        with suppress(ValueError):
            return datetime.strptime(text, each)
    return None


def _tidy(number: str) -> str:
    return GROUP_MARK.sub("", number.strip().replace("\u2212", "-"))
