"""Reads the records of one worker's part of a checkpoint, whose first files may have been written for other tasks."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator
from pathlib import Path

from rainband.core.migrations.pickles import unpickle
from rainband.records.checkpoints import EDITS_FORMAT, CheckpointPart, Inherited
from rainband.runtime.checkpoints.edited_rows import rebuild_rows
from rainband.runtime.checkpoints.files import WHOLE, Loads, SavedRows, decode_block, decode_stored, read_chain
from rainband.runtime.checkpoints.pieced_lists import join_lists
from rainband.runtime.checkpoints.pieces import bodies_in, head_of
from rainband.state.disk.stored import only_groups, rows_in
from rainband.state.key_group_sets import flags_of, unpacked


def part_records(
    part: CheckpointPart,
    read: Callable[[str], bytes],
    skipped: Container[str] = (),
    directory: Path | None = None,
    loads: Loads = unpickle,
) -> Iterator[SavedRows]:
    """The records, with each key's newest row last. The rows in `skipped` files may be left out. Raises StoreError.

    A temporary file, if one is needed, goes into `directory`.
    """
    part = part.without_sealed()
    records = stored_records(part, read, skipped, loads)
    if part.may_have_pieces and part.disk is not None and part.disk.rest_from:
        records = join_lists(records, directory)
    if part.format < EDITS_FORMAT:
        return records
    return rebuild_rows(records, allows_gaps=any(name in skipped for name in part.files))


def stored_records(
    part: CheckpointPart, read: Callable[[str], bytes], skipped: Container[str] = (), loads: Loads = unpickle
) -> Iterator[SavedRows]:
    """As `part_records`, but in the order of the files, and with lists and maps as their stored edits or pieces."""
    part = part.without_sealed()
    if not part.has_groups:
        yield from read_chain(part.files, read, (), loads)
        return
    start = 0
    for inherited in part.disk.inherited if part.disk else ():
        for body in filter(None, bodies_in(part.files[start : start + inherited.files], read, skipped)):
            yield from inherited_records(body, inherited, loads)
        start += inherited.files
    newest = part.newest_from
    yield from (one for one in read_chain(part.files[start:newest], read, skipped, loads) if one[1] not in WHOLE)
    yield from read_chain(part.files[newest:], read, (), loads)


def inherited_records(body: bytes, inherited: Inherited, loads: Loads) -> Iterator[SavedRows]:
    head = head_of(body)
    assert head is not None
    for assignment in inherited.shares:
        if (assignment.task, assignment.table) == (head.task, head.table):
            block = only_groups(decode_block(body, head), flags_of(unpacked(assignment.groups)))
            if block.values:
                yield decode_stored(assignment.to_task, assignment.to_table, rows_in(block), loads)
