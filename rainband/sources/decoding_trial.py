"""Keeps a source whose records do not decode from dead-lettering all its input. Pure.

    10 bad records after a deploy, or later 100 in a row     are dead letters
    up to 10,000 more                                        are only looked at, so that corrected code gets them
    one good row                                             ends the wait, and the bad ones before it are dead letters

A batch has only one position. So it is held as a whole, and is never held if it has a good row. After the
first good row, each topic has its own run of bad records, because only one of their producers may have changed.
"""

from __future__ import annotations

BAD_RECORDS_MAX = "topology.source.bad.records.max"
GIVEN_UP_MAX = 10
LOOKED_AT_MAX = 10_000
LOOKED_AT_BYTES_MAX = 32 << 20
PASSED = GIVEN_UP_MAX + 1


class BadRun:
    """The bad records of a topic since its last good row. `given_up` of them are dead letters, which is stored."""

    def __init__(self, given_up: int = 0) -> None:
        self.given_up = given_up
        self.held = 0  # records that were read, but must not be sent
        self.held_bytes = 0
        self.first_error = ""


class Probation:
    """Decides whether a task holds its position. With None for `in_a_row_max`, it never does.

    `count` is the number of records that were dead-lettered since the deploy, or PASSED after the first good row. It is
    stored. `holding` has the runs with held records, which share the look-ahead.
    """

    def __init__(self, in_a_row_max: int | None, count: int = 0) -> None:
        self.in_a_row_max = in_a_row_max
        self.first_max = min(GIVEN_UP_MAX, in_a_row_max or GIVEN_UP_MAX)
        self.count = PASSED if in_a_row_max is None else count
        self.holding: list[BadRun] = []
        self.reads_whole_batches = False  # set it after records that prove nothing, whose backlog may be long

    @property
    def is_passed(self) -> bool:
        return self.count == PASSED

    @property
    def look_ahead_left(self) -> int:
        """How many more records may be held."""
        if sum([run.held_bytes for run in self.holding]) >= LOOKED_AT_BYTES_MAX:
            return 0
        return max(0, LOOKED_AT_MAX - sum([run.held for run in self.holding]))

    def holds(self, run: BadRun) -> bool:
        """Whether the topic of `run` waits for a good row. Until the first one, all topics wait together."""
        return bool(self.holding) and (run.held > 0 or not self.is_passed)

    def limit(self, run: BadRun, wanted: int, is_first_look: bool) -> int:
        """How many records may be read next. Each partition gets a look, because only one of them may be bad."""
        if (self.count == PASSED or self.reads_whole_batches) and not (self.holding and self.holds(run)):
            return wanted
        if self.count < self.first_max:
            return min(wanted, self.first_max - self.count)
        return GIVEN_UP_MAX if is_first_look else min(500, self.look_ahead_left)

    def note_good(self, run: BadRun, bad_after: int) -> None:
        """A batch had a good row, and so many bad records after its last one."""
        if not self.is_passed:
            self.count = PASSED
            for other in [other for other in self.holding if other.held <= (self.in_a_row_max or 0)]:
                self.release(other)
        run.given_up = bad_after
        self.release(run)

    def note_bad(self, run: BadRun, bad: int, can_wait: bool) -> bool:
        """A batch had so many bad records, and no good row. Returns whether it must be held.

        Unless the source `can_wait`, that happens only after a deploy.
        """
        if self.in_a_row_max is None or (self.is_passed and not can_wait):
            return False
        if self.is_passed:
            is_held = self.holds(run) or run.given_up + bad > self.in_a_row_max
            run.given_up += 0 if is_held else bad
            return is_held
        is_held = self.holds(run) or self.count + bad > self.first_max
        self.count = self.first_max if is_held else self.count + bad
        return is_held

    def hold(self, run: BadRun, records: int, size: int) -> None:
        """So many records are held, whose bad ones have `size` bytes."""
        if run not in self.holding:
            self.holding.append(run)
        run.held += records
        run.held_bytes += size

    def release(self, run: BadRun) -> None:
        if run in self.holding:
            self.holding.remove(run)
        run.held = 0
        run.held_bytes = 0
        run.first_error = ""
