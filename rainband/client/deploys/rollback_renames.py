"""Gives a rollback the renames that reverse those of the deploys which it undoes."""

from __future__ import annotations

from dataclasses import replace

from rainband.client.blobs import Control, expect
from rainband.client.savepoints import Adjustments
from rainband.records.checkpoints import EVERYTHING, Checkpoint
from rainband.records.deploys import GetVersions, Versions
from rainband.records.requests import GetTopology
from rainband.records.statistics import TopologySummary
from rainband.runtime.compatibility.renames import compose_renames, find_author, find_way
from rainband.topology.plan import Plan


def with_reversed_renames(
    control: Control, name: str, target: int, adjustments: Adjustments, savepoint: Checkpoint | None = None
) -> Adjustments:
    """Return the `adjustments` with those renames, for the `savepoint` or else for the state of the latest version.

    `target` is the version to return to, or 0 for a deploy that is no rollback. The user's own choices come first.
    """
    dropped, chosen = adjustments.without_keeping().checked()
    if not target or EVERYTHING in dropped:
        return adjustments
    versions = expect(control.call(GetVersions(name)), Versions)
    plans = {kept.version.number: kept.plan for kept in versions.earlier}
    number = versions.running.number
    if target not in plans:  # Nimbus refuses that
        return adjustments
    latest = Plan.decode(plans.get(number) or expect(control.call(GetTopology(name)), TopologySummary).plan)
    saved = Plan.decode(savepoint.plan) if savepoint is not None and savepoint.plan else latest
    way = find_way(versions.earlier, find_author(versions.earlier, number, latest, saved), target)
    decided = {*dropped, *chosen}
    reversals = compose_renames(way, saved, Plan.decode(plans[target]))
    renames = {}
    for old, new in reversals.items():
        component = old if old in saved.components else old.rpartition(".")[0]
        if old not in decided and component not in dropped and new not in chosen.values():
            renames[old] = new
    renames |= chosen
    settled = [old for old, new in reversals.items() if renames.get(old) == new]
    return replace(adjustments, rename_state=renames, settled=(*adjustments.settled, *settled))
