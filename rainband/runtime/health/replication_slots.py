"""Finds the replication slots that unfinished rows keep from advancing, so that a server retains its log. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from rainband.records.health import Finding
from rainband.records.statistics import Statistics
from rainband.runtime.health.checks import degraded
from rainband.runtime.health.plan_facts import Terms

HELD_S = 60.0
CURE = (
    "It advances once those rows are finished. Until then the log grows, so watch the server's disk. "
    "max_slot_wal_keep_size limits the log, but a slot that exceeds it is lost."
)


def find_held_logs(now: Statistics, terms: Terms) -> Iterator[Finding]:
    """Report a slot that has been held for a minute, or as soon as a bolt or sink below it is in an outage."""
    for name, spout in now.components.items():
        held_s = max(spout.gauges.get("slot_held_s", {}).values(), default=0.0)
        if not held_s:
            continue
        down = sorted([bolt for bolt in terms.of(name).below if bolt in now.components and now.components[bolt].outage])
        if down or held_s >= HELD_S + 2 * terms.checkpoint_interval_s:
            megabytes = max(spout.gauges.get("slot_bytes", {}).values(), default=0.0) / 1e6
            reason = f"rows are waiting for `{down[0]}`" if down else "its rows are unfinished"
            text = (
                f"The replication slot of `{name}` has not advanced for {held_s:.0f} s, because {reason}. "
                f"PostgreSQL retains {megabytes:,.1f} MB of WAL for it."
            )
            yield degraded("held_log", text, CURE, name)
