"""The states of one slot as a pure state machine. `step` gets a state and an event, and returns the next state and
actions.

    EMPTY        no worker is wanted here
    LOCALIZING   the topology's code is being fetched, or will be at `due` after a failure
    STARTING     the worker is being started, or has not returned from every open and prepare
    RUNNING      the worker has reported that it runs
    BACKING_OFF  it has died too often too soon, and is restarted at `due`
    STOPPING     the worker was asked to stop. If it does not, SIGTERM follows, then SIGKILL of its process group
    BLOCKED      another process has the port. We check again at `due`

`step` looks up (state, type of event) in one table. A pair that is missing raises IllegalEvent and changes nothing.
Late events, about a process that the slot no longer has or a topology that is no longer wanted, are dropped first.
`now` is monotonic seconds. A slot never has two processes, because StartWorker is requested only in states without a
pid, and only `WorkerExited` removes one.

A dead worker is restarted at once if it was running and had lived for `healthy_s`, or for `blameless_s` and was killed
from outside. Otherwise the first restart is immediate, and the next ones come after 1, 2, 4 … `backoff_max_s` seconds.

An example: each event, the state that follows, and the actions:

    TopologyWanted("wc-1")        LOCALIZING   Localize("wc-1")
    Localized("wc-1")             STARTING     StartWorker("wc-1", attempt=1)
    WorkerStarted(pid=77)         STARTING     -
    WorkerReady(pid=77)           RUNNING      -
    WorkerExited(pid=77, …)       STARTING     AnnounceDeath("wc-1"), LogLine(…), StartWorker("wc-1", attempt=2)
    WorkerStarted(pid=78)         STARTING     -
    WorkerExited(pid=77, …)       STARTING     - (late: 77 is no longer the slot's process)
    TopologyWanted(None)          STOPPING     LogLine(…), AskWorkerToStop(78)
    WorkerExited(pid=78, …)       EMPTY        LogLine(…)
"""

from __future__ import annotations

import math
from collections.abc import Callable
from enum import StrEnum
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from rainband.core.durations import double_delay


class SlotPhase(StrEnum):
    EMPTY = "EMPTY"
    LOCALIZING = "LOCALIZING"
    STARTING = "STARTING"
    RUNNING = "RUNNING"
    BACKING_OFF = "BACKING_OFF"
    STOPPING = "STOPPING"
    BLOCKED = "BLOCKED"


class IllegalEvent(AssertionError):
    """The shell reported an event that cannot happen in the slot's state. That is a bug in rainband."""


class SlotTimeouts(Struct, frozen=True):
    """Durations in seconds. `shutdown_s` is the time from asking a worker to stop until SIGKILL."""

    start_timeout_s: float = 120.0
    shutdown_s: float = 3.0
    healthy_s: float = 60.0
    blameless_s: float = 2.0  # after this, a worker is not to blame for being killed from outside
    backoff_max_s: float = 60.0
    blocked_retry_s: float = 2.0


class SlotState(Struct, frozen=True):
    """`wanted` is the topology that belongs here. `topology` is the one that the process `pid` (0 = none) runs."""

    port: int
    state: SlotPhase = SlotPhase.EMPTY
    wanted: str | None = None
    topology: str | None = None
    pid: int = 0
    started_at: float = 0.0
    due: float = math.inf
    crashes: int = 0
    restarts: int = 0
    failures: int = 0
    terminated: bool = False
    killed: bool = False
    cause: str = ""
    row_crashes: int = 0  # those of the `crashes` that are attributed to a row
    fruitless_crashes: int = 0  # the last of the `crashes`, before which no row is known to have been completed
    hung_in: str = ""  # the component that the last worker was killed for, because it did not load in time


# Events: the observations of the shell.


class TopologyWanted(Struct, frozen=True):
    """The assignment has another topology for this slot now (None: no topology)."""

    topology: str | None


class WorkerAdopted(Struct, frozen=True):
    """A worker that an earlier supervisor started is still running."""

    topology: str
    pid: int


class Localized(Struct, frozen=True):
    topology: str


class LocalizeFailed(Struct, frozen=True):
    topology: str
    reason: str


class WorkerStarted(Struct, frozen=True):
    pid: int


class WorkerStartFailed(Struct, frozen=True):
    reason: str


class PortTaken(Struct, frozen=True):
    """Another process listens on the port. `holder` describes it."""

    holder: str


class PortFree(Struct, frozen=True):
    pass


class WorkerReady(Struct, frozen=True):
    """The worker reports that every open and prepare has returned."""

    pid: int


class WorkerExited(Struct, frozen=True):
    """The process has ended. `from_outside`: another process sent it a signal.

    `never_ran`: it ended before it had received any tuple, so no tuple was lost with it.
    """

    pid: int
    cause: str
    from_outside: bool = False
    never_ran: bool = False
    in_row: bool = False  # it was executing a row, which is a suspect now
    has_completed_rows: bool = False  # before that row, in each component that had begun one
    is_planned: bool = False  # it has asked for a new process, which is no crash


class WorkerStalled(Struct, frozen=True):
    """The worker is considered dead (see worker_liveness), or has exceeded its memory."""

    pid: int
    reason: str
    loading: str = ""  # the component, if that has not loaded in time


class Tick(Struct, frozen=True):
    pass


LAUNCHED = (WorkerStarted, WorkerStartFailed, PortTaken)

SlotEvent = (
    TopologyWanted
    | WorkerAdopted
    | Localized
    | LocalizeFailed
    | WorkerStarted
    | WorkerStartFailed
    | PortTaken
    | PortFree
    | WorkerReady
    | WorkerExited
    | WorkerStalled
    | Tick
)


# Actions, which the shell must execute in this order.


class Localize(Struct, frozen=True):
    """Fetch the topology's code, then report Localized or LocalizeFailed."""

    topology: str


class StartWorker(Struct, frozen=True):
    """Start a process. Before any other event, report WorkerStarted, WorkerStartFailed or PortTaken."""

    topology: str
    attempt: int


class AskWorkerToStop(Struct, frozen=True):
    """Ask the worker to finish its pending work and exit."""

    pid: int


class TerminateWorker(Struct, frozen=True):
    """Send SIGTERM to the worker."""

    pid: int


class KillWorker(Struct, frozen=True):
    """Send SIGKILL to the worker's process group."""

    pid: int


class CheckPort(Struct, frozen=True):
    """Check whether the port is free, then report PortFree or PortTaken."""


class AnnounceDeath(Struct, frozen=True):
    """Notify the worker's peers that it died, so that they fail the tuples that it had.

    This is not done after a planned stop, because the new assignment notifies them, and the worker has finished its
    tuples. It is not done after a failed start either, because the tuples for this slot can wait for the next worker.
    """

    topology: str


class LogLine(Struct, frozen=True):
    """A line for the log."""

    text: str


SlotAction = (
    Localize | StartWorker | AskWorkerToStop | TerminateWorker | KillWorker | CheckPort | AnnounceDeath | LogLine
)
SlotStep = tuple[SlotState, tuple[SlotAction, ...]]
DEFAULT_TIMEOUTS = SlotTimeouts()


def step(slot: SlotState, event: SlotEvent, now: float, limits: SlotTimeouts = DEFAULT_TIMEOUTS) -> SlotStep:
    """The slot after `event`, and the actions to take. Raises IllegalEvent for a pair that is not in the table."""
    if _late(slot, event):
        return slot, ()
    transition = TABLE.get((slot.state, type(event)))
    # Between StartWorker and its result the slot has no pid, so other events cannot be assigned to a process.
    launching = slot.state is SlotPhase.STARTING and slot.pid == 0
    if transition is None or (slot.state is SlotPhase.STARTING and launching is not isinstance(event, LAUNCHED)):
        raise IllegalEvent(f"{type(event).__name__} cannot happen to a slot that is {slot.state}")
    return transition(slot, event, now, limits)


def _late(slot: SlotState, event: SlotEvent) -> bool:
    match event:
        case WorkerReady(pid=pid) | WorkerExited(pid=pid) | WorkerStalled(pid=pid):
            # The event is about an earlier process.
            return pid != slot.pid
        case Localized(topology=topology) | LocalizeFailed(topology=topology):
            return slot.state is not SlotPhase.LOCALIZING or topology != slot.wanted
        case TopologyWanted(topology=topology):
            # Nothing has changed: the supervisor repeats the assignment.
            return topology == slot.wanted
        case PortFree():
            return slot.state is not SlotPhase.BLOCKED
    return False


def _nothing(slot: SlotState, event: Any, now: float, limits: SlotTimeouts) -> SlotStep:
    return slot, ()


def _fresh(slot: SlotState) -> SlotState:
    """The same slot without its process and history."""
    return SlotState(slot.port, wanted=slot.wanted)


def _start_over(slot: SlotState) -> SlotStep:
    """A slot without a process: fetch the wanted topology, or stay empty."""
    slot = _fresh(slot)
    if slot.wanted is None:
        return slot, ()
    return replace(slot, state=SlotPhase.LOCALIZING), (Localize(slot.wanted),)


def _want(slot: SlotState, event: TopologyWanted, now: float, limits: SlotTimeouts) -> SlotStep:
    return _start_over(replace(slot, wanted=event.topology))


def _want_later(slot: SlotState, event: TopologyWanted, now: float, limits: SlotTimeouts) -> SlotStep:
    return replace(slot, wanted=event.topology), ()


def _want_other(slot: SlotState, event: TopologyWanted, now: float, limits: SlotTimeouts) -> SlotStep:
    assert slot.pid
    # Half of the time is for a graceful stop. Then `_press` sends SIGTERM, and SIGKILL after the other half.
    slot = replace(slot, state=SlotPhase.STOPPING, wanted=event.topology, due=now + limits.shutdown_s / 2)
    text = f"stopping worker {slot.pid} of {slot.topology}, which no longer belongs here"
    return slot, (LogLine(text), AskWorkerToStop(slot.pid))


def _adopt(slot: SlotState, event: WorkerAdopted, now: float, limits: SlotTimeouts) -> SlotStep:
    wanted, pid = event.topology, event.pid
    slot = SlotState(slot.port, SlotPhase.RUNNING, wanted, wanted, pid, started_at=now)
    return slot, (LogLine(f"adopted worker {pid} of {wanted}"),)


def _localized(slot: SlotState, event: Localized, now: float, limits: SlotTimeouts) -> SlotStep:
    return _start(replace(slot, topology=slot.wanted))


def _localize_failed(slot: SlotState, event: LocalizeFailed, now: float, limits: SlotTimeouts) -> SlotStep:
    wait = _backoff(slot.failures + 1, limits)
    slot = replace(slot, failures=slot.failures + 1, due=now + wait, cause=event.reason)
    return slot, (LogLine(f"cannot fetch {event.topology}: {event.reason}; trying again in {wait:g} s"),)


def _localize_again(slot: SlotState, event: Tick, now: float, limits: SlotTimeouts) -> SlotStep:
    if now < slot.due:
        return slot, ()
    # Fetch the code again after a crash too, because the home may have been removed or damaged in the meantime.
    assert slot.wanted is not None
    return replace(slot, state=SlotPhase.LOCALIZING, due=math.inf), (Localize(slot.wanted),)


def _start(slot: SlotState) -> SlotStep:
    assert slot.topology is not None
    assert slot.pid == 0
    return replace(slot, state=SlotPhase.STARTING, due=math.inf), (StartWorker(slot.topology, slot.restarts + 1),)


def _started(slot: SlotState, event: WorkerStarted, now: float, limits: SlotTimeouts) -> SlotStep:
    assert slot.pid == 0
    slot = replace(slot, pid=event.pid, started_at=now, due=now + limits.start_timeout_s, failures=0, killed=False)
    return slot, ()


def _start_failed(slot: SlotState, event: WorkerStartFailed, now: float, limits: SlotTimeouts) -> SlotStep:
    crashes = slot.crashes + 1
    wait = _backoff(crashes, limits)
    slot = replace(slot, state=SlotPhase.BACKING_OFF, crashes=crashes, due=now + wait, cause=event.reason)
    return slot, (LogLine(f"cannot start a worker of {slot.topology}: {event.reason}; trying again in {wait:g} s"),)


def _blocked(slot: SlotState, event: PortTaken, now: float, limits: SlotTimeouts) -> SlotStep:
    blocked = replace(slot, state=SlotPhase.BLOCKED, due=now + limits.blocked_retry_s, cause=event.holder)
    # Log each holder once, not at every check.
    news = () if blocked.cause == slot.cause else (LogLine(f"port {slot.port} is blocked by {event.holder}"),)
    return blocked, news


def _look_again(slot: SlotState, event: Tick, now: float, limits: SlotTimeouts) -> SlotStep:
    if now < slot.due:
        return slot, ()
    return replace(slot, due=now + limits.blocked_retry_s), (CheckPort(),)


def _unblocked(slot: SlotState, event: PortFree, now: float, limits: SlotTimeouts) -> SlotStep:
    slot, actions = _start_over(slot)
    return slot, (LogLine(f"port {slot.port} is free again"), *actions)


def _ready(slot: SlotState, event: WorkerReady, now: float, limits: SlotTimeouts) -> SlotStep:
    # A report may still arrive after the kill, whose reason must stay.
    if not slot.killed:
        slot = replace(slot, cause="", hung_in="")
    return replace(slot, state=SlotPhase.RUNNING, due=math.inf), ()


def with_more_time(slot: SlotState, now: float, limits: SlotTimeouts) -> SlotState:
    """The time for a start begins again, because the worker makes progress."""
    is_starting = slot.state is SlotPhase.STARTING and slot.pid and not slot.killed
    return replace(slot, due=now + limits.start_timeout_s) if is_starting else slot


def _start_timeout(slot: SlotState, event: Tick, now: float, limits: SlotTimeouts) -> SlotStep:
    if now < slot.due:
        return slot, ()
    return _give_up(slot, f"open and prepare did not return within {limits.start_timeout_s:g} s")


def _stalled(slot: SlotState, event: WorkerStalled, now: float, limits: SlotTimeouts) -> SlotStep:
    return (slot, ()) if slot.killed else _give_up(slot, event.reason, event.loading)


def _give_up(slot: SlotState, reason: str, hung_in: str = "") -> SlotStep:
    slot = replace(slot, due=math.inf, killed=True, cause=reason, hung_in=hung_in)
    return slot, (LogLine(f"killing worker {slot.pid} of {slot.topology}: {reason}"), KillWorker(slot.pid))


def _died(slot: SlotState, event: WorkerExited, now: float, limits: SlotTimeouts) -> SlotStep:
    assert slot.topology is not None
    # If we have killed it, the cause is our reason and not the signal.
    cause = slot.cause if slot.killed else event.cause
    lived = now - slot.started_at
    ran = slot.state is SlotPhase.RUNNING
    # A worker that had run for a while and was killed from outside is not to blame.
    forgiven = ran and (lived >= limits.healthy_s or (event.from_outside and lived >= limits.blameless_s))
    if event.is_planned:
        line = LogLine(f"worker {slot.pid} of {slot.topology} has asked for a new process; restarting now")
        ended = replace(slot, crashes=0, row_crashes=0, fruitless_crashes=0) if forgiven else slot
        started, actions = _start(replace(ended, pid=0))
        return started, (line, *actions)
    before = 0 if forgiven else slot.crashes
    # A start that has hung has waited long enough. The short pause lets Nimbus see that the slot has no worker.
    wait = _backoff(1 if lived >= limits.healthy_s else before, limits) if before else 0.0
    notices = () if event.never_ran else (AnnounceDeath(slot.topology),)
    when = f"in {wait:g} s" if wait else "now"
    line = LogLine(f"worker {slot.pid} of {slot.topology} died after {lived:.1f} s: {cause}; restarting {when}")
    slot = replace(slot, row_crashes=(0 if forgiven else slot.row_crashes) + event.in_row)
    fruitless = 0 if event.has_completed_rows else (0 if forgiven else slot.fruitless_crashes) + 1
    slot = replace(slot, fruitless_crashes=fruitless, hung_in=slot.hung_in if slot.killed else "")
    slot = replace(slot, pid=0, crashes=before + 1, restarts=slot.restarts + 1, killed=False, cause=cause)
    if wait > 0:
        slot = replace(slot, state=SlotPhase.BACKING_OFF, due=now + wait)
        return slot, (*notices, line)
    slot, actions = _start(slot)
    # Notify the peers before the restart, because tuples for the dead worker must not go to its successor.
    return slot, (*notices, line, *actions)


def _stopped(slot: SlotState, event: WorkerExited, now: float, limits: SlotTimeouts) -> SlotStep:
    text = f"worker {slot.pid} of {slot.topology} stopped: {event.cause}"
    slot, actions = _start_over(slot)
    return slot, (LogLine(text), *actions)


def _press(slot: SlotState, event: Tick, now: float, limits: SlotTimeouts) -> SlotStep:
    """End a worker that was asked to stop and is still running: first with SIGTERM, then with SIGKILL until it is gone.
    """
    if now < slot.due:
        return slot, ()
    if slot.terminated:
        return replace(slot, due=now + 1.0, killed=True), (KillWorker(slot.pid),)
    slot = replace(slot, due=now + limits.shutdown_s / 2, terminated=True)
    return slot, (TerminateWorker(slot.pid),)


def _backoff(crashes: int, limits: SlotTimeouts) -> float:
    """1, 2, 4 … seconds for the first, second, third … crash in a row."""
    return double_delay(1.0, limits.backoff_max_s, times=crashes - 1)


Transition = Callable[[SlotState, Any, float, SlotTimeouts], SlotStep]

TABLE: dict[tuple[SlotPhase, type], Transition] = {
    (SlotPhase.EMPTY, TopologyWanted): _want,
    (SlotPhase.EMPTY, WorkerAdopted): _adopt,
    (SlotPhase.EMPTY, PortTaken): _blocked,
    (SlotPhase.EMPTY, Tick): _nothing,
    (SlotPhase.LOCALIZING, TopologyWanted): _want,
    (SlotPhase.LOCALIZING, Localized): _localized,
    (SlotPhase.LOCALIZING, LocalizeFailed): _localize_failed,
    (SlotPhase.LOCALIZING, Tick): _localize_again,
    (SlotPhase.STARTING, TopologyWanted): _want_other,
    (SlotPhase.STARTING, WorkerStarted): _started,
    (SlotPhase.STARTING, WorkerStartFailed): _start_failed,
    (SlotPhase.STARTING, PortTaken): _blocked,
    (SlotPhase.STARTING, WorkerReady): _ready,
    (SlotPhase.STARTING, WorkerExited): _died,
    (SlotPhase.STARTING, WorkerStalled): _stalled,
    (SlotPhase.STARTING, Tick): _start_timeout,
    (SlotPhase.RUNNING, TopologyWanted): _want_other,
    (SlotPhase.RUNNING, WorkerReady): _nothing,
    (SlotPhase.RUNNING, WorkerExited): _died,
    (SlotPhase.RUNNING, WorkerStalled): _stalled,
    (SlotPhase.RUNNING, Tick): _nothing,
    (SlotPhase.BACKING_OFF, TopologyWanted): _want,
    (SlotPhase.BACKING_OFF, Tick): _localize_again,
    (SlotPhase.STOPPING, TopologyWanted): _want_later,
    (SlotPhase.STOPPING, WorkerReady): _nothing,
    (SlotPhase.STOPPING, WorkerExited): _stopped,
    (SlotPhase.STOPPING, WorkerStalled): _nothing,
    (SlotPhase.STOPPING, Tick): _press,
    (SlotPhase.BLOCKED, TopologyWanted): _want_later,
    (SlotPhase.BLOCKED, PortTaken): _blocked,
    (SlotPhase.BLOCKED, PortFree): _unblocked,
    (SlotPhase.BLOCKED, Tick): _look_again,
}
