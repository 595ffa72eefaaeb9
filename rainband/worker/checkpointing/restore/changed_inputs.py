"""What the tasks of a new version must know about the rows that they take over from a savepoint."""

from __future__ import annotations

from collections.abc import Iterator

from rainband.records.checkpoints import Checkpoint
from rainband.runtime.checkpoints.files import FILLED, SINK, SavedRows
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.topology.plan import ComponentPlan
from rainband.topology.rows.whole_rows import WHOLE_ROW
from rainband.worker.bolts.sinks.missing_fields import FilledField
from rainband.worker.checkpointing.restore.fitted_inputs import NO_VALUE, InputFitter
from rainband.worker.checkpointing.restore.moves import Move

GETS_NONE = (
    "rows that were waiting here at the deploy lack the new field {!r}, so they have None there. "
    "If a sink needs that field, check what it has written for them"
)
INTERRUPTED = (
    "the deploy's wait ended while the old version was writing a batch, so this sink gets that batch again. "
    "If its key, format or partitioning has changed, those rows may be stored twice. Use a longer --wait next time"
)


class FilledFields:
    """The declared fields that a deploy has added to the inputs of each bolt, by its new name."""

    def __init__(self, mapping: StateMapping) -> None:
        self._mapping = mapping
        self._fitter = InputFitter(mapping, {})
        self._by_bolt: dict[str, list[FilledField]] = {}
        for old in mapping.old.components.values():
            new = mapping.new.components.get(mapping.component(old.id))
            if new is not None and (filled := list(self._find_filled(old, new))):
                self._by_bolt[new.id] = filled

    def list_records(self) -> Iterator[SavedRows]:
        """Yield a record for each task of a sink, which knows the fields that it needs."""
        plan = self._mapping.new
        for name, filled in self._by_bolt.items():
            if plan.components[name].sink_key is not None:
                for task in plan.tasks[name]:
                    yield task, FILLED, filled

    def list_notices(self, record: SavedRows) -> Iterator[str]:
        """Yield a notice for each such field in the waiting input of a user's bolt, which may pass it on to a sink."""
        task, _, rows = record
        plan = self._mapping.new
        bolt = plan.components[plan.component_of[task]]
        if bolt.id not in self._by_bolt or bolt.sink_key is not None or bolt.is_step:
            return
        addresses = {plan.stream_names[stream] for stream, _, _ in rows}
        for component, stream, field in self._by_bolt[bolt.id]:
            if (component, stream) in addresses:
                yield GETS_NONE.format(field)

    def _find_filled(self, old: ComponentPlan, new: ComponentPlan) -> Iterator[FilledField]:
        old_plan, new_plan = self._mapping.old, self._mapping.new
        table = "" if new.sink_key is None else SINK
        move = Move(old=old, old_task=0, index=0, old_table=table, new=new, tasks=new_plan.tasks[new.id], table=table)
        for source in old.inputs:
            stream = old_plan.stream_names.index((source.component, source.stream))
            new_input = self._fitter.find_input(move, stream)
            if new_input is None:
                continue
            fields = new_plan.fields_of(new_input.stream)
            if WHOLE_ROW in fields:  # the sink itself sees which columns such a row has
                continue
            was_whole = WHOLE_ROW in old_plan.fields_of(stream)
            for field, position in zip(fields, new_input.positions, strict=False):
                if position == NO_VALUE or was_whole:
                    yield (*new_plan.stream_names[new_input.stream], field)


def find_interrupted_sinks(savepoint: Checkpoint, mapping: StateMapping) -> Iterator[tuple[str, str]]:
    """Yield the name and a notice for each changed sink whose predecessor may have written a part of its rows."""
    for name in savepoint.interrupted_sinks:
        new = mapping.new.components.get(mapping.component(name))
        if new is not None and new.digest != mapping.old.components[name].digest:
            yield new.id, INTERRUPTED
