"""What is known about columns that follow the watermark. This is how windows and joins can be nested freely."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from math import gcd

from rainband.sql.plan import END


@dataclass(frozen=True)
class Time:
    """A row that is not late arrives before the clock has passed the value of this column plus `lag`.

        the column of a watermark                      lag = 0
        window_end                                     lag = -1 µs
        the older side of a join within one minute     lag = one minute

    So all rows with one value are there when the clock has passed that moment. For some rows it overstates when they
    arrive, by at most `slack`. Values are multiples of `grain`. `window` names the window whose bound this is.
    `is_optional`: an outer join may have made it NULL. `local` is a time zone, and the grain on the clocks there.
    """

    lag: int = 0
    slack: int = 0
    grain: int = 1
    window: str = ""
    is_optional: bool = False
    local: tuple[str, int] | None = None

    @property
    def follows_clock(self) -> bool:
        """False if rows may come until the end of the input."""
        return self.lag < END // 2

    def due(self, micros: str) -> str:
        """SQL for the clock at which all rows with this value are there. It is NULL for NULL."""
        return f"({micros} + {self.lag + 1})" if self.follows_clock else f"({micros} * 0 + {END})"

    def plus(self, duration: int) -> Time:
        return replace(self, lag=self.lag - duration, grain=gcd(self.grain, duration), local=None)


NO_WATERMARK = Time(lag=END)


def after_waiting(times: Mapping[str, Time], awaited: Time, longer: int = 0) -> dict[str, Time]:
    """The times of rows that have waited until `awaited`, one of their times, was due, and up to so much `longer`."""
    if not awaited.follows_clock:
        return {}
    wait = awaited.slack + longer
    return {
        name: replace(time, lag=time.lag + longer, slack=longer)
        if time is awaited
        else replace(time, lag=time.lag + wait, slack=time.slack + wait)
        for name, time in times.items()
    }


def either(times: Sequence[Time]) -> Time:
    """What holds for a column that takes its value from any of these."""
    lag = max([time.lag for time in times])
    windows = sorted({time.window for time in times})
    return Time(
        lag,
        slack=lag - min([time.lag - time.slack for time in times]),
        grain=gcd(*[time.grain for time in times]),
        window=" or ".join(windows) if all(windows) else "",
        is_optional=any(time.is_optional for time in times),
    )


def floored(sql: str, unit: int) -> str:
    """SQL that rounds down to a multiple of `unit`, also before 1970."""
    return sql if unit == 1 else f"({sql} - ({sql} + {END // unit * unit}) % {unit})"
