"""Tells the user what a start from an older state means for the tables. See `runtime/compatibility/rewinds.py`."""

from __future__ import annotations

from rainband.client.blobs import Control, expect
from rainband.records.deploys import GetVersions, Versions
from rainband.records.requests import GetTopology
from rainband.records.statistics import TopologySummary
from rainband.runtime.compatibility.rewinds import how_to_mend, table_of, why_suspect
from rainband.topology.plan import Plan


def table_notes(control: Control, name: str) -> list[str]:
    """One line for each table of the running topology that is rewritten, or may be wrong."""
    versions = expect(control.call(GetVersions(name)), Versions)
    sinks = Plan.decode(expect(control.call(GetTopology(name)), TopologySummary).plan).components
    suspect = versions.lineage.suspect if versions.lineage is not None else ()
    notes = [f"{table_of(sinks[sink])} is emptied and rewritten once {name} is active" for sink in versions.rewritten]
    return notes + [f"{why_suspect(sinks[sink])}. {how_to_mend(name)}" for sink in suspect if sink in sinks]
