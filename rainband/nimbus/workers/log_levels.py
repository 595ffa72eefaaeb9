"""Stores the levels that `loglevel` has set, for the workers that start later. Pure.

The row has them, so they pass to a successor. Workers read them from the assignment, before they load user code.
"""

from __future__ import annotations

from dataclasses import replace

from rainband.nimbus.deploys.lifecycle import Phase
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.placement import assignments
from rainband.records.placement import LogLevelOverride
from rainband.records.questions import SetLogLevel


def with_log_level(entry: TopologyEntry, order: SetLogLevel, wall: float, epoch: int) -> TopologyEntry:
    """Return `entry` with the level of this order, and without the levels that have expired."""
    levels = {logger: override for logger, override in entry.row.log_levels.items() if override.until > wall}
    levels[order.logger] = LogLevelOverride(order.token, order.level, wall + order.for_s)
    entry = entry.with_row(log_levels=levels)
    # During a pause, a new assignment would ask for another checkpoint. The one that ends the pause has the levels.
    if entry.assignment is None or entry.phase not in (Phase.RUNNING, Phase.COPYING):
        return entry
    return replace(entry, assignment=assignments.newer(entry.assignment, epoch, log_levels=levels))
