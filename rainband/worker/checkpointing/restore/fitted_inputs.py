"""Gives a waiting tuple the stream, the sender and the values that it has in a new plan. See `Redistribution`.

The values of a saved tuple are its fields, then its remainder if its stream has one, then its time if it has one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from rainband.messaging.codec.remainders import mark_outdated, rename_modules
from rainband.records.checkpoints import KEY_ORDER
from rainband.runtime.checkpoints.evolution.unloadable_values import state_mismatch
from rainband.runtime.checkpoints.files import SINK
from rainband.runtime.compatibility.identity import names_in_key
from rainband.runtime.compatibility.join_sides import read_fields
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.runtime.compatibility.waiting_inputs import Address, WaitingInputs
from rainband.sums import Addend
from rainband.topology.plan import ComponentPlan
from rainband.topology.rows.whole_rows import refitted
from rainband.topology.rules.following import spouts_above
from rainband.worker.checkpointing.restore.moves import Move

NO_VALUE, NO_TIME = -2, -1  # positions in (*values, None, 0.0)

SavedTuple = tuple[int, int, tuple[Any, ...]]
"""The number of a stream, the task that has emitted it, and its values."""


class NewInput(NamedTuple):
    """The input of a new bolt that continues one of the old bolt."""

    stream: int
    senders: range
    positions: list[int]  # the old position of each of its values
    unpacked: tuple[str, ...] = ()  # fields that come before those values, from the element that the old one had whole
    required: tuple[str, ...] = ()  # those of them that the element must have


class InputFitter:
    """Matches the inputs of old and new bolts, and converts their tuples."""

    def __init__(self, mapping: StateMapping, renames: Mapping[str, str]) -> None:
        self._mapping = mapping
        self._old = mapping.old
        self._new = mapping.new
        self._renames = renames
        self._inputs: dict[tuple[str, str, int], NewInput | None] = {}  # by old bolt, new bolt and old stream

    def find_input(self, move: Move, stream: int) -> NewInput | None:
        """Return the input that continues the old `stream`, if there is one."""
        key = move.old.id, move.new.id, stream
        if key not in self._inputs:
            self._inputs[key] = self._match_input(move, stream)
        return self._inputs[key]

    def fit(self, move: Move, tup: SavedTuple, new_input: NewInput) -> SavedTuple:
        """Raises StoreError if the new bolt needs a key or a time that the tuple lacks."""
        old, new = self._old, self._new
        if NO_TIME in new_input.positions:
            self._check_time_is_unused(move, new_input)
        stream, sender, values = tup
        component = old.stream_names[stream][0]
        padded = [*values, None, 0.0]
        if old.has_remainder(stream):
            width = len(old.fields_of(stream))
            has_changed = not self._mapping.has_same_model(component, new.stream_names[new_input.stream][0])
            padded[width] = mark_outdated(rename_modules(values[width], self._renames), has_model_changed=has_changed)
        row = tuple([padded[at] for at in new_input.positions])
        if new_input.unpacked:
            element = values[len(old.fields_of(stream)) - 1]
            row = (*unpack_element(move, element, new_input), *row)
        if move.table == SINK or move.new.sink_key is not None:  # a full sink also has tuples in its inbox
            row = refitted(values, old.fields_of(stream), row, new.fields_of(new_input.stream))
        elif stream in old.partial_streams and new_input.stream not in new.partial_streams:
            row = (row[0], Addend(row[1]), *row[2:])
        elif KEY_ORDER in move.new.layout:
            row = self._add_key(move, stream, values, row)
        index = sender - old.tasks[component].start
        return new_input.stream, new_input.senders[index % len(new_input.senders)], row

    def _check_time_is_unused(self, move: Move, new_input: NewInput) -> None:
        """Raises StoreError if a row without a time would reach a window, a timer or state that ages by event time."""
        new = self._new
        sender = new.stream_names[new_input.stream][0]
        is_dated = any(new.components[name].dated for name in (sender, *spouts_above(new, sender)))
        for name in (move.new.id, *sorted(new.downstream(move.new.id))):
            if new.components[name].waits or (is_dated and new.components[name].states):
                raise state_mismatch(
                    f"the rows that are waiting in '{move.old.id}' have no time, which '{name}' now needs",
                    "Deploy once they have been processed or dead-lettered. "
                    f"To discard them, use --drop-state {move.old.id}",
                )

    def _add_key(self, move: Move, stream: int, values: Sequence[Any], row: tuple[Any, ...]) -> tuple[Any, ...]:
        """The `row` of a keyed `map` for the saved `values`. Raises StoreError if they lack its key."""
        old, new = move.old, move.new
        is_forwarded = old.inputs[0].is_forwarded
        keyed = self._old.components[old.inputs[0].component] if is_forwarded else old
        width = len(new.key_fields)
        if keyed.key_fields and names_in_key(keyed) == names_in_key(new):
            if not is_forwarded:
                return row
            if values[0] is not None:  # a forwarded key is a single value, also if it has several fields
                return (*values[0], *row[width:]) if width > 1 else row
        elif set(new.key_fields) <= set(self._old.fields_of(stream)) - ({"key"} if keyed.key_fields else set()):
            return row
        key_fix = f"Keep the key that '{keyed.id}' has now, or deploy" if keyed.key_fields else "Deploy"
        raise state_mismatch(
            f"the rows that are waiting in '{old.id}' lack its new key",
            f"{key_fix} once they have been processed or dead-lettered. To discard them, use --drop-state {old.id}",
        )

    def _match_input(self, move: Move, stream: int) -> NewInput | None:
        old_address = self._old.stream_names[stream]
        if move.old.sink_key is None and self._mapping.emits_again(old_address[0]):
            return None
        if stream in self._old.partial_streams:
            return self._match_partials(move, stream)
        inputs = WaitingInputs(self._mapping, move.old, move.new)
        if address := inputs.match(old_address, is_result=move.table == SINK):
            return self._map_fields(stream, address)
        if address := inputs.match_removed_step(old_address):
            return self._map_element(move.new, stream, address)
        return None

    def _map_fields(self, stream: int, address: Address) -> NewInput:
        """Return the input at `address`, which takes the fields of the old `stream`."""
        new_stream = self._new.stream_names.index(address)
        positions = find_positions(self._old.fields_of(stream), self._new.fields_of(new_stream))
        positions += self._locate_trailing_values(stream, new_stream)
        return NewInput(new_stream, self._new.tasks[address[0]], positions)

    def _map_element(self, bolt: ComponentPlan, stream: int, address: Address) -> NewInput:
        """Return the input of `bolt` at `address`, whose fields come from the whole element in the old `stream`."""
        new_stream = self._new.stream_names.index(address)
        fields = self._new.fields_of(new_stream)
        required = fields
        if bolt.is_stream_join:  # a model may have only some fields of its source
            required = next(source.fields for source in bolt.inputs if source.component == address[0])
        positions = self._locate_trailing_values(stream, new_stream)
        return NewInput(new_stream, self._new.tasks[address[0]], positions, fields, required)

    def _locate_trailing_values(self, stream: int, new_stream: int) -> list[int]:
        """Return the old positions of the remainder and the time, as far as the new stream has them."""
        old, new = self._old, self._new
        width = len(old.fields_of(stream))
        had_remainder = old.has_remainder(stream)
        positions = []
        if new.has_remainder(new_stream):
            positions.append(width if had_remainder else NO_VALUE)
        if new.stream_names[new_stream][0] in new.timed:
            positions.append(width + had_remainder if old.stream_names[stream][0] in old.timed else NO_TIME)
        return positions

    def _match_partials(self, move: Move, stream: int) -> NewInput | None:
        """The stream for partial results that waited in a bolt. Any of its inputs will do, as they have only a key."""
        old, new, bolt = self._old, self._new, move.new
        width = len(old.fields_of(stream))
        fitting = [number for number in new.partial_streams_of(bolt.id) if len(new.fields_of(number)) == width]
        is_same_total = bolt.layout == move.old.layout and bolt.has_records
        if not fitting and is_same_total and old.partial_streams[stream][1].each_row:
            # The running count or sum now gets its rows as (key, element), and takes an `Addend` as the element.
            fitting = [new.stream_names.index((bolt.inputs[0].component, bolt.inputs[0].stream))]
        if not fitting:
            return None
        sender = new.stream_names[fitting[0]][0]
        positions = list(range(len(new.fields_of(fitting[0]))))
        if sender in new.timed:
            positions.append(width if old.stream_names[stream][0] in old.timed else NO_TIME)
        return NewInput(fitting[0], new.tasks[sender], positions)


def unpack_element(move: Move, element: Any, new_input: NewInput) -> list[Any]:
    """Return the values that a stream's element has for the new input. Raises StoreError if it lacks one."""
    fields = new_input.required
    try:
        return read_fields(element, new_input.unpacked, fields)
    except KeyError:
        raise state_mismatch(
            f"the rows that are waiting in '{move.old.id}' lack some of the fields {list(fields)}",
            f"Keep a step before it, such as a filter that passes all. To discard them, use --drop-state {move.old.id}",
        ) from None


def find_positions(old: tuple[str, ...], new: tuple[str, ...]) -> list[int]:
    """Where the value of each new field was: under the same name, or in the same place if the field was renamed."""
    positions = []
    for at, name in enumerate(new):
        if name in old:
            positions.append(old.index(name))
        elif at < len(old) and old[at] not in new:
            positions.append(at)
        else:
            positions.append(NO_VALUE)
    return positions
