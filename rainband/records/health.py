"""The one verdict on a topology that the page, the command line and Prometheus all show."""

from __future__ import annotations

from enum import StrEnum

from rainband.records.record import Record

OTHER_LIBRARIES = "other_libraries"  # the kind of finding that a submit also logs
OUTDATED = "outdated"  # that of a topology whose release is too old to run


class Verdict(StrEnum):
    """The overall health of a topology.

    A DEGRADED topology works, but is falling behind or failing to process some rows. A FAILING one is not doing its
    job.
    """

    HEALTHY = "healthy"
    DEGRADED = "degraded"
    FAILING = "failing"


class Hint(Record, frozen=True):
    """A suggested fix that ends with a command to run, split into its parts. The web UI shows it as a link."""

    command: str
    """The subcommand of `rainband`, such as "errors"."""
    arguments: tuple[str, ...] = ()
    """The arguments of the command."""
    advice: str = ""
    """The text that precedes the command."""


def see(command: str, *arguments: str, advice: str = "") -> Hint:
    return Hint(command, arguments, advice)


def text_of(cure: str | Hint) -> str:
    if isinstance(cure, str):
        return cure
    return f"{cure.advice} See: rainband {' '.join([cure.command, *cure.arguments])}".strip()


class Finding(Record, frozen=True):
    """One reason why a topology is not healthy."""

    verdict: Verdict
    """How severe it is. It is HEALTHY for a mere warning, and for bad rows within the tolerance."""
    kind: str
    """The kind of problem, for programs, such as "growing_lag"."""
    text: str
    """The explanation, for people."""
    cure: str = ""
    """The suggested fix, if there is one."""
    component: str = ""
    """The component that is affected, if there is one."""
    hint: Hint | None = None
    """The parts of `cure`, if it ends with a command to run."""
    rows: int = 0
    """The number of rows affected in the last minute, if they are counted."""
    rollback_to: int = 0
    """The version to roll back to if the errors began with a deploy, or else 0."""
    rollback_with_state: bool = False
    """Whether that rollback must also restore the version's state."""
    blames_deploy: bool = False
    """Whether its errors began with the last deploy, even if there is no version to roll back to."""
    share: float = 0.0
    """The fraction of the component's rows that fail, or that were dead-lettered or late, if that is known."""
    blamed_rows: int | None = None
    """With `blames_deploy`, how many of the `rows` the deploy has caused, or None if that is not known."""

    @classmethod
    def of(
        cls, verdict: Verdict, kind: str, text: str, cure: str | Hint = "", component: str = "", rows: int = 0
    ) -> Finding:
        return cls(verdict, kind, text, text_of(cure), component, cure if isinstance(cure, Hint) else None, rows)


class WindowRepair(Record, frozen=True):
    """What to do about dead letters that may be late when they are replayed."""

    advice: str
    """The explanation, for people."""
    rollback_to: int = 0
    """The version with whose code and state the windows can be recomputed, or 0 if there is none."""
    is_fixed: bool = False
    """With `rollback_to`, whether the running version is free of the errors that caused those dead letters."""
    components: tuple[str, ...] = ()
    """The components that store the dead letters of a bad deploy. It is empty if no deploy is blamed."""


class Health(Record, frozen=True):
    """The health of a topology, as `rainband health` shows it."""

    verdict: Verdict = Verdict.HEALTHY
    """The verdict of the most severe finding, or HEALTHY if there is none."""
    findings: tuple[Finding, ...] = ()
    """The reasons why it is not healthy, most severe first."""
