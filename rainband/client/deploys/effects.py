"""Says what a deploy does to the results, for the dialogs that ask for it. Pure."""

from __future__ import annotations

from rainband.records.statistics import Statistics
from rainband.runtime.compatibility.mapping import StateMapping

UNLESS = "unless you start from the beginning"


def describe_effect(mapping: StateMapping, statistics: Statistics | None) -> str:
    """Return which rows the new version applies to, or '' if no spout continues from its position."""
    old, new = mapping.old.components, mapping.new.components
    before = {mapping.component(name): spout for name, spout in old.items() if spout.kind == "spout" and spout.seeks}
    spouts = [spout for spout in new.values() if spout.kind == "spout"]
    if not any(spout.id in before for spout in spouts):
        return ""
    changed = [
        mapping.new.labels.get(spout.id, spout.id)
        for spout in spouts
        if spout.seeks and (spout.id not in before or before[spout.id].reads != spout.reads)
    ]
    if changed:
        return (
            f"The input of {', '.join(sorted(changed))} is new, so the results will change. "
            f"Its rows are added to the totals and sinks so far, {UNLESS}."
        )
    if statistics is not None and statistics.drained:
        return f"All input has been read. If no more has arrived since, the results will not change {UNLESS}."
    return (
        "The change applies only to new rows. "
        f"Rows that were already processed stay in totals and sinks as they are, {UNLESS}."
    )
