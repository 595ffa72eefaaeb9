"""Parses intervals as DuckDB, PostgreSQL and Python print them. Unlike a timedelta, an interval can have months."""

from __future__ import annotations

import re
from datetime import timedelta
from typing import NamedTuple

INTERVAL = re.compile(
    r"(?:(?P<years>[-+]?\d+) years? ?)?(?:(?P<months>[-+]?\d+) mon(?:th)?s? ?)?(?:(?P<days>[-+]?\d+) days?,? ?)?"
    r"(?:(?P<sign>[-+]?)(?P<hours>\d+):(?P<minutes>\d\d):(?P<seconds>\d\d)(?:\.(?P<fraction>\d{1,6}))?)?"
)
MONTH_DAYS = 30  # by which DuckDB and PostgreSQL compare intervals


class Interval(NamedTuple):
    """The three parts of an interval, each with its own sign."""

    months: int
    days: int
    microseconds: int

    def to_timedelta(self) -> timedelta:
        """Count each month as 30 days. Raises OverflowError."""
        return timedelta(days=self.months * MONTH_DAYS + self.days, microseconds=self.microseconds)


def parse_interval(text: str) -> Interval | None:
    """Parse text such as '1 year 2 mons -3 days +04:05:06' or '3 days, 0:00:00'. Return None for any other."""
    match = INTERVAL.fullmatch(text)
    if not text or match is None:
        return None
    years, months, days, sign, hours, minutes, seconds, fraction = match.groups("0")
    microseconds = ((int(hours) * 60 + int(minutes)) * 60 + int(seconds)) * 10**6 + int(fraction.ljust(6, "0"))
    return Interval(12 * int(years) + int(months), int(days), -microseconds if sign == "-" else microseconds)
