"""What the calls of one callback say about its failures: is it out, or do some keys have bad rows? Pure.

ann fails, ben and cy succeed            ann's row is retried and given up. Her next bad rows get no delays
ten rows of ann fail, ben is quiet       no outage, because nothing speaks against ben
ten keys fail, or all that it knows      an outage: tries do not count until a call succeeds
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import i64

from rainband.worker.failures.causes import Cause, Failure
from rainband.worker.failures.outage import NEVER, OUTAGE_ROWS, OUTAGE_S_MAX

NO_KEY: Final = object()
BAD_VALUES_MAX: Final = 100  # in a row, before a callback that has worked is out
GOOD_KEYS_MAX: Final = 2 * OUTAGE_ROWS
LEARNING_CALLS: Final = 1000  # whose keys it looks at, even if nothing fails
BAD_KEYS_MAX: Final = 100_000
BAD_KEY_S: Final = 600.0
FORGET_CALLS: Final = 100_000  # after so many successes in a row, no key is bad any more
SIBLINGS_S: Final = 10.0


class Streak:
    """The `rows` that have failed since the last success. `keys` has their first keys, and `keyless` had none."""

    def __init__(self) -> None:
        self.rows: i64 = 0
        self.keyless: i64 = 0
        self.keys: set[object] = set()
        self.out_since = NEVER
        self.error = ""

    def add(self, key: object, rows: i64) -> None:
        self.rows += rows
        if key is NO_KEY:
            self.keyless += rows
        elif len(self.keys) < OUTAGE_ROWS:
            self.keys.add(key)


class BadKey:
    """The last `rows` of a key were given up with the same error. It `is_proven` if others succeeded meanwhile."""

    def __init__(self, origin: object) -> None:
        self.origin = origin
        self.rows: i64 = 0
        self.is_proven = False
        self.at = 0.0


class CallHistory:
    """`successes` misses calls while nothing `needs_successes`. `recoveries` is the number of retries that succeeded.

    `bad_keys` has the last proven error of any row under NO_KEY.
    """

    def __init__(self) -> None:
        self.successes: i64 = 0
        self.recoveries: i64 = 0
        self.successes_at_failure: i64 = 0
        self.streak: Streak | None = None
        self.good_keys: set[object] = set()
        self.bad_keys: dict[object, BadKey] = {}
        self.sibling_successes = 0
        self.sibling_succeeded_at = -NEVER

    @property
    def needs_successes(self) -> bool:
        return self.successes < LEARNING_CALLS or len(self.bad_keys) > 0

    def succeeded(self, key: object) -> None:
        self.successes += 1
        self.streak = None
        if self.bad_keys and self.successes > self.successes_at_failure + FORGET_CALLS:
            self.bad_keys.clear()
        if key is NO_KEY:
            return
        if len(self.good_keys) < GOOD_KEYS_MAX:
            self.good_keys.add(key)
        if self.bad_keys:
            self.bad_keys.pop(key, None)

    def failed(self, error: str) -> Streak:
        """Record a failed try. Returns the streak to which it belongs."""
        self.successes_at_failure = self.successes
        streak = self.streak
        if streak is None:
            streak = self.streak = Streak()
        streak.error = error
        return streak

    def hear_of_siblings(self, successes: int, now: float) -> None:
        """The bolt's other tasks have had so many successes. They stand for the keys that this task never gets."""
        if successes != self.sibling_successes:
            self.sibling_successes, self.sibling_succeeded_at = successes, now

    def has_worked(self, now: float) -> bool:
        return self.successes > 0 or now < self.sibling_succeeded_at + SIBLINGS_S

    def keys_are_to_blame(self, streak: Streak, failure: Failure, now: float) -> bool:
        """Whether the failures are those of a few keys, among others that work."""
        if failure.cause is Cause.SERVICE or len(streak.keys) + streak.keyless >= OUTAGE_ROWS:
            return False
        if not self.good_keys - streak.keys and now >= self.sibling_succeeded_at + SIBLINGS_S:
            return False
        return failure.is_about_value or len(streak.keys) == 1

    def is_out(self, streak: Streak, failure: Failure, waiting: int, now: float) -> bool:
        """Whether there is an outage that is not too old. `waiting` rows are behind those of the streak."""
        rows = int(streak.rows)
        if failure.cause is Cause.SERVICE and len(streak.keys) > 1 and self.good_keys <= streak.keys:
            # With so few keys, ten rows could only fail after others were given up.
            rows += waiting
        # A service that answers nonsense also causes a ValueError in user code, but then for several keys.
        may_be_data = failure.cause is Cause.REFUSED or (failure.is_about_value and len(streak.keys) <= 1)
        needed = BAD_VALUES_MAX if may_be_data and self.has_worked(now) else OUTAGE_ROWS
        if rows < needed or self.keys_are_to_blame(streak, failure, now):
            streak.out_since = NEVER
            return False
        streak.out_since = min(streak.out_since, now)
        return now < streak.out_since + OUTAGE_S_MAX

    def bad_key(self, key: object, failure: Failure, now: float) -> BadKey | None:
        """What is known if this key has lately given up a row with the same error."""
        bad = self.bad_keys.get(key)
        return bad if bad is not None and bad.origin == failure.origin and now < bad.at + BAD_KEY_S else None

    def gave_up(self, key: object, failure: Failure, is_proven: bool, now: float) -> None:
        bad = self.bad_key(key, failure, now)
        if bad is None:
            if not is_proven and (key is NO_KEY or not failure.is_about_value):
                return
            if len(self.bad_keys) >= BAD_KEYS_MAX:
                self.bad_keys.clear()
            bad = self.bad_keys[key] = BadKey(failure.origin)
        bad.rows += 1
        bad.is_proven = bad.is_proven or is_proven
        bad.at = now
