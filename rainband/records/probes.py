"""Probes: markers that travel from the spouts through the queues of all bolts."""

from __future__ import annotations

from rainband.records.record import Record, Token


class AskProbe(Record, frozen=True, tag="ask_probe"):
    """The first question sends the markers. The answer to each one is a ProbeProgress, or a LoopBlocked."""

    token: Token


class MarkerPassed(Record, frozen=True):
    """The markers from all workers of `source` have passed `task`, the slowest `seconds` after it had left."""

    source: str
    task: int
    seconds: float


class TaskDelay(Record, frozen=True):
    """Why a tuple would wait at `task` now. `held_by` is the task below it that has no room, or 0."""

    task: int
    why: str
    held_by: int = 0


class ProbeProgress(Record, frozen=True, tag="probe_progress"):
    token: Token
    passed: tuple[MarkerPassed, ...] = ()
    delays: tuple[TaskDelay, ...] = ()


class LoopBlocked(Record, frozen=True, tag="loop_blocked"):
    """The supervisor's answer for a worker whose loop has been in the turn of `task` for `seconds`."""

    token: Token
    task: int
    seconds: float


class StuckAt(Record, frozen=True):
    """The task that holds up a probe's marker. It may be downstream of the marker, or in the same worker."""

    component: str
    """The task's component."""
    task: int
    """The task's id."""
    worker: str
    """The task's worker, as `host:port`."""
    why: str
    """What the marker is waiting for."""


class ProbedPath(Record, frozen=True):
    """The result of a probe for one path from a spout to a last bolt."""

    components: tuple[str, ...]
    """The components on the path, starting with the spout."""
    hops_s: tuple[float, ...] = ()
    """The time that the marker took to each further component that it passed, through the slowest task."""
    latency_s: float | None = None
    """The sum of `hops_s`, or None if the marker is stuck."""
    stuck: StuckAt | None = None
    """Where the marker is stuck, if it is."""


class Probe(Record, frozen=True):
    """The result of `Running.probe`."""

    ok: bool
    """Whether the markers reached the end of every path."""
    paths: tuple[ProbedPath, ...] = ()
    """The result for each path."""
