"""Tells from an error whether the row, a service or something unknown is likely to be its cause. Pure."""

from __future__ import annotations

import re
from enum import Enum, auto
from typing import NamedTuple

from rainband.errors import ValueRefused

BAD_VALUE_ERRORS = (TypeError, ValueError, LookupError, AttributeError, ArithmeticError, AssertionError)
# Each client library has its own errors, and they share no base class.
SERVICE_NAME = re.compile(r"Connect|Timeout|Unavailable|Operational|Interface|HTTP|URLError|BrokenPipe|gaierror")
# The arithmetic and the field access of built-in steps. What they raise for a value, they would raise again.
BUILT_IN_MODULES = frozenset(
    {
        "rainband.aggregates",
        "rainband.sums",
        "rainband.streams.aggregates",
        "rainband.streams.converting",
        "rainband.streams.getters",
        "rainband.streams.operators",
        "rainband.streams.panes",
        "rainband.streams.writing",
    }
)


class Cause(Enum):
    """What an error suggests."""

    REFUSED = auto()  # rainband itself refuses the value, so a retry cannot help
    BAD_VALUE = auto()  # user code raised what Python raises for a value of the wrong kind
    SERVICE = auto()
    UNKNOWN = auto()


class Failure(NamedTuple):
    """One failed try. Two errors are the same if they have the same `origin`: their class and the line that raised."""

    cause: Cause
    origin: object
    text: str

    @property
    def is_about_value(self) -> bool:
        return self.cause is Cause.REFUSED or self.cause is Cause.BAD_VALUE


def failure_of(error: BaseException, text: str, may_be_refusal: bool) -> Failure:
    """Classify an error that is described by `text`."""
    module, line = "", 0
    trace = error.__traceback__
    while trace is not None:
        module, line = trace.tb_frame.f_globals.get("__name__", ""), trace.tb_lineno
        trace = trace.tb_next
    if any(SERVICE_NAME.search(kind.__name__) for kind in type(error).__mro__):
        cause = Cause.SERVICE
    elif not isinstance(error, BAD_VALUE_ERRORS):
        cause = Cause.UNKNOWN
    elif may_be_refusal and (isinstance(error, ValueRefused) or module in BUILT_IN_MODULES):
        cause = Cause.REFUSED
    else:
        cause = Cause.BAD_VALUE
    return Failure(cause, (type(error), module, line), text)
