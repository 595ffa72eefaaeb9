"""The timeline of a topology name: what was done to it, and what went wrong."""

from __future__ import annotations

from enum import StrEnum

from rainband.records.heartbeats import ErrorRecord
from rainband.records.record import Record


class EventKind(StrEnum):
    """The kinds of `Event`. Later releases may add more.

    - submitted: the topology was submitted, and replaced no running version.
    - deployed: a new version replaced the running one.
    - rolled_back: the code of an earlier version replaced the running one.
    - rescaled: its number of workers, executors or tasks changed.
    - moved: tasks moved to other slots.
    - paused: it was deactivated.
    - resumed: it was activated.
    - failed: it halted because of an error.
    - killed: it was removed.
    - worker_died: a worker ended unexpectedly.
    - host_lost: a supervisor that runs some of its workers stopped reporting.
    - host_restarted: such a supervisor started again, and found its workers gone.
    - error: an error occurred for the first time in this version.
    - outage_began, outage_ended: a component began to fail every row or to report an outage, or recovered.
    - replayed, discarded: dead letters were replayed or discarded.
    - nimbus_started: Nimbus restarted, or a standby took over.
    """

    SUBMITTED = "submitted"
    DEPLOYED = "deployed"
    ROLLED_BACK = "rolled_back"
    RESCALED = "rescaled"
    MOVED = "moved"
    PAUSED = "paused"
    RESUMED = "resumed"
    FAILED = "failed"
    KILLED = "killed"
    WORKER_DIED = "worker_died"
    HOST_LOST = "host_lost"
    HOST_RESTARTED = "host_restarted"
    ERROR = "error"
    OUTAGE_BEGAN = "outage_began"
    OUTAGE_ENDED = "outage_ended"
    REPLAYED = "replayed"
    DISCARDED = "discarded"
    NIMBUS_STARTED = "nimbus_started"


class Event(Record, frozen=True):
    """One entry in the timeline of a topology name, as `rainband events` shows it."""

    name: str
    """The name of the topology."""
    at: float
    """When it happened, in seconds since 1970."""
    kind: str  # not the enum, so that a client can read the kinds of a later Nimbus
    """An `EventKind`."""
    text: str
    """What happened, in one line for people."""
    version: int
    """The version of the topology. Versions start from 1 again once a killed topology has been deleted."""
    topology_id: str
    """The id of the run. Pass it to `rainband logs` to read the logs of that run."""
    submitted_at: float
    """When that version was submitted, in seconds since 1970."""
    count: int = 1
    """How many deaths a crash loop has had so far. It is 1 for all other events."""
    last_at: float = 0.0
    """When the last of those deaths happened. For all other events, it equals `at`."""
    workers: tuple[str, ...] = ()
    """The workers that died, were lost or raised the error, each as "host:port"."""
    error: ErrorRecord | None = None
    """The first such error, or the cause of a death. Its own `count` is complete once the version has ended."""
    is_old_error: bool = False
    """Whether it is an "error" that an earlier version had too."""


class GetEvents(Record, frozen=True, tag="get_events"):
    """Ask for the newest `limit` events of the last `seconds`. None means all that are kept."""

    name: str
    seconds: float | None = None
    limit: int | None = None


class Events(Record, frozen=True, tag="events"):
    """Events in order of time."""

    events: tuple[Event, ...] = ()
