"""Predicts whether a deploy will be rejected because of the rows that wait in the running version. Pure."""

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
        sorts = old.sorts_input or (old.basis is not None and old.basis.in_order)
        if not (counts.retrying or counts.held or sorts) or old.sink_key is not None:
            continue
        new = mapping.new.components.get(mapping.component(name))
        if new is None or WaitingInputs(mapping, old, new).may_strand_tuples():
            waiting = "are waiting" if counts.retrying or counts.held else "wait for the watermark"
            fix = advise_on_stranded_tuples(mapping, name)
            yield f"no bolt takes over the rows that {waiting} in '{name}'. {IF_THEY_WAIT}. {fix}"
        elif sorts and counts.retrying and WaitingInputs(mapping, old, new).find_inserted_step():
            yield f"the rows that are being retried in '{name}' would be late after the new step. {IF_THEY_WAIT}"
