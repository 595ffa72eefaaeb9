"""Recognizes an export that was written anew, whose rows would count twice if it were read from its start.

A position keeps the checksums of the first and the last rows that were read. Another file at the same path is that
export if it has these rows again. One that has only other rows, like a truncated log, is simply a new file.

Only followed files are compared. Any other that was replaced is refused, because its rows may differ by as little as
the date of the export.
"""

from __future__ import annotations

import struct
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple
from zlib import crc32

from rainband import TopologyContext
from rainband.connectors.files.source.parquet import values_of
from rainband.formats import JoinedLines
from rainband.formats.fields import attempt
from rainband.sources.contract import Impasse
from rainband.topology.rules.row_order import list_row_inputs

END_ROWS = 8  # at each end of what was read
CHECKSUM_BYTES = 4
SAVED_AGAIN = "{path} was written anew, so rows that were already read may count twice"
CHOICES = (
    "If each version has only new rows, or repeated rows do no harm, set the option rereads to true. To count only "
    "the new version, start over without state. Otherwise restore the file, and only append to it"
)


class Overlap(NamedTuple):
    """What a file has of the sampled rows.

    `has_run`: half of the first or of the last ones follow each other as before. `has_all`: hardly any is missing, in
    whatever order.
    """

    has_rows: bool
    has_run: bool
    has_all: bool


def make_refusal(path: str) -> Impasse:
    return Impasse(SAVED_AGAIN.format(path=path), CHOICES)


def counts_repeats(spout: TopologyContext) -> bool:
    """Whether a repeated row would be added again to state or a sink. In a join's table, it replaces itself."""
    plan = spout.plan
    reached = [spout.component]
    for sender in reached:
        for bolt in plan.components.values():
            inputs = [edge for edge in list_row_inputs(plan.components, bolt) if edge.component == sender]
            is_fed = any(not edge.is_side and edge.kind != "all" and edge.stream != "dead_letters" for edge in inputs)
            if is_fed and bolt.id not in reached:
                reached.append(bolt.id)
    bolts = [plan.components[name] for name in reached[1:]]
    return any((bolt.stateful or bolt.sink_key is not None) and not bolt.replaces_rows for bolt in bolts)


def extend_sample(sample: bytes, records: Any) -> bytes:
    """Return the checksums of the first and the last rows, after the `records` of another block have been read."""
    end_bytes = END_ROWS * CHECKSUM_BYTES
    if len(sample) < end_bytes:
        sample += _pack(_take_first(records, END_ROWS))
        last = _take_last(records, min(END_ROWS, max(0, len(records) - END_ROWS)))
    else:
        last = _take_last(records, END_ROWS)
    sample += _pack(last)
    return sample[:end_bytes] + sample[end_bytes:][-end_bytes:]


def find_overlap(sample: bytes, blocks: Iterable[Any]) -> Overlap:
    """Look for the sampled rows among the records of all `blocks` of a file.

    A row counts only if it occurs once. Others, such as blank lines or heartbeats, are in any file of that kind.
    """
    sampled = struct.unpack(f"<{len(sample) // CHECKSUM_BYTES}I", sample)
    wanted = {checksum for checksum, count in Counter(sampled).items() if count == 1}
    places: dict[int, int] = {}
    row_count = 0
    for records in blocks:
        for place, checksum in enumerate(_list_checksums(records), row_count):
            if checksum in places:
                wanted.remove(checksum)
                del places[checksum]
            elif checksum in wanted:
                places[checksum] = place
        row_count += len(records)
    has_run = _has_run(sampled[:END_ROWS], places) or _has_run(sampled[-END_ROWS:], places)
    has_all = bool(places) and len(sampled) - len(places) <= len(sampled) // END_ROWS
    return Overlap(row_count > 0, has_run, has_all)


def _has_run(checksums: Sequence[int], places: dict[int, int]) -> bool:
    shifts = Counter(places[checksum] - index for index, checksum in enumerate(checksums) if checksum in places)
    # A row that was added or removed among them moves the later ones by one place.
    return any(2 * (shifts[shift] + shifts[shift + 1]) >= len(checksums) for shift in shifts)


def _take_first(records: Any, count: int) -> Any:
    if isinstance(records, JoinedLines):  # which SQL never splits
        return records.data.split(b"\n", count)[:-1]
    return records[:count]


def _take_last(records: Any, count: int) -> Any:
    if isinstance(records, JoinedLines) and len(records) > count:
        lines = []
        end = len(records.data) - 1
        for _ in range(count):
            start = records.data.rfind(b"\n", 0, end)
            lines.append(records.data[start + 1 : end])
            end = start
        return lines[::-1]
    return records[max(0, len(records) - count) :]


def _pack(records: Any) -> bytes:
    return struct.pack(f"<{len(records)}I", *_list_checksums(records))


def _list_checksums(records: Any) -> list[int]:
    if hasattr(records, "schema"):  # a record batch of Arrow. Not all of its times have a Python value
        columns = [attempt(values_of, column) for column in records.columns]
        records = zip(range(len(records)), *[column for column in columns if isinstance(column, list)], strict=True)
        return [crc32(ascii(row[1:]).encode()) for row in records]
    return [crc32(record.strip() if isinstance(record, bytes) else ascii(record).encode()) for record in records]
