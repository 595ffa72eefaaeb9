"""Keeps a source whose records do not decode from dead-lettering all its input. Pure.

    10 bad records after a deploy, or later 100 in a row     are dead letters
    up to 10,000 more                                        are only looked at, so that corrected code gets them
    one good row                                             ends the wait, and the bad ones before it are dead letters

A batch has only one position. So it is held as a whole, and is never held if it has a good row.
"""

from __future__ import annotations

BAD_RECORDS_MAX = "topology.source.bad.records.max"
GIVEN_UP_MAX = 10
LOOKED_AT_MAX = 10_000
LOOKED_AT_BYTES_MAX = 32 << 20
PASSED = GIVEN_UP_MAX + 1


class Probation:
    """Decides whether a task holds its position. With None for `in_a_row_max`, it never does.

    `count` is the number of records that were dead-lettered since the deploy, or PASSED after the first good row.
    `in_a_row` is the number since the last good row. Both are stored.
    """

    def __init__(self, in_a_row_max: int | None, count: int = 0, in_a_row: int = 0) -> None:
        self.in_a_row_max = in_a_row_max
        self.first_max = min(GIVEN_UP_MAX, in_a_row_max or GIVEN_UP_MAX)
        self.count = PASSED if in_a_row_max is None else count
        self.in_a_row = in_a_row
        self.held = 0  # records that were read, but must not be sent
        self.held_bytes = 0
        self.reads_whole_batches = False  # set it after records that prove nothing, whose backlog may be long

    @property
    def is_passed(self) -> bool:
        return self.count == PASSED

    @property
    def holds(self) -> bool:
        return self.held > 0

    @property
    def can_look_ahead(self) -> bool:
        return self.held < LOOKED_AT_MAX and self.held_bytes < LOOKED_AT_BYTES_MAX

    def limit(self, wanted: int, is_first_look: bool) -> int:
        """How many records may be read next. Each partition gets a look, because only one of them may be bad."""
        if (self.is_passed or self.reads_whole_batches) and not self.holds:
            return wanted
        if self.count < self.first_max:
            return min(wanted, self.first_max - self.count)
        if is_first_look:
            return GIVEN_UP_MAX
        return min(500, LOOKED_AT_MAX - self.held) if self.can_look_ahead else 0

    def note_good(self, bad_after: int) -> None:
        """A batch had a good row, and so many bad records after its last one."""
        self.count = PASSED
        self.in_a_row = bad_after
        self.release()

    def note_bad(self, bad: int, ends: bool) -> bool:
        """A batch had so many bad records, and no good row. Returns whether it must be held.

        If the input `ends`, it waits only after a deploy, because no good row may follow a bad tail.
        """
        if self.in_a_row_max is None or (self.is_passed and ends):
            return False
        if self.is_passed:
            is_held = self.holds or self.in_a_row + bad > self.in_a_row_max
            self.in_a_row += 0 if is_held else bad
            return is_held
        is_held = self.holds or self.count + bad > self.first_max
        self.count = self.first_max if is_held else self.count + bad
        return is_held

    def hold(self, records: int, size: int) -> None:
        """So many records are held, whose bad ones have `size` bytes."""
        self.held += records
        self.held_bytes += size

    def release(self) -> None:
        self.held = 0
        self.held_bytes = 0
