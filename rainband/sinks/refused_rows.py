"""Finds the rows of a batch that can never be written, so that only they become dead letters."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

from rainband import FailTuple, Tuple, ValueRefused

Encoded = TypeVar("Encoded")
ReasonOf = Callable[[Exception], str | None]

VALUE_ERRORS = (ValueError, TypeError, ArithmeticError, ValueRefused)


def find_refused(
    tups: Sequence[Tuple], attempt: Callable[[Sequence[Tuple]], object], reason_of: ReasonOf
) -> dict[Tuple, str]:
    """Bisect a failed batch to isolate each tuple for which `attempt` raises, and return the reasons.

    The parts are attempted in order. If an error is not caused by a row, `reason_of` returns None and the error is
    raised.
    """
    refused: dict[Tuple, str] = {}
    middle = len(tups) // 2
    has_passed = False
    for half in filter(None, (tups[:middle], tups[middle:])):
        if has_passed and len(half) > 1:  # so the fault is in this half
            return find_refused(half, attempt, reason_of)
        try:
            attempt(half)
            has_passed = True
            continue
        except Exception as error:
            reason = reason_of(error)
            if reason is None:
                raise
        refused |= {half[0]: reason} if len(half) == 1 else find_refused(half, attempt, reason_of)
    return refused


def reason_of_value(error: Exception) -> str | None:
    """The text of an error that Python raises about a value, or None for any other."""
    return str(error) if isinstance(error, VALUE_ERRORS) else None


def encode_batch(
    tups: Sequence[Tuple], encode: Callable[[Sequence[Tuple]], Encoded], reason_of: ReasonOf = reason_of_value
) -> Encoded:
    """Return `encode(tups)`, or raise FailTuple with all tuples that cannot be encoded.

    `encode` must not write anything. `reason_of` works as in `find_refused`.
    """
    try:
        return encode(tups)
    except Exception as error:
        if reason_of(error) is not None and (refused := find_refused(tups, encode, reason_of)):
            raise FailTuple("cannot be encoded", tups=refused) from None
        raise
