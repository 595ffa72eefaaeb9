"""Refuses a return to earlier state that would lose the rows which a source has forgotten since."""

from __future__ import annotations

from rainband.client.blobs import Control, expect
from rainband.errors import Refused
from rainband.errors.kinds import with_reason
from rainband.records.deploys import GetVersions, KeptVersion, Versions
from rainband.records.requests import GetStatistics, GetTopology
from rainband.records.statistics import Statistics, TopologySummary
from rainband.topology.plan import Plan
from rainband.topology.rules.confirmed_rows import list_one_way_spouts

FORGOTTEN_ROWS = "forgotten_rows"


def find_forgotten_sources(control: Control, name: str, target: KeptVersion) -> list[str]:
    """Return the spouts that cannot repeat what the versions after `target` have read."""
    versions = expect(control.call(GetVersions(name)), Versions)
    plans = [Plan.decode(kept.plan) for kept in versions.earlier if kept.version.number > target.version.number]
    if not versions.is_killed:
        summary = expect(control.call(GetTopology(name)), TopologySummary)
        running = Plan.decode(summary.plan)
        if not (summary.awaits_first_run and running.has_state):  # without a checkpoint, it has confirmed nothing
            plans.append(running)
    return sorted({spout for plan in plans for spout in list_one_way_spouts(plan)})


def check_can_go_back(control: Control, name: str, target: KeptVersion) -> None:
    """Raises Refused if the state of `target` lacks rows that no source sends again, or its own dead letters."""
    if spouts := find_forgotten_sources(control, name, target):
        what = (
            f"the state of version {target.version.number} of {name} lacks the rows that {', '.join(spouts)} has read "
            "since, and their source cannot replay them"
        )
        fix = "To keep those rows, roll back without --with-state. To lose them, add --force"
        raise with_reason(Refused(what, fix), FORGOTTEN_ROWS)
    if count := count_absorbed_letters(control, name, target):
        what = (
            f"version {target.version.number} of {name} has no state, and {count:,} of its overflowed dead letters are "
            "part of the present one"
        )
        fix = f"Export them with: rainband dead-letters {name} --json. Then add --force"
        raise with_reason(Refused(what, fix), FORGOTTEN_ROWS)


def count_absorbed_letters(control: Control, name: str, target: KeptVersion) -> int:
    """Return how many letters a stateless `target` had in its hosts' files, which a later checkpoint has taken over."""
    if Plan.decode(target.plan).has_state:
        return 0
    versions = expect(control.call(GetVersions(name)), Versions)
    if versions.is_killed:
        last = versions.earlier[-1].checkpoint
        parts = [] if last is None else list(last.parts)
    else:
        workers = expect(control.call(GetStatistics(name)), Statistics).workers
        parts = [worker.part for worker in workers if worker.part is not None]
    ended_at = target.version.ended_at or 0.0
    return sum([file.letters for part in parts for file in part.sealed if file.origin and file.since <= ended_at])
