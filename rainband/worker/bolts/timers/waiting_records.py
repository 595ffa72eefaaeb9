"""Saves the tuples that wait for the watermark or for a side input.

Every checkpoint has all of them. Serializing them each time could take longer than the interval, and stall the task.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from rainband.runtime.checkpoints.files import ORDERED, encode_record
from rainband.state.inputs import inputs_of
from rainband.topology.tuples import Tuple

CHUNK_TUPLES = 1000


class WaitingRecords:
    """The records of a task's waiting tuples, in chunks, of which only those that have changed are serialized."""

    def __init__(self, task: int) -> None:
        self.task = task
        self.records: dict[tuple[int, int], bytes] = {}

    def encode(self, waiting: Iterable[tuple[int, Tuple]]) -> list[bytes]:
        """Return the records of the tuples, which are numbered in order of arrival."""
        chunks: defaultdict[int, dict[int, Tuple]] = defaultdict(dict)
        for number, tup in waiting:
            chunks[number // CHUNK_TUPLES][number] = tup
        records = {}
        for _, chunk in sorted(chunks.items()):
            contents = max(chunk), len(chunk)  # a new tuple has a higher number, so every change shows in these
            records[contents] = self.records.get(contents) or self._encode_chunk(chunk)
        self.records = records
        return list(records.values())

    def _encode_chunk(self, chunk: dict[int, Tuple]) -> bytes:
        return encode_record((self.task, ORDERED, inputs_of([chunk[number] for number in sorted(chunk)])))
