"""Asks a table for many keys in calls that it can take. Pure: the caller passes the clock.

2,000 keys are refused, and so are 1,000, 500, 250 and 125      62 work, and are the size from then on
one key makes its call raise                                    halving finds it, and the size stays
the service asks to wait                                        the answers so far are kept for the next try
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any

from rainband import RetryLater
from rainband.tables.contract import TableUnavailable
from rainband.tables.functions import FunctionTable
from rainband.topology.traits.rate_limits import CallLimits

ABOUT_SIZE = re.compile(r"\b413\b|too (large|many|long|big)|at most|exceed|time.?out|timed out", re.IGNORECASE)
UNLIMITED = 1 << 30
REFUSALS = 3  # in a row, before another key is asked for, to see whether these keys are the reason
GROW_AFTER = 200  # full calls, in case the size was lowered for a reason that has passed
CATCH_UP_S = 0.1


class Asker:
    """A call has at most `size` keys, or `trial` while it is halved. `answers` wait for the rest of their batch."""

    def __init__(
        self,
        table: Callable[[list[Any]], Mapping[Any, Any]],
        size_max: int | None,
        limits: CallLimits | None,
        tasks: int,
        now: Callable[[], float],
    ) -> None:
        self.table = table
        self.size = self.trial = self.size_max = size_max or UNLIMITED
        self.limits, self.tasks, self.now = limits, tasks, now
        self.waits_for_outages = True
        self.on_answers: Callable[[dict[Any, Any]], None] = lambda answers: None
        self.answers: dict[Any, Any] = {}
        self.next_at = 0.0
        self.refusals = self.doubts = self.full_calls = 0
        self.grow_after = GROW_AFTER

    def __call__(self, keys: list[Any]) -> Mapping[Any, Any]:
        """Raises the error of a single key, TableUnavailable, or what asks to wait."""
        missing = [key for key in keys if key not in self.answers]
        at = 0
        while part := missing[at : at + self.trial]:
            self.keep_to_rate(part)
            try:
                rows = self.table(part.copy())
            except Exception as error:
                self.halve(part, error)
                continue
            answers = {key: rows.get(key) for key in part}
            self.answers |= answers
            self.on_answers(answers)
            at += len(part)
            self.refusals = 0
            self.full_calls += len(part) == self.size
        self.learn()
        return {key: self.answers.pop(key) for key in keys}

    def keep_to_rate(self, keys: list[Any]) -> None:
        if self.limits is not None:
            now = self.now()
            if now < self.next_at - 1e-6:
                raise RetryLater.planned(self.next_at - now)
            start = self.next_at if now < self.next_at + CATCH_UP_S else now
            self.next_at = start + self.limits.seconds(keys) * self.tasks

    def halve(self, keys: list[Any], error: Exception) -> None:
        """Raises if a smaller call cannot help."""
        table = self.table
        if not isinstance(table, FunctionTable) or isinstance(error, TableUnavailable):
            raise error
        if (wait := RetryLater.of(error)) is not None:
            self.refusals += wait.is_implied
            if not self.waits_for_outages or self.refusals < REFUSALS or not table.answers_others(keys):
                raise error
            self.doubts += 1
            error = ValueError(f"{table.name} is rejected for {keys[0]!r:.80}, but not for other keys: {error}")
        elif self.trial >= self.size or len(keys) == 1:  # while it is halved, the service is known to be there
            try:
                table.check_available(error, may_be_size=len(keys) > 1 and self.is_about_size(error))
            except TableUnavailable:
                self.trial = self.size
                raise
            self.doubts += 2 if self.is_about_size(error) else 1
        else:
            self.doubts += 1
        if len(keys) == 1:
            self.trial, self.doubts = self.size, 0
            raise error
        self.trial = len(keys) // 2

    def is_about_size(self, error: Exception) -> bool:
        return bool(ABOUT_SIZE.search(f"{type(error).__name__} {error}"))

    def learn(self) -> None:
        """All keys have their answers, so none was to blame. A single error that names no size may have been chance."""
        if self.trial < self.size and self.doubts > 1:
            self.size, self.doubts, self.full_calls = self.trial, 0, 0
        elif self.full_calls >= self.grow_after and self.size < self.size_max:
            self.size, self.full_calls = min(2 * self.size, self.size_max), 0
            self.grow_after *= 4
        self.trial = self.size
