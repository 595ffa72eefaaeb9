"""The one verdict on a topology that the page, the command line and Prometheus all show."""

from __future__ import annotations

from enum import StrEnum

from rainband.records.record import Record


class Verdict(StrEnum):
    """DEGRADED: it works, but gives up some rows or falls behind. FAILING: it does not do its job."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"
    FAILING = "failing"


class Finding(Record, frozen=True):
    """One reason why a topology is not healthy. `kind` is for programs, `text` and `cure` are for people."""

    verdict: Verdict
    kind: str
    text: str
    cure: str = ""
    component: str = ""


class Health(Record, frozen=True):
    """The `verdict` is that of the worst finding, which comes first."""

    verdict: Verdict = Verdict.HEALTHY
    findings: tuple[Finding, ...] = ()
