"""Tells a broken Python function from bad rows and from a rate limit. The engine sees a batch as one tuple."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import wraps

from rainband.errors.broken_process import breaks_process
from rainband.errors.kinds import is_network, status_of
from rainband.sql.database import Function
from rainband.sql.running.execution.refused_calls import RefusedCalls

UNREACHABLE = ("502-504", "UNAVAILABLE", "DEADLINE_EXCEEDED")  # the statuses of boto3 and gRPC for network errors
BROKEN_ROWS = 10
ABOUT_VALUES = (ArithmeticError, LookupError, ValueError)


class FunctionWatch:
    """A function is broken if BROKEN_ROWS rows have failed in it, and it has never returned.

    Not "since it last returned", as for a bolt: only a few batches are under way, so some seconds of bad rows would
    keep out the good row that ends the wait.

    If it `gets_interim_rows`, the first ones may all have a count of 0, and the rows that correct them would wait
    behind them for ever. Then errors about values do not count.
    """

    def __init__(
        self,
        function: Function,
        gets_interim_rows: bool = False,
        on_network_errors: Callable[[int], None] = lambda rows: None,
    ) -> None:
        self.has_returned = False
        self.error: Exception | None = None
        self.fatal_error: Exception | None = None  # which has made the process unusable
        self.raises = self.rows = 0
        self.on_network_errors = on_network_errors
        self.calls = calls = RefusedCalls(function.call)

        @wraps(function.call)
        def call(*values: object) -> object:
            try:
                if calls.is_repeating:
                    result = calls.repeat(values)
                    self.has_returned |= calls.has_progressed
                    return result
                result = function.call(*values)
            except Exception as error:
                if breaks_process(error):
                    self.fatal_error = error
                    raise
                if calls.is_refusal(values, error) or (gets_interim_rows and isinstance(error, ABOUT_VALUES)):
                    raise
                self.error = error
                self.raises += 1
                raise
            self.has_returned = True
            calls.answered.append((values, result))
            return result

        self.function = replace(function, call=call)

    @property
    def outage(self) -> str:
        """Why it is broken, or ''."""
        if self.has_returned or self.rows < BROKEN_ROWS:
            return ""
        return f"every call to {self.function.name} fails: {type(self.error).__name__}: {self.error}"

    def check(self, bad_rows: int) -> None:
        """So many rows are about to be given up. Raises the function's error if they must wait instead."""
        if self.fatal_error is not None:
            raise self.fatal_error
        own, self.raises = min(bad_rows, self.raises), 0
        self.rows += own
        if own and self.outage and self.error is not None:
            raise self.error
        if own and self.error is not None and (is_network(self.error) or status_of(self.error) in UNREACHABLE):
            self.on_network_errors(own)
