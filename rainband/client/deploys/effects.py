"""Says what a deploy does to the results, for the dialogs that ask for it. Pure."""

from __future__ import annotations

from rainband.records.statistics import Statistics
from rainband.runtime.compatibility.mapping import StateMapping

UNLESS = "unless you start from the beginning"


def describe_effect(mapping: StateMapping, statistics: Statistics | None) -> str:
    """Return which rows the new version applies to, or '' if no spout continues from its position.

    It says nothing about the rows of another input. They may have been read before, be late, or only be looked up.
    """
    old, new = mapping.old.components, mapping.new.components
    before = {mapping.component(name): spout for name, spout in old.items() if spout.kind == "spout"}
    spouts = [spout for spout in new.values() if spout.kind == "spout"]
    if not any(spout.id in before and before[spout.id].seeks for spout in spouts):
        return ""
    labels = {spout.id: mapping.new.labels.get(spout.id, spout.id) for spout in spouts}
    fresh = sorted([labels[spout.id] for spout in spouts if spout.id not in before])
    changed = sorted(
        [labels[spout.id] for spout in spouts if spout.id in before and before[spout.id].reads != spout.reads]
    )
    if fresh or changed:
        facts = [f"The input of {', '.join(changed)} has changed."] * bool(changed)
        facts += [f"There is no saved position for {', '.join(fresh)}."] * bool(fresh)
        return " ".join(facts)
    if mapping.dropped:
        return "The change applies only to new rows."
    if statistics is not None and statistics.drained:
        return f"All input has been read. If no more has arrived since, the results will not change {UNLESS}."
    return (
        "The change applies only to new rows. "
        f"Rows that were already processed stay in totals and sinks as they are, {UNLESS}."
    )
