"""The one verdict on a topology that the page, the command line and Prometheus all show."""

from __future__ import annotations

from enum import StrEnum

from rainband.records.record import Record


class Verdict(StrEnum):
    """DEGRADED: it works, but gives up some rows or falls behind. FAILING: it does not do its job."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"
    FAILING = "failing"


class Hint(Record, frozen=True):
    """The parts of a cure that ends by pointing to a command, such as `rainband errors`. Pages show a link instead."""

    command: str
    arguments: tuple[str, ...] = ()
    advice: str = ""


def see(command: str, *arguments: str, advice: str = "") -> Hint:
    return Hint(command, arguments, advice)


def text_of(cure: str | Hint) -> str:
    if isinstance(cure, str):
        return cure
    return f"{cure.advice} See: rainband {' '.join([cure.command, *cure.arguments])}".strip()


class Finding(Record, frozen=True):
    """One reason why a topology is not healthy. `kind` is for programs, `text` and `cure` are for people."""

    verdict: Verdict
    kind: str
    text: str
    cure: str = ""
    component: str = ""
    hint: Hint | None = None
    rows: int = 0  # how many rows it has affected in the last minute, if they are counted
    rollback_to: int = 0  # the version before the deploy with which its errors began, if they did

    @classmethod
    def of(
        cls, verdict: Verdict, kind: str, text: str, cure: str | Hint = "", component: str = "", rows: int = 0
    ) -> Finding:
        return cls(verdict, kind, text, text_of(cure), component, cure if isinstance(cure, Hint) else None, rows)


class Health(Record, frozen=True):
    """The `verdict` is that of the worst finding, which comes first."""

    verdict: Verdict = Verdict.HEALTHY
    findings: tuple[Finding, ...] = ()
