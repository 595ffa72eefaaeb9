"""Finds out whether the workers of a topology run different releases of rainband. Pure."""

from __future__ import annotations

from collections import Counter

from rainband.records.health import Finding, Verdict
from rainband.records.heartbeats import WorkerState
from rainband.records.statistics import Statistics
from rainband.runtime.health.diagnosis import listed


def find_mixed_releases(now: Statistics) -> list[Finding]:
    """Return a finding if the releases differ. It changes no verdict, because most such topologies work."""
    # The supervisor may have written the heartbeat of a worker that is not running.
    releases = Counter(worker.release for worker in now.workers if worker.state is WorkerState.RUNNING)
    if len(releases) < 2:
        return []
    counts = listed([f"{count} on {release}" for release, count in sorted(releases.items())[::-1]])
    text = f"Its workers run different releases of rainband, which may not work together: {counts}."
    cure = f"Once all supervisors are upgraded, deploy it again: rainband submit FILE --name {now.name} --replace"
    return [Finding(Verdict.HEALTHY, "mixed_releases", text, cure)]
