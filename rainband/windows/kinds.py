"""Decides by its event time which windows a tuple belongs to. Pure: no clock, no state.

    Tumbling(60).spans(75.0)       (60, 120)
    Sliding(60, 20).spans(75.0)    (20, 80), (40, 100), (60, 120)

A window is a pair `(start, end)` of times, and contains a tuple if `start <= time < end`. `Sessions` and `Last` depend
on other tuples, so here they are only descriptions, and the operator implements them.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import astuple, dataclass
from datetime import UTC, date, datetime, timedelta, tzinfo
from functools import lru_cache
from typing import TYPE_CHECKING
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from rainband import InvalidTopology, Tuple, ValueRefused
from rainband.durations import Seconds, in_seconds

Span = tuple[float, float]


class Window:
    """A window that has closed or fired early, covering the event times from `start` to `end`.

    `tuples` is read-only, sorted by time, and empty if the bolt defines `execute`. `zone` is the time zone of `day`.
    """

    __slots__ = ("_zone", "end", "start", "tuples")

    def __init__(self, start: float, end: float, tuples: Sequence[Tuple] = (), zone: tzinfo = UTC) -> None:
        self.start = start
        self.end = end
        self.tuples = tuples
        self._zone = zone

    @property
    def day(self) -> date:
        """The date on which the window starts, in the time zone of a calendar window, or otherwise in UTC."""
        return _date(self.start, self._zone)

    def __repr__(self) -> str:
        return f"Window({self.start:g}, {self.end:g})"


class Aligned:
    """The base class for windows whose boundaries are the same for all keys. Subclasses define `spans`."""

    zone: tzinfo = UTC
    """The time zone in which `Window.day` is computed."""
    overlaps = False
    """Whether a moment can be in several windows."""

    def spans(self, time: float) -> Sequence[Span]:
        """The windows that contain `time`, earliest first."""
        raise NotImplementedError

    def first_ending_after(self, time: float) -> Span:
        """The first window that is still open at `time`. If `time` falls between windows, this is the next one."""
        return self.spans(time)[0]

    def pane(self, time: float) -> Span:
        """The interval around `time` in which no window starts or ends."""
        return self.spans(time)[0]


@dataclass(frozen=True)
class Tumbling(Aligned):
    """Consecutive, non-overlapping windows of `size_s` seconds, aligned to the Unix epoch.

    >>> views = StreamBuilder("views").source([5, 50, 70], event_time=float).key_by(lambda at: "home")
    >>> results = run_stream(views.window(Tumbling(60), lateness_s=0).count())
    >>> [(result.start, result.value) for result in results]
    [(0.0, 2), (60.0, 1)]
    """

    size_s: float

    if TYPE_CHECKING:

        def __init__(self, size_s: Seconds) -> None: ...

    def __post_init__(self) -> None:
        _set_seconds(self, "Tumbling", "size_s")

    def spans(self, time: float) -> Sequence[Span]:
        number = _steps(time, self.size_s)
        return ((_edge(number * self.size_s), _edge((number + 1) * self.size_s)),)


@dataclass(frozen=True)
class Sliding(Aligned):
    """Sliding windows of `size_s` seconds that start every `every_s` seconds. They overlap if `every_s` is smaller.

    >>> views = StreamBuilder("views").source([5, 70], event_time=float).key_by(lambda at: "home")
    >>> results = run_stream(views.window(Sliding(120, every_s=60), lateness_s=0).count())
    >>> [(result.start, result.value) for result in results]
    [(-60.0, 1), (0.0, 2), (60.0, 1)]
    """

    size_s: float
    every_s: float
    overlaps = True

    if TYPE_CHECKING:

        def __init__(self, size_s: Seconds, every_s: Seconds) -> None: ...

    def __post_init__(self) -> None:
        _set_seconds(self, "Sliding", "size_s")
        _set_seconds(self, "Sliding", "every_s")

    def spans(self, time: float) -> Sequence[Span]:
        spans = _sliding_spans(self.size_s, self.every_s, _steps(time, self.every_s))
        return spans if spans[0][1] > time else [span for span in spans if span[1] > time]

    def first_ending_after(self, time: float) -> Span:
        return self._span(self._first_open(time))

    def pane(self, time: float) -> Span:
        first, last = self._first_open(time), _steps(time, self.every_s)
        return max(self._span(last)[0], self._span(first - 1)[1]), min(self._span(last + 1)[0], self._span(first)[1])

    def _last_starting_by(self, time: float) -> Span:
        return self._span(_steps(time, self.every_s))

    def _first_open(self, time: float) -> float:
        number = _steps(time - self.size_s, self.every_s)  # rounding can make it one too low or too high
        for found in (number, number + 1, number + 2):
            if self._span(found)[1] > time:
                return found
        raise ValueRefused(f"the time {time:g} is too large for {self}", "Use seconds since 1970")

    def _span(self, number: float) -> Span:
        return _edge(number * self.every_s), _edge(number * self.every_s + self.size_s)


@lru_cache(4)  # few, because a step can have thousands of windows
def _sliding_spans(size_s: float, every_s: float, number: float) -> Sequence[Span]:
    """The windows that contain the start of step `number`. The first ones may end within this step."""
    start = _edge(number * every_s)
    found: list[Span] = []
    while (end := _edge(number * every_s + size_s)) > start:
        found.append((_edge(number * every_s), end))
        number -= 1
    return found[::-1]


def _steps(time: float, size_s: float) -> float:
    """The number of the last step of `size_s` that starts at `time` or earlier."""
    number = time // size_s
    if size_s % 1 == 0:
        return number
    # For steps such as 0.1, rounding can make the quotient one too low or too high.
    if _edge(number * size_s) > time:
        return number - 1
    return number + 1 if _edge((number + 1) * size_s) <= time else number


def _edge(time: float) -> float:
    """Round the edge of a window to microseconds: 3 * 0.1 is 0.30000000000000004, but people expect 0.3."""
    return time if time.is_integer() else round(time, 6)


class Calendar(Aligned):
    """Windows of a calendar in one time zone, where a day may have 23 or 25 hours."""

    def __init__(self, zone: str | tzinfo = "UTC") -> None:
        try:
            self.zone = ZoneInfo(str(zone))
        except (ZoneInfoNotFoundError, ValueError, TypeError):
            what = f"{type(self).__name__}({zone!r}): there is no such time zone"
            raise InvalidTopology(what, 'Use a name such as "Europe/Berlin"') from None

    def day_of(self, time: float) -> date:
        """The date of the Unix `time` in this calendar's time zone, such as the `start` of a stream's window.

        >>> Days("Asia/Tokyo").day_of(1740754800)
        datetime.date(2025, 3, 1)
        """
        return _date(time, self.zone)

    def first_day(self, day: date) -> date:
        """Return the first day of the window that contains `day`."""
        raise NotImplementedError

    def next_first_day(self, first: date) -> date:
        """The first day of the next window, after the one that starts on `first`."""
        raise NotImplementedError

    def spans(self, time: float) -> Sequence[Span]:
        return (_calendar_span(self, _date(time, self.zone)),)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Calendar) and type(other) is type(self) and other.zone == self.zone

    def __hash__(self) -> int:
        return hash((type(self), self.zone))

    def __repr__(self) -> str:
        return f"{type(self).__name__}({str(self.zone)!r})"


class Days(Calendar):
    """Calendar windows from midnight to midnight in the time zone `zone`. A day may have 23 or 25 hours."""

    def first_day(self, day: date) -> date:
        return day

    def next_first_day(self, first: date) -> date:
        return first + timedelta(days=1)


class Weeks(Calendar):
    """Calendar windows from Monday to Monday in the time zone `zone`."""

    def first_day(self, day: date) -> date:
        return day - timedelta(days=day.weekday())

    def next_first_day(self, first: date) -> date:
        return first + timedelta(days=7)


class Months(Calendar):
    """Calendar windows from the first day of a month to the first day of the next, in the time zone `zone`."""

    def first_day(self, day: date) -> date:
        return day.replace(day=1)

    def next_first_day(self, first: date) -> date:
        return (first + timedelta(days=31)).replace(day=1)


def _date(time: float, zone: tzinfo) -> date:
    # A datetime rounds to microseconds, so the last moment of a day would become the next day.
    return datetime.fromtimestamp(math.floor(time), zone).date()


@lru_cache(4096)
def _calendar_span(calendar: Calendar, day: date) -> Span:
    first = calendar.first_day(day)
    return _midnight(first, calendar.zone), _midnight(calendar.next_first_day(first), calendar.zone)


def _midnight(day: date, zone: tzinfo) -> float:
    return datetime(day.year, day.month, day.day, tzinfo=zone).timestamp()


@dataclass(frozen=True)
class Sessions:
    """Session windows, which group tuples less than `gap_s` apart. A session ends `gap_s` after its last tuple.

    >>> clicks = StreamBuilder("clicks").source([5, 20, 100], event_time=float).key_by(lambda at: "ann")
    >>> results = run_stream(clicks.window(Sessions(gap_s=30), lateness_s=0).count())
    >>> [(result.start, result.end) for result in results]
    [(5.0, 50.0), (100.0, 130.0)]
    """

    gap_s: float

    if TYPE_CHECKING:

        def __init__(self, gap_s: Seconds) -> None: ...

    def __post_init__(self) -> None:
        _set_seconds(self, "Sessions", "gap_s")


@dataclass(frozen=True)
class Last:
    """Count windows of a key's last `count` tuples, in arrival order.

    A window fires every `every` tuples (default: `count`), and at the end of the input.
    """

    count: int
    every: int = 0

    def __post_init__(self) -> None:
        _positive("Last", "count", self.count)
        if self.every == 0:
            object.__setattr__(self, "every", self.count)
        _positive("Last", "every", self.every)
        if self.count % 1 or self.every % 1:
            raise InvalidTopology(f"{self!r} has a fraction", "Write whole numbers of tuples")


def before(end: float) -> float:
    """The last instant before `end`, which is the event time of a window's result."""
    return math.nextafter(end, -math.inf)


def describe(kind: object) -> str:
    """Return a canonical string for the window `kind`, whether its size is written as 60 or 60.0."""
    if isinstance(kind, (Tumbling, Sliding, Sessions, Last)):
        return f"{type(kind).__name__}({', '.join([f'{size:.15g}' for size in astuple(kind)])})"
    return repr(kind) if isinstance(kind, Calendar) else "chosen for each tuple"


def _set_seconds(window: object, kind: str, name: str) -> None:
    """Check a duration of a frozen dataclass, and store it as a number."""
    seconds = in_seconds(getattr(window, name))
    _positive(kind, name, seconds)
    object.__setattr__(window, name, seconds)


def _positive(kind: str, name: str, value: object) -> None:
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not 0 < value < float("inf"):
        raise InvalidTopology(f"{kind}: {name} must be a positive number, not {value!r:.80}")
