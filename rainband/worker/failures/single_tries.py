"""After a batch has raised, each of its tuples is tried alone, so that only the bad ones fail. Pure.

    a batch of 100 raises                    left = 100
    the first alone: ok, the second raises   only the second fails
    three in a row raise, for over 1 s       hopeless: a database must be down, so the rest fail without a try
"""

from __future__ import annotations

IN_A_ROW = 3
FAILING_S = 1.0


class SingleTries:
    """Tracks the first `left` tuples of a task's input, which must be tried alone. `open` includes those in a call now.

    `hopeless`: the last IN_A_ROW tries failed and took FAILING_S, so the tuples are not to blame.
    """

    def __init__(self) -> None:
        self.left = 0
        self.open = 0
        self.hopeless = False
        self._error: BaseException | None = None
        self._failed = 0
        self._since = 0.0

    def add(self, count: int, error: BaseException) -> None:
        """Add `count` tuples of a failed batch, which are at the front of the task's input again."""
        self.left += count
        self.open += count
        self._error = error

    def tried(self, failed: bool, now: float) -> None:
        """Record the result of trying one of the tuples alone."""
        self.open -= 1
        if failed:
            self._error = None
            self._since = now if self._failed == 0 else self._since
            self._failed += 1
        else:
            self._failed = 0
        self.hopeless = self._failed >= IN_A_ROW and now - self._since >= FAILING_S

    def give_up(self) -> int:
        """Give up the remaining tuples, and return their number."""
        count, self.left = self.left, 0
        self.open -= count
        return count

    def take_error(self) -> BaseException | None:
        """The error of a batch, if each of its tuples has succeeded alone, or None."""
        error = self._error
        if error is None or self.open > 0:
            return None
        self._error = None
        error.add_note("Each tuple of this batch succeeded when it was tried alone")
        return error
