"""The public API takes a duration as seconds or as a timedelta. Everything behind it, and all stored data, has numbers.

Functions convert their arguments with `in_seconds`. The builder converts the attributes of spouts and bolts.
"""

from __future__ import annotations

import inspect
from datetime import timedelta
from math import isfinite
from typing import Any, TypeAlias, overload

from rainband.core.hints import read_annotations

Seconds: TypeAlias = float | timedelta
"""A duration: a number of seconds, or a timedelta."""
DOUBLINGS_MAX = 60  # beyond any limit, and far from an overflow


@overload
def in_seconds(value: Seconds) -> float: ...
@overload
def in_seconds(value: Seconds | None) -> float | None: ...
@overload
def in_seconds(value: tuple[Seconds, Seconds]) -> tuple[float, float]: ...
def in_seconds(value: Any) -> Any:
    """A timedelta, or a pair that has one, in seconds. Any other value is left for the caller's own checks.

    Whole seconds become an int, because some options take nothing else.

    >>> from datetime import timedelta
    >>> from rainband.core.durations import in_seconds
    >>> in_seconds(timedelta(minutes=2)), in_seconds((0, timedelta(milliseconds=500)))
    (120, (0, 0.5))
    """
    if isinstance(value, timedelta):
        seconds = value.total_seconds()
        return int(seconds) if seconds.is_integer() else seconds
    if isinstance(value, tuple | list) and any(isinstance(part, timedelta) for part in value):
        return tuple([in_seconds(part) for part in value])
    return value


def describe_duration(seconds: float) -> str:
    """Return a duration in words, such as "0.4 s", "45 s", "12 min", "2.5 h" or "3 days"."""
    if seconds < 10:
        return f"{round(max(0.0, seconds), 1):g} s"
    if seconds < 2 * 60:
        return f"{seconds:.0f} s"
    if seconds < 2 * 3600:
        return f"{seconds / 60:.0f} min"
    if seconds < 2 * 86400:
        return f"{round(seconds / 3600, 1):g} h"
    return f"{round(seconds / 86400, 1):g} days"


def double_delay(delay_s: float, max_s: float, *, times: int = 1, min_s: float = 0.0) -> float:
    """Return a delay after it has doubled so many `times`, within its limits."""
    return float(min(max_s, max(min_s, delay_s * 2.0 ** min(times, DOUBLINGS_MAX))))


def is_inexact(seconds: float) -> bool:
    """Whether it is a whole number of microseconds that no float represents exactly, such as 0.2, but not 0.5."""
    # 1/64 s is the smallest power of two that is a whole number of microseconds.
    return isfinite(seconds) and round(seconds, 6) == seconds and seconds * 64 % 1 != 0


def timedeltas_in_seconds(component: object) -> dict[str, Any]:
    """The attributes of a spout or bolt that were given as a timedelta, such as `lateness_s`, with their seconds.

    Only those that rainband's own classes declare count. The user's attributes keep their type.
    """
    own_classes = [kind for kind in type(component).__mro__ if kind.__module__.startswith("rainband.")]
    names = [name for kind in own_classes for name in read_annotations(kind) if name.endswith("_s")]
    given: dict[str, Any] = {name: inspect.getattr_static(component, name, None) for name in names}
    return {name: seconds for name, value in given.items() if (seconds := in_seconds(value)) is not value}
