"""Predicts what a deploy does with the rows that wait in the running version. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from rainband.records.statistics import ComponentStatistics, Statistics
from rainband.runtime.compatibility.join_sides import find_absorbing_join
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.runtime.compatibility.moved_functions import find_moved_function
from rainband.runtime.compatibility.waiting_inputs import WaitingInputs, advise_on_stranded_tuples

IF_THEY_WAIT = "If they still wait when the old version stops, the deploy is refused"


def predict_stranded_rows(mapping: StateMapping, statistics: Statistics) -> Iterator[str]:
    """Yield a warning for each bolt whose waiting rows the new version could not take over."""
    refused = {problem.component for problem in mapping.problems()}
    for name, old in sorted(mapping.old.components.items()):
        counts = statistics.components.get(name)
        if counts is None or old.kind != "bolt" or name in refused or (name, "") in mapping.dropped:
            continue
        if not has_waiting_rows(counts) or old.sink_key is not None or find_absorbing_join(mapping, name):
            continue
        new = mapping.new.components.get(mapping.component(name))
        if new is None or WaitingInputs(mapping, old, new).may_strand_tuples():
            fix = advise_on_stranded_tuples(mapping, name)
            yield f"no bolt takes over the rows that are waiting in '{name}'. {IF_THEY_WAIT}. {fix}"
        elif old.sorts_input and counts.retrying and WaitingInputs(mapping, old, new).find_inserted_step():
            yield f"the rows that are being retried in '{name}' would be late after the new step. {IF_THEY_WAIT}"


def predict_moved_functions(mapping: StateMapping, statistics: Statistics) -> Iterator[str]:
    """Yield a warning for each bolt whose waiting rows would skip or repeat a function."""
    for name, counts in sorted(statistics.components.items()):
        if name not in mapping.old.components or not has_waiting_rows(counts):
            continue
        if moved := find_moved_function(mapping, name):
            yield f"{moved.change}. {IF_THEY_WAIT}. {moved.fix}"


def has_waiting_rows(counts: ComponentStatistics) -> bool:
    return bool(counts.retrying or counts.held or (counts.state and counts.state.tuples))
