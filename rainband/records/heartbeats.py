"""The reports of workers and supervisors about themselves, and the answers of Nimbus."""

from __future__ import annotations

from enum import StrEnum

from rainband.records.checkpoints import CheckpointPart, PacedCheckpoint
from rainband.records.deploys import CheckLoad, LoadResult
from rainband.records.logs import LogQuery
from rainband.records.placement import Assignment
from rainband.records.questions import Question, WorkerAnswer
from rainband.records.record import Record


class ErrorRecord(Record, frozen=True):
    """An error of user code, or of a tuple in transit, as shown by `rainband errors`.

    It stands for `count` errors with the same `cause` (such as "ValueError in parse.py:33"). The first came at
    `first_at` (0: at `at`); all other fields describe the newest. `count` is 0 for a record that explains many errors
    without being one itself, for example that a bolt fails every row.
    """

    component: str
    task: int
    host: str
    port: int
    at: float
    error: str
    traceback: str = ""
    tuple: str = ""
    count: int = 1
    cause: str = ""
    first_at: float = 0.0
    code: str = ""  # for programs: "service" or "bug" for an exception, or the name of a notice


class HeldErrors(Record, frozen=True):
    """`count` errors of one cause that have no ErrorRecord yet, because records are throttled. The newest came `at`."""

    component: str
    cause: str
    count: int
    at: float


class StreamCount(Record, frozen=True):
    """How many tuples one component sent on one stream."""

    component: str
    stream: str
    emitted: int = 0
    transferred: int = 0


class EdgeCount(Record, frozen=True):
    """One subscription: the tuples sent, and how many seconds its sources waited because the target had no room.

    `queued` is a histogram of the time that the first tuple of each batch waited in the target's queue.
    """

    source: str
    stream: str
    target: str
    blocked_s: float = 0.0
    tuples: int = 0
    queued: dict[int, int] = {}


class EventClock(Record, frozen=True):
    """The event time of a task, in seconds since 1970, or None before the first row that has a time.

    `held_by` is what it waits for: a component upstream or, at a spout, a partition or a row in flight. It has stood
    still for `still_s` seconds. `due` is the event time of a bolt's next window end, timer or ordered tuple.
    """

    clock: float | None = None
    held_by: str = ""
    still_s: float = 0.0
    due: float | None = None
    held_by_partition: bool | None = None  # None from workers before 0.6.0


class StateSize(Record, frozen=True):
    """The size of a StatefulBolt's state: keys, windows, timers, and `tuples` that wait for their time (`in_order`).

    `bytes` is an estimate of the size of all rows in a checkpoint, based on recently written rows.
    """

    keys: int = 0
    bytes: int = 0
    windows: int = 0
    timers: int = 0
    tuples: int = 0


class TaskCount(Record, frozen=True):
    """Exact counters of one task since its worker started. Durations are sums of seconds.

    `execute_s` is the time in calls of user code. Async calls overlap: up to `concurrency` of them run at once (0: the
    task runs on the worker's own loop). `blocked_s` is the time in which the task had work but was held back, by
    targets without room or, for a spout, by the limit of pending trees. `queued` counts tuples that were not given to a
    call yet, `retrying` those that failed and wait for their next try. `latency` is a histogram
    (rainband/metrics/histogram.py): from emit to ack for a spout, of its calls for a bolt. `hot_keys` are the most
    frequent keys of a fields grouping, each with its share of the latest tuples. `counters`, `gauges` and `histograms`
    are the user's. `awaits_end`: the `on_end` of this bolt has not been called yet. `raising`: the last
    `next_tuple` of this spout raised, so it pauses. `event_clock` and `state` are None for tasks that have none.

    The latest of the `late` rows was `late_by_s` behind the task's clock. `outage` says why the task cannot work at
    the moment. `call_s` is the age of a sink's `write` that has not returned yet.

    `row_age_s` is for how long its oldest row has been under way: since a spout has emitted it, or since it is in a
    batch of a sink. `call_age_s` is the age of its oldest call outside the loop, and `longest_call_s` the longest time
    that such a call has needed to return. `letters_replayed` counts its stored dead letters that were replayed.
    """

    task: int
    component: str
    emitted: int = 0
    transferred: int = 0
    executed: int = 0
    acked: int = 0
    failed: int = 0
    timed_out: int = 0
    replayed: int = 0
    dead_letters: int = 0
    errors: int = 0
    pending: int = 0
    queued: int = 0
    second_acks: int = 0
    execute_s: float = 0.0
    complete_s: float = 0.0
    finished: bool = False
    tracked: int = 0
    retrying: int = 0
    latency: dict[int, int] = {}
    blocked_s: float = 0.0
    concurrency: int = 0
    hot_keys: dict[str, float] = {}
    counters: dict[str, int | float] = {}
    gauges: dict[str, float] = {}
    histograms: dict[str, dict[int, int]] = {}
    awaits_end: bool = False
    event_clock: EventClock | None = None
    state: StateSize | None = None
    raising: bool = False
    late: int = 0
    late_by_s: float = 0.0
    outage: str = ""
    call_s: float = 0.0
    evicted: int = 0
    row_age_s: float = 0.0
    call_age_s: float = 0.0
    longest_call_s: float | None = None
    letters_replayed: int = 0
    degraded: str = ""  # what it has passed to `report_degraded`
    throttled: bool = False  # its input waits for a rate limit
    refused: str = ""  # the latest error with which a service has asked it to wait
    delay: dict[int, int] = {}  # of a sink: a histogram of the times from reading a row to writing its result
    staged: str = ""  # of a sink that is ending or failing: the place for which it has staged rows, and why
    held_up: str = ""  # why results or input are waiting for a few rows
    advice: str = ""  # the options that would end its waiting
    outage_kind: str = ""  # "service" if waiting may end the `outage`, or "bug"
    held_results: int = 0  # tuples whose calls have succeeded, but whose results wait for an earlier tuple
    dead_letter_errors: tuple[str, ...] = ()  # the exception classes that rows have used up their retries on
    slow_state: str = ""  # which State takes most of a busy task's time to copy, and what to use instead


class LinkCount(Record, frozen=True):
    """Frames sent and received on the link to the process `peer` (0: not known yet) at `address`."""

    address: str
    peer: int
    sent: int
    received: int


class WorkerState(StrEnum):
    """STARTING until every open and prepare has returned. DRAINING after it was told to stop."""

    STARTING = "STARTING"
    RUNNING = "RUNNING"
    DRAINING = "DRAINING"
    CRASHED = "CRASHED"


class WorkerHeartbeat(Record, frozen=True):
    """The report of one worker, sent every second and whenever its state changes.

    `in_flight`: tuples that are queued here or in a call. `idle`: there are none, and nothing is left to send.
    `drained`: also, its spouts have finished and its peers have confirmed everything. `exhausted`: its spouts have
    finished and no row waits for a replay, but bolts may hold tuples.

    (`epoch`, `version`) identify the assignment that it follows. `cpu_s` is the processor time of the process, and
    `starved_s` the time in which its loop had work but no processor.

    `part` is the last part of a checkpoint that it has written. `ended_generation`: another process on this slot has
    died in this generation, so all workers must begin a new one. They must as well if the checkpoint of the generation
    `is_damaged`.
    """

    topology_id: str
    port: int
    pid: int
    incarnation: int
    version: int
    state: WorkerState
    uptime_s: float = 0.0
    pending: int = 0
    in_flight: int = 0
    idle: bool = False
    drained: bool = False
    paused: bool = False
    tasks: tuple[TaskCount, ...] = ()
    streams: tuple[StreamCount, ...] = ()
    edges: tuple[EdgeCount, ...] = ()
    links: tuple[LinkCount, ...] = ()
    errors: tuple[ErrorRecord, ...] = ()
    counters: dict[str, int] = {}
    rss_bytes: int = 0
    compiled: bool = False
    restarts: int = 0
    note: str = ""
    positions: dict[int, bytes] = {}
    epoch: int = 0
    part: CheckpointPart | None = None
    ended_generation: int = -1
    is_damaged: bool = False
    host: str = ""
    cpu_s: float = 0.0
    starved_s: float = 0.0
    exhausted: bool = False
    generation: int = 0
    memory_left_bytes: int | None = None  # on its host, as its supervisor has found
    state_progress: int = 0  # grows while it copies all its state on disk, which may take minutes
    write_error: str = ""  # why it keeps failing to write its state
    blocked_by: int = 0  # the task whose call blocks its loop, as its supervisor has found
    held_errors: tuple[HeldErrors, ...] = ()
    failure: str = ""  # why it has halted: one line, and the traceback if there is one
    over_memory: str = ""  # why its supervisor has lately restarted a worker here for its memory
    failures: int = 0  # how often in a row a worker here has crashed or could not be started
    unreached: tuple[str, ...] = ()  # the addresses of the peers that have long confirmed none of its messages
    loading: str = ""  # the component that it is importing, opening or preparing, once that takes a while
    row_crashes: int = 0  # how many of the `failures` happened while a recorded row was being executed
    disk_full: bool | None = None  # whether that is the cause of its `write_error`


class DiskSpace(Record, frozen=True):
    """The file system of a daemon's state directory."""

    free_bytes: int
    total_bytes: int


CLEANUP_CUT_OFF = "cleanup_cut_off"  # the code of a `SlotProcess.cut_off`


class SlotProcess(Record, frozen=True):
    """A worker process that exists, or one that was recently killed during its shutdown, as `cut_off` describes."""

    topology_id: str
    port: int
    cut_off: ErrorRecord | None = None


class SupervisorHeartbeat(Record, frozen=True, tag="heartbeat"):
    """A supervisor and its workers. `known` maps topology ids to the (epoch, version) of the assignment applied.

    `answers` has what its workers answer to questions of clients, by topology id. `cluster_id` is the
    cluster it works for, '' while it has no work. `leader` is the cluster whose leaders it knows, and their highest
    epoch. `load_results` answers `load_checks`, by token. It is None if this supervisor cannot make such checks.
    """

    supervisor: str
    host: str
    incarnation: int
    ports: tuple[int, ...]
    workers: tuple[WorkerHeartbeat, ...] = ()
    known: dict[str, tuple[int, int]] = {}
    python: str = ""
    packages: dict[str, str] = {}
    public_key: str = ""
    stopping: bool = False
    answers: dict[str, tuple[WorkerAnswer, ...]] = {}
    cluster_id: str = ""
    leader: tuple[str, int] = ("", 0)
    load_results: dict[str, LoadResult] | None = None
    resources: dict[str, float] | None = {}  # None: whatever is asked for, in a cluster for tests
    disk: DiskSpace | None = None
    worker_env: tuple[str, ...] = ()
    is_cold_start: bool | None = None  # it adopted no workers, and every reply since has said `is_restarting`
    processes: tuple[SlotProcess, ...] = ()


class HeartbeatReply(Record, frozen=True, tag="heartbeat_reply"):
    """New assignments for this supervisor, and the ids of all topologies that it should run.

    `checkpoints` has the newest complete checkpoint of each topology with state. `lacking` are digests of blobs that
    this Nimbus has lost and the supervisor may have. `state_wanted` are state files on this supervisor's host, by
    topology id, that belong to a savepoint. `ended` are the ids that the supervisor knows, but that no longer exist.
    `copying` are the ids of all topologies whose state is being copied ahead of a pause. `damaged` are files of the
    newest checkpoint that workers must write again, by topology id. `restoring` are the names of topologies that start
    from files of this host and have completed no checkpoint yet, so all their homes must stay. `paces` has the
    shortest time between two checkpoints, for the topologies that may take them faster than their interval. `unknown`
    are ids that the supervisor knows, but that this Nimbus never issued, because its store is an outdated copy.
    """

    assignments: tuple[Assignment, ...] = ()
    wanted: tuple[str, ...] = ()
    epoch: int = 0
    cluster_id: str = ""
    lacking: tuple[str, ...] = ()
    checkpoints: dict[str, int] = {}
    state_wanted: dict[str, tuple[str, ...]] = {}
    load_checks: tuple[CheckLoad, ...] = ()
    ended: tuple[str, ...] = ()
    copying: tuple[str, ...] = ()
    damaged: dict[str, tuple[str, ...]] = {}
    restoring: tuple[str, ...] = ()
    paces: dict[str, float] = {}
    unknown: tuple[str, ...] = ()
    is_restarting: bool = False  # some hosts have not been heard since this supervisor's cold start
    short_messages: tuple[str, ...] = ()  # the topologies whose parts may be sent as `PassPart`, at any pace
    loading: tuple[str, ...] = ()  # the topologies of which a worker is loading a component


class HeartbeatWanted(Record, frozen=True, tag="progress"):
    """Pushed by Nimbus to a supervisor: send a heartbeat now.

    With a `question` or a `checkpoint`, pass it on to the topology's workers instead. With `logs`, search the workers'
    logs instead, and send FoundLogs.
    """

    topology_id: str = ""
    question: Question | None = None
    logs: LogQuery | None = None
    checkpoint: PacedCheckpoint | None = None
