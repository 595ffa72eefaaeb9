"""The rows that a spout with `topology.spout.ack = "processed"` has not heard of yet. Pure.

Each row has its own root. With each checkpoint, every worker reports the roots of the tuples that it has saved, as
input of a bolt or in a batch of a sink. A row is processed once a complete checkpoint has none of its tuples.

    checkpoint 7    the input of task 3 has tuples of the roots 100 and 101      ack 99
    checkpoint 8    a batch of task 4 has a tuple of 101                         ack 100

Checkpoint files have no roots. So a restored tuple gets a *label* as its root, which says where it was saved. A spout
that survives the restore still has the reports of that checkpoint, and looks the label up there.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from rainband.acker.pending import COUNTER_BITS, INCARNATION_BITS, INDEX_MAX
from rainband.acker.tree import roots_behind

FIRST_LABEL: Final = INDEX_MAX << (COUNTER_BITS + INCARNATION_BITS)  # no task tracks these roots
POSITION_BITS: Final = 30
UNKNOWN_ROW: Final = 0  # the root of a row that an earlier instance of the spout may have emitted

Roots = tuple[int, ...]
SavedRuns = dict[int, list[tuple[int, Roots]]]


def first_label(task: int, in_batches: bool) -> int:
    """Return the label of the first tuple in a task's saved input or batches. The others count up from it."""
    return FIRST_LABEL | (2 * task + in_batches) << POSITION_BITS


def runs_of(anchors: list[object]) -> list[tuple[int, Roots]]:
    """The length and the roots of each run of consecutive tuples with the same anchor."""
    runs: list[tuple[int, Roots]] = []
    start = 0
    for end in range(1, len(anchors) + 1):
        if end == len(anchors) or anchors[end] is not anchors[start]:
            runs.append((end - start, roots_behind(anchors[start])))
            start = end
    return runs


class RootReport(NamedTuple):
    """What one worker's part of checkpoint `number` says about rows."""

    number: int
    saved: SavedRuns  # by first label: runs of tuples, as their length and their roots
    dead_lettered: list[int]  # since the worker's last report


class UnackedRows:
    """Decides when the rows of one spout task are acked or failed. It lives as long as the spout's instance."""

    def __init__(self) -> None:
        self.message_ids: dict[int, object] = {}  # by root. Roots grow with each emit
        self.dead_lettered: set[int] = set()
        self.reports: list[RootReport] = []
        self.last_roots: dict[int, int] = {}  # at each snapshot that is not confirmed
        self.confirmed = -1
        self.last_covered = 0  # the last root in that checkpoint
        self.saved: dict[int, list[Roots]] = {}  # the rows behind each tuple in that checkpoint, by first label
        self.restored: dict[int, Roots] | None = None  # by label, for the checkpoint that began this generation
        self.fruitless_checkpoints = 0  # in a row

    def take_snapshot(self, number: int) -> None:
        self.last_roots[number] = max(self.message_ids, default=0)

    def confirm(self, number: int) -> tuple[list[object], list[object]]:
        """Return the message ids to ack and to fail, now that checkpoint `number` is complete."""
        acked: list[object] = []
        failed: list[object] = []
        if number not in self.last_roots:
            return acked, failed
        self.confirmed = number
        self.last_covered = self.last_roots[number]
        self.last_roots = {later: root for later, root in self.last_roots.items() if later > number}
        unfinished = self.read_reports(number)
        # A new instance may have repeated the row of a restored tuple, which still needs what `ack` would remove.
        if UNKNOWN_ROW not in unfinished:
            remaining: dict[int, object] = {}
            for root, message_id in self.message_ids.items():
                if root > self.last_covered or root in unfinished:
                    remaining[root] = message_id
                elif self.dead_lettered and root in self.dead_lettered:
                    self.dead_lettered.remove(root)
                    failed.append(message_id)
                else:
                    acked.append(message_id)
            self.message_ids = remaining
        self.fruitless_checkpoints = 0 if acked or failed or not self.message_ids else self.fruitless_checkpoints + 1
        return acked, failed

    def read_reports(self, number: int) -> set[int]:
        """Consume the reports up to checkpoint `number`, and return the roots that still have tuples in it."""
        unfinished: set[int] = set()
        self.saved = {}
        for report in self.reports:
            if report.number <= number:
                self.dead_lettered.update(self.resolve(tuple(report.dead_lettered)))
            if report.number == number:
                for label, runs in report.saved.items():
                    by_position: list[Roots] = []
                    for length, roots in runs:
                        rows = roots if len(roots) == 1 and roots[0] in self.message_ids else self.resolve(roots)
                        for root in rows:
                            unfinished.add(root)
                        for _ in range(length):
                            by_position.append(rows)
                    self.saved[label] = by_position
        self.reports = [report for report in self.reports if report.number > number]
        return unfinished

    def resolve(self, roots: Roots) -> Roots:
        """Replace labels by the roots that they stand for, and drop the roots of other tasks."""
        rows: set[int] = set()
        for root in roots:
            if root in self.message_ids:
                rows.add(root)
            elif root >= FIRST_LABEL:
                rows.update((UNKNOWN_ROW,) if self.restored is None else self.restored.get(root, ()))
        return tuple(rows)

    def return_to(self, number: int) -> list[object]:
        """Begin a generation from checkpoint `number`. Return the message ids of the rows that it may lack."""
        if number != self.confirmed:
            self.confirmed = -1
            self.last_covered = 0
        self.restored = None
        if number == self.confirmed:
            self.restored = {first + at: rows for first, saved in self.saved.items() for at, rows in enumerate(saved)}
        self.reports = []
        self.last_roots = {}
        return [self.message_ids.pop(root) for root in list(self.message_ids) if root > self.last_covered]
