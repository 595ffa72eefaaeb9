"""Stores the values of the quantiles in a time window, so that a row costs the same however many there are.

A checkpoint writes a changed `State` whole, but only the new items of a long list, which on disk is also read in
pieces. So the value of a window has only the last chunk of each slot, and the full ones move to the list of its record.
A sliding window that shares its panes has them in a list already, and starts another run when a chunk is full.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from rainband import ListEditor
from rainband.streams.running.aggregation.quantiles import CHUNK_BYTES, SortedValues

Slots = dict[str, Any]


class WindowValues:
    """The `slots` of an `agg` that have all values. `kept` edits `_tuples`, where a record has pairs (slot, chunk)."""

    def __init__(self, slots: Sequence[str], bolt: Any, kept: ListEditor) -> None:
        self.slots = slots
        self.bolt = bolt
        self.kept = kept
        kept._allow_pieces()

    def is_full(self, run: Slots) -> bool:
        return any(len(chunks[-1]) >= CHUNK_BYTES for slot in self.slots if (chunks := run.get(slot)))

    def move_full_chunks(self, value: Slots) -> Slots:
        """Return the new `value` of the current record without them."""
        for slot in self.slots:
            if len(chunks := value.get(slot) or ()) > 1:
                # Not with `kept`, which does not see what a merge of sessions has added.
                self.bolt._tuples.extend([(slot, chunk) for chunk in chunks[:-1]])
                value[slot] = chunks[-1:]
        return value

    def add_full_chunks(self, value: Slots) -> Slots:
        """Return the `value` of the current record with them."""
        stored, whole = self.kept.read(), dict(value)
        for slot in self.slots:
            if value.get(slot):
                whole[slot] = (*[chunk for owner, chunk in stored if owner == slot], *value[slot])
        return whole

    def sort_again(self, value: Slots, row: object) -> Slots:
        """Return a whole `value` with `SortedValues`, which stay with a `row` of the list for its next result."""
        if not self.kept._view_of(row) or not any(len(value.get(slot) or ()) > 1 for slot in self.slots):
            self.kept._drop_memo(row)
            return value
        memo = self.kept._open_memo(row)
        if not memo:
            memo += [SortedValues() for _ in self.slots]
        pairs = zip(self.slots, memo, strict=True)
        return value | {slot: values.update(value[slot]) for slot, values in pairs if value.get(slot)}
