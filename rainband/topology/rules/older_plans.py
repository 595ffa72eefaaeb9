"""Guesses what the bolts in the plans of earlier releases would declare about the order of their rows. Pure.

A running job keeps its plan until its next deploy. These guesses rely on the names of the states and streams that
those releases used, so they never change.
"""

from __future__ import annotations

from rainband.records.checkpoints import KEY_ORDER
from rainband.topology.plan import ComponentPlan
from rainband.topology.roles import FOLDS, IGNORES, NEEDS, PASSES, OrderFacts
from rainband.topology.rules.retry_order import only_passes_rows

STATES_OF_JOINS = {"_lefts", "_waiting"}
UNORDERED_TOTALS = ("count", "sum", "min", "max", "mean")


def guess_role(bolt: ComponentPlan) -> str:
    """Return the role of a bolt in a plan from before 0.15.0, which has none."""
    if bolt.sink_key is not None:
        return NEEDS if bolt.replaces_rows else IGNORES
    if KEY_ORDER in bolt.layout:
        return NEEDS
    if not STATES_OF_JOINS.isdisjoint(bolt.states) or any(source.is_side for source in bolt.inputs):
        return PASSES
    if not bolt.stateful or (only_passes_rows(bolt) and bolt.has_records):
        return PASSES
    is_total = bolt.layout.get("aggregate") in UNORDERED_TOTALS and not bolt.layout.get("window", "").startswith("Last")
    if is_total or bolt.is_sql or any(source.skips_updates for source in bolt.inputs):
        return IGNORES
    return FOLDS


def guess_facts(bolt: ComponentPlan) -> OrderFacts:
    """Return the facts of a bolt in a plan from before 0.16.0, which has none."""
    is_lookup = "latest" in bolt.states
    table_streams = [source.stream for source in bolt.inputs if is_lookup and source.stream.startswith("right")]
    return OrderFacts(table_streams=tuple(table_streams), may_pass_rows=bolt.is_step and "state" in bolt.states)
