"""Predicts what a deploy does with the rows and timers that wait in the running version. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from rainband.checkpoints.mapping import StateMapping
from rainband.checkpoints.waiting_inputs import WaitingInputs, advise_on_stranded_tuples
from rainband.records.statistics import Statistics

IF_THEY_WAIT = "If they still wait when the old version stops, the deploy is rejected"


def predict_stranded_rows(mapping: StateMapping, statistics: Statistics) -> Iterator[str]:
    """Yield a warning for each bolt whose waiting rows the new version could not take over."""
    refused = {problem.component for problem in mapping.problems()}
    for name, old in sorted(mapping.old.components.items()):
        counts = statistics.components.get(name)
        if counts is None or old.kind != "bolt" or name in refused or (name, "") in mapping.dropped:
            continue
        sorted_rows = counts.state.tuples if counts.state else 0
        if not (counts.retrying or counts.held or sorted_rows) or old.sink_key is not None:
            continue
        new = mapping.new.components.get(mapping.component(name))
        if new is None or WaitingInputs(mapping, old, new).may_strand_tuples():
            fix = advise_on_stranded_tuples(mapping, name)
            yield f"no bolt takes over the rows that are waiting in '{name}'. {IF_THEY_WAIT}. {fix}"
        elif old.sorts_input and counts.retrying and WaitingInputs(mapping, old, new).find_inserted_step():
            yield f"the rows that are being retried in '{name}' would be late after the new step. {IF_THEY_WAIT}"


def predict_lost_timers(mapping: StateMapping, statistics: Statistics) -> Iterator[str]:
    """Yield a warning for each bolt that gives up all timers while some are set. `doubts` covers other changes."""
    for name, old in sorted(mapping.old.components.items()):
        new = mapping.new.components.get(mapping.component(name))
        if new is None or not (old.basis and old.basis.timers) or (new.basis and new.basis.timers):
            continue
        counts = statistics.components.get(name)
        if counts is not None and counts.state is not None and counts.state.timers:
            fix = f"If its state waits for them, keep {' and '.join(old.basis.timers)} until they have fired"
            yield f"'{new.id}' no longer handles timers, so {counts.state.timers:,} pending timer(s) never fire. {fix}"
