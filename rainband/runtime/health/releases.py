"""Finds what an upgrade has left to do: workers of different releases, and functions that lack an option. Pure."""

from __future__ import annotations

from collections import Counter

from rainband.records.health import Finding, Verdict
from rainband.records.heartbeats import WorkerState
from rainband.records.statistics import Statistics
from rainband.runtime.health.diagnosis import listed
from rainband.runtime.health.plan_facts import Terms
from rainband.topology.rules.functions import advise_on_function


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


def find_unasked_functions(now: Statistics, terms: Terms) -> list[Finding]:
    """Return a finding for each function of 0.19.0 that would be called again. It may be a feed, so it is no fault."""
    reported = {name: spout.counted_twice_by for name, spout in now.components.items() if spout.counted_twice_by}
    return [
        Finding(
            Verdict.HEALTHY,
            "repeating_function",
            f"If an error, a crash or a rescaling interrupts the function of `{spout}`, it is called again, "
            f"and `{bolt}` counts any item that it repeats twice.",
            f"Declare it, and deploy the job. {advise_on_function(spout)}.",
            spout,
        )
        for spout, bolt in {**terms.repeating_functions, **reported}.items()
    ]
