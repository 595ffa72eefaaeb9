"""Reads a checkpoint or savepoint for the tasks of this topology, or checks that they could continue from it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterator, Mapping
from pathlib import Path

from msgspec.structs import replace

from rainband.errors import Refused, StoreError
from rainband.errors.kinds import STATE_MISMATCH, with_reason
from rainband.records.checkpoints import Checkpoint
from rainband.records.letters import letters_key
from rainband.runtime.checkpoints.evolution.class_changes import may_merge_keys
from rainband.runtime.checkpoints.evolution.converted_keys import ConvertedKeys
from rainband.runtime.checkpoints.evolution.equal_keys import check_keys
from rainband.runtime.checkpoints.evolution.unloadable_values import Losses, state_mismatch
from rainband.runtime.checkpoints.files import INPUTS, LETTERS, ORDERED, SPOUT, WHOLE, SavedRows
from rainband.runtime.checkpoints.key_edits import decode_edit
from rainband.runtime.checkpoints.key_group_assignments import assignments_of, needed_files, selected
from rainband.runtime.checkpoints.parts import part_records
from rainband.runtime.checkpoints.pieced_lists import only_complete
from rainband.runtime.checkpoints.positions import decode_position, pickle_types_of
from rainband.runtime.compatibility.final_aggregates import reset_final_timers
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.runtime.compatibility.moved_functions import find_moved_function
from rainband.runtime.compatibility.waiting_inputs import advise_on_stranded_tuples
from rainband.state.pickles import make_loads
from rainband.topology.plan import Plan
from rainband.worker.checkpointing.restore.abandoned_state import AbandonedState
from rainband.worker.checkpointing.restore.edited_keys import KeyEditor
from rainband.worker.checkpointing.restore.moved_progress import UNSTARTED
from rainband.worker.checkpointing.restore.redistribution import Redistribution
from rainband.worker.letters.sealed import read_all_letters
from rainband.worker.letters.store import LetterStore

HOW_TO_SKIP = ". To lose only those values, deploy with --skip-unloadable"


def records_of(
    checkpoint: Checkpoint,
    read: Callable[[str], bytes],
    plan: Plan,
    here: Collection[int],
    losses: Losses | None = None,
    directory: Path | None = None,
) -> Iterator[SavedRows]:
    """The records of a checkpoint or savepoint, converted for the tasks of `plan`, in the order in which to restore
    them. Values that cannot be loaded go to `losses`.

    Skips most of what is not for the tasks `here`. See `part_records` for `directory`. Raises StoreError.
    """
    losses = losses or Losses()
    if checkpoint.plan:
        needed = needed_files(checkpoint, plan, here)

        def read_needed(name: str) -> bytes:
            return read(name) if (selection := needed.get(name)) is None else selected(read(name), selection)

        unneeded = {name for part in checkpoint.parts for name in part.files} - needed.keys()
        redistribution = Redistribution(
            StateMapping(checkpoint, plan), here, keeps_groups=assignments_of(checkpoint, plan, ()) is not None
        )
        saved = saved_records(checkpoint, read_needed, here, unneeded, directory, redistribution.renames)
        records = redistribution.convert(saved, losses)
        records = reset_final_timers(records, redistribution.mapping)
    else:
        records = (losses.sift(record, plan) for record in saved_records(checkpoint, read, here, (), directory))
    yield from only_complete(records, here) if checkpoint.has_pieces else records
    if not checkpoint.skips_unloadable:
        losses.check(HOW_TO_SKIP)


def saved_records(
    checkpoint: Checkpoint,
    read: Callable[[str], bytes],
    here: Container[int],
    skipped: Container[str] = (),
    directory: Path | None = None,
    renames: Mapping[str, str] | None = None,
) -> Iterator[SavedRows]:
    """The records after any edits. The rows in `skipped` files may be left out. Raises StoreError."""
    if not checkpoint.is_readable:
        fix = "Return to that version, or kill the topology with --drop-state and submit it again"
        raise StoreError("another version of rainband saved the state, in a format that this one cannot read", fix)
    if checkpoint.edits:
        editor = KeyEditor(decode_edit(read(checkpoint.edits[-1])), Plan.decode(checkpoint.plan))
        unedited = replace(checkpoint, edits=checkpoint.edits[:-1])
        records = saved_records(unedited, read, here, (), directory, renames)  # it must see all files
        yield from editor.apply(records, read_all_letters(checkpoint, read))
        return
    for part in checkpoint.parts:
        if checkpoint.plan or any(task in here for task in part.tasks):
            yield from part_records(part, read, skipped, directory, make_loads(renames or {}))
    if checkpoint.spout_positions:
        yield from records_of_positions(checkpoint.spout_positions, Plan.decode(checkpoint.plan))


def records_of_positions(positions: Mapping[int, bytes], plan: Plan) -> Iterator[SavedRows]:
    """The positions and dead letters of a topology without state, as a checkpoint would have had them."""
    pickle_types = pickle_types_of(plan)
    for task in plan.spout_tasks:
        if task in positions:
            yield task, SPOUT, [(decode_position(positions[task], pickle_types), False, UNSTARTED)]
        if letters_key(task) in positions:
            letters = LetterStore()
            letters.unpack(positions[letters_key(task)])
            yield task, LETTERS, letters.take_snapshot(0, whole=True)


def check_waiting_rows(record: SavedRows, mapping: StateMapping) -> None:
    """Raises StoreError if the record has waiting rows that would skip or repeat a function."""
    task, table, rows = record
    if table in (INPUTS, ORDERED) and rows and (moved := find_moved_function(mapping, mapping.old.component_of[task])):
        raise state_mismatch(moved.change, moved.fix)


def check_savepoint(
    savepoint: Checkpoint,
    read: Callable[[str], bytes],
    plan: Plan,
    checked: Container[str] = (),
    is_early: bool = False,
    directory: Path | None = None,
) -> str:
    """Load a savepoint with the code in this process, and keep nothing. Raises Refused if data would be lost.

    Returns a description of the values that would be left out, or "". The files in `checked` have passed an earlier
    call. If it `is_early`, the topology still runs, so tuples that wait are of no concern.
    """
    redistribution, losses = Redistribution(StateMapping(savepoint, plan)), Losses()
    cannot = f"{plan.name} cannot continue from this savepoint"
    try:
        saved = saved_records(savepoint, read, (), checked, directory, redistribution.renames)
        records = (one for one in saved if not (is_early and one[1] in WHOLE))
        converted_keys = ConvertedKeys(redistribution.mapping)
        abandoned = AbandonedState(redistribution.mapping)
        for record in redistribution.select(map(abandoned.note, records), losses):
            converted_keys.check(record)
            check_waiting_rows(record, redistribution.mapping)
            if record[1] in WHOLE:  # finding the task of each key would take long, and cannot fail
                list(redistribution.move(record))
        if not is_early:
            redistribution.check_ended_input()
            abandoned.check()
        if not savepoint.is_for_rescaling:
            redistribution.check_finals()
        if not savepoint.skips_unloadable:
            losses.check(HOW_TO_SKIP)
        if may_merge_keys(savepoint, plan):
            check_keys(savepoint, read, redistribution.mapping, checked)
    except StoreError as error:
        raise with_reason(Refused(f"{cannot}: {error.message}", error.fix), error.subcode) from None
    for name, count in redistribution.stranded.items():
        problem = f"{cannot}: no bolt takes over {count:,} row(s) that are waiting in '{name}'"
        raise with_reason(Refused(problem, advise_on_stranded_tuples(redistribution.mapping, name)), STATE_MISMATCH)
    return losses.describe()
