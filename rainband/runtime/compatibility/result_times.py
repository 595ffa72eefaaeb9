"""Warns of a deploy that gives a running join `result_time="left"`. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from rainband.records.checkpoints import KEEPS_LEFT_TIME
from rainband.runtime.compatibility.mapping import StateMapping

LEFT_ROWS = "_lefts"  # the state of an interval join


def find_changed_result_times(mapping: StateMapping) -> Iterator[tuple[str, str]]:
    """Yield each join that takes over left rows for which no watermark was held, and a warning about them."""
    for name, old in sorted(mapping.old.components.items()):
        if LEFT_ROWS not in old.states or KEEPS_LEFT_TIME in old.layout:
            continue
        join = mapping.new.components.get(mapping.state(name, LEFT_ROWS)[0])
        if join is None or KEEPS_LEFT_TIME not in join.layout:
            continue
        readers = [mapping.new.components[reader] for reader in sorted(mapping.new.downstream(join.id))]
        if timed := [reader.id for reader in readers if reader.may_get_late_rows]:
            warning = (
                f"'{join.id}' now has result_time=\"left\", but the watermark has passed the left rows that it already "
                f"keeps, so their results may be late for '{timed[0]}'. Check its late rows until within_s has "
                "passed, or process the input again without stored state"
            )
            yield join.id, warning
