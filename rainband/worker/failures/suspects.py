"""Finds the bad row among those that have failed behind a batch step of a stateless topology. Pure.

The emits of a batch call are anchored to all its rows, so one failed tuple fails them all. They return in smaller
batches, whose size the spout asks for in their root ids:

    1,024 rows fail     each is replayed among FEW rows, without using up a retry
    32 of them fail     each is replayed ALONE, likewise
    one fails           its try counts

While the bolt that failed them is in an outage, they return in WHOLE batches.
"""

from __future__ import annotations

from typing import Final

from rainband.acker.pending import ALONE, FEW, WHOLE
from rainband.worker.failures.outage import KEYS_MAX, OUTAGE_ROWS, Outages

# What becomes of a failed try
UNSHARED: Final = 0  # it did not fail behind a batch step
NARROWED: Final = 1
IN_OUTAGE: Final = 2
COUNTED: Final = 3

PROBE_S: Final = 10.0


def key_of(message_id: object) -> int:
    """Return a key that does not keep the id alive. That of a plain Spout may be a whole message, and unhashable."""
    try:
        return hash(message_id)
    except TypeError:
        return id(message_id)


class Suspect:
    """A row that has failed behind a batch step, and has not been acked since."""

    def __init__(self, successes: int, failed_with_many: bool) -> None:
        self.first_successes = successes  # of the bolt, when the row first failed
        self.failed_with_many = failed_with_many
        self.failed_at_task = 0
        self.batch_limit: int = WHOLE  # of its last emit
        self.next_limit: int = FEW
        self.smallest_failed: int = WHOLE


class Suspects:
    """The suspects of the spout task `task`. `behind` are the tasks that are downstream of a batch step."""

    def __init__(self, task: int, behind: set[int], outages: Outages, pending_max: int) -> None:
        self.task = task
        self.behind = behind
        self.outages = outages
        self.rows: dict[int, Suspect] = {}
        self.rows_max = 2 * max(KEYS_MAX, pending_max)
        self.probe_at = 0.0

    def choose_limit(self, message_id: object, now: float) -> int:
        """Return the batch limit of a row that is being emitted."""
        row = self.rows.get(key_of(message_id))
        if row is None:
            return WHOLE
        if not self.outages.is_out(row.failed_at_task, now):
            row.batch_limit = row.next_limit
        elif now >= self.probe_at:
            # If a bolt gets one tuple per batch and each batch has a bad row, no other success would end the outage.
            self.probe_at = now + PROBE_S
            row.batch_limit = ALONE
        else:
            row.batch_limit = WHOLE
        return row.batch_limit

    def record_failure(self, message_id: object, why: tuple[int, int, str], acked: int, now: float) -> int:
        """Return what becomes of a try that has failed or timed out. The spout has completed `acked` rows."""
        task, successes, error = why
        if task == 0:  # no bolt is known, so all of them count as one
            task = self.task
            successes = acked
        elif task not in self.behind:
            return UNSHARED
        bolt = self.outages.observe(task, successes)
        row = self.rows.get(key_of(message_id))
        if row is None:
            if len(self.rows) >= self.rows_max:  # a plain Spout does not tell which rows it has given up
                self.rows = dict(list(self.rows.items())[self.rows_max // 2 :])
            bolt.suspects += 1
            row = Suspect(successes, failed_with_many=bolt.suspects >= OUTAGE_ROWS)
            self.rows[key_of(message_id)] = row
        # Bad rows that first failed between successes must not look like an outage when only their replays are left.
        may_be_outage = row.failed_with_many or successes == row.first_successes
        is_evidence = may_be_outage and row.batch_limit < row.smallest_failed
        row.next_limit = FEW if row.batch_limit == WHOLE else ALONE
        if is_evidence and row.batch_limit == FEW:  # it takes that many rows to prove one more failed tuple
            bolt.failed_among_few += 1
            is_evidence = bolt.failed_among_few % FEW == 0
            if min(bolt.suspects, bolt.failed_among_few) > FEW and not self.outages.every_try_counts:
                # Nothing succeeds. The rows of the first small batch, alone, suffice to tell whether it is an outage.
                row.next_limit = FEW
        row.failed_at_task = task
        row.smallest_failed = min(row.smallest_failed, row.batch_limit)
        if not self.outages.failed(task, successes, error, is_evidence, now):
            return IN_OUTAGE
        return COUNTED if row.batch_limit == ALONE else NARROWED

    def forget(self, message_ids: list[object]) -> None:
        if self.rows:
            for message_id in message_ids:
                self.rows.pop(key_of(message_id), None)
