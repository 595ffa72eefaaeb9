"""Chooses the new tasks of the tuples that were waiting, as part of a `Redistribution`."""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from math import inf
from typing import Any

from rainband.errors import ValueRefused
from rainband.groupings.specs import ALL, FIELDS, GLOBAL, SPREADING_KINDS
from rainband.runtime.checkpoints.evolution.unloadable_values import state_mismatch
from rainband.runtime.checkpoints.files import BAD_KEYS, INPUTS, ORDERED, SINK, SavedRows
from rainband.runtime.checkpoints.key_group_assignments import BroadcastHeirs
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.runtime.compatibility.waiting_inputs import WaitingInputs
from rainband.state.disk.stored import group_of
from rainband.topology.code.job_files import rename_class
from rainband.topology.plan import ComponentPlan, InputPlan, Plan
from rainband.topology.rules.following import is_single_for_order
from rainband.worker.bolts.sinks.processor import EMPTYING, MOVED
from rainband.worker.checkpointing.restore.fitted_inputs import InputFitter, SavedTuple
from rainband.worker.checkpointing.restore.moves import Move, find_owner, spread


class InputMover:
    """Routes waiting tuples as their new grouping would. It counts those without a new input as `stranded`."""

    def __init__(
        self, mapping: StateMapping, heirs: BroadcastHeirs, renames: Mapping[str, str], stranded: Counter[str]
    ) -> None:
        self._mapping = mapping
        self._heirs = heirs
        self._renames = renames
        self._stranded = stranded
        self._fitter = InputFitter(mapping, renames)
        self._broadcasts: set[tuple[str, int]] = set()  # old bolts, and the new streams of their waiting broadcasts
        self._earliest: dict[int, float] = {}  # by old task, the time of its first sorted tuple that is sent back
        self._watermarks: dict[int, float] = {}  # by old task
        self._absorbed: list[SavedRows] = []

    def move_tuples(self, move: Move, rows: list[Any]) -> Iterable[SavedRows]:
        """A row is a `SavedTuple`. Raises StoreError if the new bolt needs a key that it lacks."""
        if move.old.is_stream_join:
            return self._move_sides(move, rows)
        if rows and (above := WaitingInputs(self._mapping, move.old, move.new).find_inserted_step()):
            if move.table == ORDERED:
                earliest = min([values[-1] for _, _, values in rows])
                self._earliest[move.old_task] = min(earliest, self._earliest.get(move.old_task, inf))
                self._check_none_is_late(move)
            move = self._send_back(move, above)
        return self._route(move, rows)

    def absorb_tuples(self, move: Move, rows: list[Any]) -> Iterator[SavedRows]:
        """Keep the tuples of a `key_by` bolt for its join until `finish`, because those in the join are older.

        Yield those with a bad key for their source, which would have given them up if there had been no such bolt.
        """
        keyed = []
        for tup in self._fit(move, rows):
            try:
                group_of(self._read_key(move, tup), move.new.key_groups)
            except ValueRefused as error:
                _, sender, _ = tup
                yield sender, BAD_KEYS, [(tup, move.new.id, str(error))]
            else:
                keyed.append(tup)
        self._absorbed += self._spread(move, keyed)

    def finish(self) -> list[SavedRows]:
        return self._absorbed

    def _read_key(self, move: Move, tup: SavedTuple) -> object:
        """Return the key of a fitted tuple, whose input is grouped by fields."""
        stream, _, values = tup
        address = self._mapping.new.stream_names[stream]
        source = next(source for source in move.new.inputs if (source.component, source.stream) == address)
        return _pick_key(values, self._mapping.new.fields_of(stream), source.fields)

    def _move_sides(self, move: Move, rows: list[Any]) -> Iterator[SavedRows]:
        """Send back the tuples of each side of a join that has a new step before it, and route the others."""
        inputs = WaitingInputs(self._mapping, move.old, move.new)
        for stream in {row[0] for row in rows}:
            if above := inputs.find_step_for(self._mapping.old.stream_names[stream]):
                yield from self._route(self._send_back(move, above), [row for row in rows if row[0] == stream])
                rows = [row for row in rows if row[0] != stream]
        yield from self._route(move, rows)

    def _send_back(self, move: Move, step: ComponentPlan) -> Move:
        return replace(move, new=step, tasks=self._mapping.new.tasks[step.id], table=INPUTS)

    def _route(self, move: Move, rows: list[Any]) -> Iterable[SavedRows]:
        return self._spread(move, self._fit(move, rows))

    def _spread(self, move: Move, fitted: list[SavedTuple]) -> Iterable[SavedRows]:
        turns = self._make_turns(move)
        return spread(move.table, fitted, lambda tup: self._choose_tasks(move, tup, turns))

    def note_watermark(self, move: Move, watermark: float) -> None:
        """Note the watermark of an old task, which may come before or after its tuples. Raises StoreError."""
        self._watermarks[move.old_task] = watermark
        self._check_none_is_late(move)

    def _check_none_is_late(self, move: Move) -> None:
        """Raises StoreError if a tuple that is sent back would return behind the watermark, as one that has failed."""
        if self._earliest.get(move.old_task, inf) < self._watermarks.get(move.old_task, -inf):
            raise state_mismatch(
                f"rows that are being retried in '{move.old.id}' would be late after the new step before it",
                "Add that step once they have been processed or dead-lettered",
            )

    def move_batches(self, move: Move, rows: list[Any]) -> Iterable[SavedRows]:
        """A row is a batch of a sink: the number of its checkpoint, its name, and its tuples."""
        # A batch without tuples names the last one that was written, which another kind of sink cannot look for.
        is_same_class = rename_class(move.old.lasting_type, self._renames) == move.new.lasting_type
        keeps_last = move.old.writes_columns or is_same_class
        batches = []
        for number, batch, saved in rows:
            if batch.endswith(EMPTYING):  # no task may write before that
                yield from [(task, SINK, [(number, batch, [])]) for task in move.tasks]
                continue
            is_written = not saved or batch in self._mapping.written_batches
            tups = [] if is_written else self._fit(move, saved)
            if tups or (keeps_last and is_written):
                batches.append((MOVED if move.is_resized else number, batch, tups))
        yield move.counterpart, SINK, batches

    def _fit(self, move: Move, tups: list[SavedTuple]) -> list[SavedTuple]:
        """Return the tuples as the new bolt gets them, without those for which it has no input."""
        old = self._mapping.old
        inputs = {stream: self._fitter.find_input(move, stream) for stream in {tup[0] for tup in tups}}
        for stream, new_input in inputs.items():
            if new_input is not None and _is_broadcast(old, move.old, stream):
                self._broadcasts.add((move.old.id, new_input.stream))
                self._heirs.behind.add(move.old.id)
        waiting = WaitingInputs(self._mapping, move.old, move.new)
        lost = {stream for stream in inputs if not waiting.may_discard(old.stream_names[stream][0])}
        fitted = []
        for tup in tups:
            new_input = inputs[tup[0]]
            if new_input is not None:
                fitted.append(self._fitter.fit(move, tup, new_input))
            elif tup[0] in lost:
                self._stranded[move.old.id] += 1
        return fitted

    def _make_turns(self, move: Move) -> Iterator[int]:
        """Return the task indexes for the shuffled tuples of one record. Every worker must arrive at the same ones."""
        if not move.is_resized or (move.new.ordered and is_single_for_order(self._mapping.old, move.old)):
            return itertools.repeat(move.index)
        return itertools.count(move.index * move.new.tasks // move.old.tasks)

    def _choose_tasks(self, move: Move, tup: SavedTuple, turns: Iterator[int]) -> Sequence[int]:
        address = self._mapping.new.stream_names[tup[0]]
        for source in move.new.inputs:
            if (source.component, source.stream) == address:
                tasks = self._apply_grouping(move, source, tup, turns)
                if tasks is not None:
                    return tasks
        return [move.counterpart]

    def _apply_grouping(
        self, move: Move, source: InputPlan, tup: SavedTuple, turns: Iterator[int]
    ) -> Sequence[int] | None:
        """None for a grouping whose choice cannot be repeated here, such as a direct one."""
        stream, _, values = tup
        tasks = move.tasks
        is_followed = source.is_followed or move.new.follows_source
        if source.kind == GLOBAL or (is_followed and move.new.id in self._mapping.rerouted):  # see source_hold.py
            return tasks[:1]
        if is_followed:
            return None
        if source.kind == ALL and (move.old.id, stream) in self._broadcasts:
            return self._heirs.find(move.old.id, move.index, move.new.id)
        if source.kind == ALL:  # the grouping is new, so no other task has had this tuple
            return tasks
        if source.is_forwarded:  # it must wait in the task to which the later rows of its key will come
            return [tasks[self._find_forwarder(source.component, tup) % len(tasks)]]
        if source.kind in SPREADING_KINDS:
            return [tasks[next(turns) % len(tasks)]]
        if source.kind == FIELDS:
            key = _pick_key(values, self._mapping.new.fields_of(stream), source.fields)
            return [find_owner(self._mapping.new, move.new.id, key)]
        return None

    def _find_forwarder(self, keyed: str, tup: SavedTuple) -> int:
        """The index of the task of `keyed` that now has the key of a row which that bolt has forwarded."""
        _, sender, values = tup
        # Release 0.6.0 saved no key, so its rows have None, and are in the right place only with their sender.
        if values[0] is not None or keyed in self._mapping.resized:
            sender = find_owner(self._mapping.new, keyed, values[0])
        return sender - self._mapping.new.tasks[keyed].start


def _pick_key(values: Sequence[Any], fields: Sequence[str], key_fields: Sequence[str]) -> object:
    key = tuple([values[fields.index(field)] for field in key_fields])
    return key[0] if len(key) == 1 else key


def _is_broadcast(plan: Plan, bolt: ComponentPlan, stream: int) -> bool:
    address = plan.stream_names[stream]
    return any(source.kind == ALL and (source.component, source.stream) == address for source in bolt.inputs)
