"""Lets a batch of SQL wait for a rate limit, and continue at the row at which a Python function was refused.

DuckDB can only run the whole batch again. A batch with more rows than the service allows at once would never get
through, so the function's answers are remembered until it has.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from rainband import RetryLater

Values = tuple[object, ...]
REPEATS, RETRIES = 3, 5


class RefusedCalls:
    """`refusal` is the error with which the batch must wait. `answered` become `answers` once one has come.

    A row with an implied wait that was refused REPEATS times gives NULL for now, so that the next row is tried. If that
    one is answered, the row is `blamed`, and after RETRIES more tries its error is an ordinary one.
    """

    def __init__(self, function: Callable[..., object]) -> None:
        self.function = function
        self.answered: list[tuple[Values, object]] = []
        self.answers: dict[str, object] = {}
        self.is_repeating = self.has_progressed = False
        self.refusal: Exception | None = None
        self.refusals: Counter[str] = Counter()
        self.skipped = ""
        self.blamed: set[str] = set()
        self.given_up: dict[str, Exception] = {}

    def is_refusal(self, values: Values, error: Exception) -> bool:
        wait = RetryLater.of(error)
        if wait is None or repr(values) in self.given_up:
            return False
        self.has_progressed |= bool(self.answered)
        self.refusal = error
        self.remember()
        return True

    def remember(self) -> None:
        """The batch will be repeated."""
        self.answers |= {repr(given): result for given, result in self.answered}
        self.answered.clear()
        self.is_repeating = True

    def repeat(self, values: Values) -> object:
        key = repr(values)
        if key in self.answers:
            return self.answers[key]
        if key in self.given_up:
            raise self.given_up[key].with_traceback(None)
        if self.refusal is not None and (not self.skipped or key == self.skipped):
            return None  # the results of this run are dropped anyway
        try:
            result = self.answers[key] = self.function(*values)
        except Exception as error:
            wait = RetryLater.of(error)
            if wait is None or not wait.is_implied:
                raise
            self.refusals[key] += 1
            if key in self.blamed and self.refusals[key] > REPEATS + RETRIES:
                self.given_up[key] = error
                raise
            if self.refusals[key] < REPEATS:
                self.blamed.clear()  # the service refuses others too
                self.skipped = ""
                raise
            self.skipped, self.refusal = key, error
            return None
        self.has_progressed = True
        if self.skipped:
            self.blamed.add(self.skipped)
        return result

    def take_refusal(self) -> Exception | None:
        refusal, self.refusal, self.skipped = self.refusal, None, ""
        return refusal

    def forget(self) -> None:
        """The batch is through, or has failed for another reason."""
        self.answered.clear()
        if self.is_repeating:
            self.is_repeating = False
            for remembered in (self.answers, self.refusals, self.blamed, self.given_up):
                remembered.clear()
