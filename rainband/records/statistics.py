"""The answers of Nimbus to questions about topologies and the cluster."""

from __future__ import annotations

from enum import StrEnum
from typing import Any

from rainband.records.checkpoints import CheckpointStatistics
from rainband.records.health import Health, Hint, text_of
from rainband.records.heartbeats import DiskSpace, ErrorRecord, EventClock, StateSize, StreamCount, WorkerHeartbeat
from rainband.records.placement import Assignment, TopologyStatus
from rainband.records.probes import Probe
from rainband.records.record import Record

CUT_SHORT = "the wait ended while tuples were in flight, and those that no spout replays are lost"


class TopologySummary(Record, frozen=True, tag="topology"):
    """One row of `rainband list`. `drained`: its spouts have finished, and everything is processed."""

    name: str
    topology_id: str
    status: TopologyStatus
    workers: int
    executors: int
    tasks: int
    uptime_s: float
    slots_missing: int = 0
    due_s: float | None = None
    workers_running: int = 0
    plan: bytes = b""
    assignment: Assignment | None = None
    drained: bool = False
    resources: dict[str, float] = {}  # what all its executors ask for
    is_copying: bool = False  # a rebalance copies its state, and has not paused its spouts yet


class Topologies(Record, frozen=True, tag="topologies"):
    """`unreadable` has the ids of further topologies, whose stored rows cannot be read."""

    topologies: tuple[TopologySummary, ...] = ()
    unreadable: tuple[str, ...] = ()


class Latency(Record, frozen=True):
    """How long `count` things took, in seconds: half of them at most `p50_s`, 99 % at most `p99_s`. Accurate to 2 %."""

    count: int = 0
    p50_s: float = 0.0
    p99_s: float = 0.0
    p999_s: float = 0.0
    max_s: float = 0.0


class Distribution(Record, frozen=True):
    """What a user's histogram has observed so far. Like Latency, but for any kind of value."""

    count: int = 0
    p50: float = 0.0
    p99: float = 0.0
    p999: float = 0.0
    max: float = 0.0


class TaskStatistics(Record, frozen=True):
    """One task, at `host`:`port` ('' and 0 while it runs nowhere). Statistics explains totals and rates.

    `busy` and `blocked` are shares of the time, from 0 to 1. A task is busy while it runs user code. It is blocked
    while it has work but is held back, by a target without room or, for a spout, by the limit of pending trees.
    `hot_keys` are the most frequent keys of a fields grouping, each with its share of this task's tuples. `concurrency`
    is how many of its calls may run at once outside the worker's loop, or 0 for a task that runs on the loop.
    """

    task: int
    component: str
    host: str = ""
    port: int = 0
    emitted: int = 0
    executed: int = 0
    acked: int = 0
    failed: int = 0
    errors: int = 0
    pending: int = 0
    queued: int = 0
    emitted_per_s: float = 0.0
    executed_per_s: float = 0.0
    failed_per_s: float = 0.0
    busy: float = 0.0
    blocked: float = 0.0
    latency: Latency = Latency()
    hot_keys: dict[str, float] = {}
    concurrency: int = 0
    event_clock: EventClock | None = None
    state: StateSize | None = None


class WorkerLoad(Record, frozen=True):
    """The load of the worker at `host`:`port`, in shares of the time.

    `loop`: its tasks run user code, taking turns on one loop. `cpu`: the processors that it uses, more than 1 with
    threads. `starved`: the loop has work but waits for a processor, because the machine has too few.
    """

    host: str
    port: int
    loop: float = 0.0
    cpu: float = 0.0
    starved: float = 0.0


class EdgeStatistics(Record, frozen=True):
    """One subscription of `target`. `blocked` is the share of time in which `source` waited for it.

    `queued` is how long the first tuple of each batch waited in the queues of `target`.
    """

    source: str
    stream: str
    target: str
    tuples: int = 0
    tuples_per_s: float = 0.0
    blocked: float = 0.0
    queued: Latency = Latency()
    queued_totals: dict[int, int] = {}  # the histogram of all those times since the submit


class ComponentStatistics(Record, frozen=True):
    """Sums over the tasks of one component. Statistics explains totals and rates.

    `emitted` includes untracked tuples. For a spout, `executed` counts the calls of next_tuple. `latency` is that of a
    bolt's calls, or of a spout's trees from emit to ack. `busy` and `blocked` are averages over the tasks. `lag` is
    how many rows wait in the source, if the spout reports it in a gauge of that name. `raising` is how many tasks of a
    spout pause, because their last `next_tuple` raised. `counters`, `gauges` (by task) and `histograms` are the
    component's own. `event_clock` is the clock of the task furthest behind, and `state` the sum over all tasks. Both
    are None if the tasks have none.

    With `lateness_needed_s` as its lateness_s, none of this version's rows would have been `late`, except replayed dead
    letters. It `got_replays` if some may have reached it. `outage` says why one of its tasks cannot work. `call_s` is
    the age of a sink's oldest `write` that has not returned. `row_age_s`, `call_age_s` and `longest_call_s` are the
    highest of its tasks: see TaskCount.
    """

    component: str
    emitted: int = 0
    transferred: int = 0
    executed: int = 0
    acked: int = 0
    failed: int = 0
    errors: int = 0
    execute_s: float = 0.0
    queued: int = 0
    retrying: int = 0
    tasks: int = 0
    kind: str = ""
    emitted_per_s: float = 0.0
    executed_per_s: float = 0.0
    failed_per_s: float = 0.0
    busy: float = 0.0
    blocked: float = 0.0
    latency: Latency = Latency()
    lag: int | None = None
    counters: dict[str, int | float] = {}
    gauges: dict[str, dict[int, float]] = {}
    histograms: dict[str, Distribution] = {}
    event_clock: EventClock | None = None
    state: StateSize | None = None
    raising: int = 0
    dead_letters: int = 0
    late: int = 0
    lateness_needed_s: float | None = None
    outage: str = ""
    call_s: float = 0.0
    row_age_s: float = 0.0
    call_age_s: float = 0.0
    longest_call_s: float | None = None
    got_replays: bool = False
    replays_late_for: tuple[str, ...] = ()  # where its dead letters may be late: bolts that wait for event time
    is_sql: bool = False  # part of a query, whose lateness is the delay of its watermark
    degraded: str = ""  # why one of its tasks works worse than it should
    latency_totals: dict[int, int] = {}  # the histogram of all its latencies since the submit
    histogram_totals: dict[str, dict[int, int]] = {}  # the buckets of `histograms`
    throttled: bool = False  # its input waits for a rate limit
    refused: str = ""  # the latest error with which a service has asked it to wait
    delivery: str = ""  # of a sink: "exactly-once" or "at-least-once"
    delay: Latency = Latency()  # of a sink: from reading a row to writing its result
    delay_totals: dict[int, int] = {}  # the histogram of all its delays since the submit
    held_up: str = ""  # why results or input are waiting for a few rows
    advice: str = ""  # the options that would end its waiting
    outage_kind: str = ""  # "service" if waiting may end the `outage`, or "bug"
    held_results: int = 0  # tuples whose calls have succeeded, but whose results wait for an earlier tuple
    dead_letter_errors: tuple[str, ...] = ()  # the exception classes that rows have used up their retries on
    slow_state: str = ""  # which State takes most of a busy task's time to copy, and what to use instead
    bad_row_errors: tuple[str, ...] = ()  # those of the `dead_letter_errors` that may mean a bad row
    calls_in_flight: int = 0  # async or blocking calls that have not returned yet


class Cause(StrEnum):
    """The kinds of limits that a diagnosis can name."""

    STARTING = "starting"
    MISSING_WORKERS = "missing_workers"
    PAUSED = "paused"
    FINISHED = "finished"
    FAILING = "failing"
    DEGRADED = "degraded"
    SLOW_SOURCE = "slow_source"
    SLOW_BOLT = "slow_bolt"
    SLOW_SINK = "slow_sink"
    HOT_KEY = "hot_key"
    FEW_WORKERS = "few_workers"
    PENDING_LIMIT = "pending_limit"


class Diagnosis(Record, frozen=True):
    """What limits a topology, and the cure, in words. `component`, `task` and `key` name the culprit, if there is one.
    """

    cause: Cause
    text: str
    cure: str = ""
    component: str = ""
    task: int = 0
    key: str = ""
    hint: Hint | None = None

    @classmethod
    def of(cls, cause: Cause, text: str, cure: str | Hint, component: str = "") -> Diagnosis:
        return cls(cause, text, text_of(cure), component, hint=cure if isinstance(cure, Hint) else None)


class RebalanceOutcome(StrEnum):
    """How the last rebalance ended. OK also applies before the first one, and while one is in progress."""

    OK = "ok"
    FAILED = "failed"  # the topology is unchanged, and `Statistics.scaling` says why
    CUT_SHORT = "cut_short"  # the workers restarted while tuples were in flight


class Statistics(Record, frozen=True, tag="statistics"):
    """What a running topology has done so far. emitted = acked + failed + pending + lost: the tracked roots of all
    spouts.

    Untracked tuples of spouts count only in `components` and `transferred`. `executed` counts the tuples of all bolts,
    and `retrying` the rows whose last try failed and that wait for the next one. `lost` are roots whose spout died
    before their verdict and does not return to its old position. (A spout that returns reads them again:
    counters["read_again"].) `silent` names supervisors that do not report, with the seconds since their last
    heartbeat: their workers may be dead. If all report, it names workers that are stuck in a call. `lag` is how many
    rows wait in the sources that report it.

    Here and in components, tasks and edges, counts cover the time since the topology was submitted, including restarts.
    Rates (`..._per_s`), latencies and shares of the time cover the last `window_s` seconds: 5 to 10, less at the start.
    `latency_buckets` is `latency` as a histogram (rainband/metrics/histogram.py). `standstill` says why event time does
    not move, while something waits for it.

    `dead_letters`, `late` and `evicted` (stored ones that made room for newer ones) also continue over deploys.
    `scaling` is the last line about it in the log of Nimbus: why it got another size, or why not.
    """

    name: str
    topology_id: str = ""
    status: TopologyStatus = TopologyStatus.ACTIVE
    emitted: int = 0
    acked: int = 0
    failed: int = 0
    timed_out: int = 0
    replayed: int = 0
    dead_letters: int = 0
    pending: int = 0
    retrying: int = 0
    executed: int = 0
    transferred: int = 0
    errors: int = 0
    lost: int = 0
    drained: bool = False
    complete_s: float = 0.0
    uptime_s: float = 0.0
    workers_wanted: int = 0
    workers_running: int = 0
    slots_missing: int = 0
    restarts: int = 0
    components: dict[str, ComponentStatistics] = {}
    workers: tuple[WorkerHeartbeat, ...] = ()
    counters: dict[str, int] = {}
    window_s: float = 0.0
    silent: dict[str, float] = {}
    emitted_per_s: float = 0.0
    acked_per_s: float = 0.0
    executed_per_s: float = 0.0
    latency: Latency = Latency()
    latency_buckets: dict[int, int] = {}
    lag: int | None = None
    tasks: tuple[TaskStatistics, ...] = ()
    edges: tuple[EdgeStatistics, ...] = ()
    streams: tuple[StreamCount, ...] = ()
    worker_loads: tuple[WorkerLoad, ...] = ()
    diagnosis: Diagnosis = Diagnosis(Cause.STARTING, "")
    standstill: str = ""
    late: int = 0
    evicted: int = 0
    health: Health = Health()
    shortage: str = ""  # the resources for lack of which it cannot be placed
    scaling: str = ""
    probe: Probe | None = None  # the latest, with topology.probe.interval.secs
    partial: bool = False  # Nimbus has just started, and the totals lack the hosts that have not reported yet
    failure: str = ""  # why the topology has failed: one line, and the traceback if there is one
    checkpoints: CheckpointStatistics | None = None  # None without state
    savepoint_age_s: float | None = None  # of the last scheduled savepoint; None without a schedule
    labels: dict[str, str] = {}  # for components of SQL: the user's tables and views that each one runs
    rebalance_outcome: RebalanceOutcome | None = None  # None from a Nimbus before 0.6.0


class AllStatistics(Record, frozen=True, tag="all_statistics"):
    """Sorted by name. `has_more`: the rest did not fit into this message."""

    topologies: tuple[Statistics, ...] = ()
    has_more: bool = False


class Errors(Record, frozen=True, tag="errors"):
    errors: tuple[ErrorRecord, ...] = ()


class Stacks(Record, frozen=True, tag="stacks"):
    """Python stacks as text, by `host:port pid N`."""

    stacks: dict[str, str] = {}


class SupervisorSummary(Record, frozen=True):
    """One machine. `topologies` has, by the port of each slot in `used`, the name of what runs there."""

    supervisor: str
    host: str
    ports: tuple[int, ...]
    used: tuple[int, ...]
    alive: bool
    uptime_s: float = 0.0
    heard_s: float = 0.0
    version: str = ""
    python: str = ""
    topologies: dict[int, str] = {}
    resources: dict[str, float] = {}
    reserved: dict[str, float] = {}
    draining: bool = False  # it gets no new workers, and is drained once no slot is `used`
    disk: DiskSpace | None = None
    worker_env: tuple[str, ...] = ()  # the names of its workers' environment variables, except secrets
    revision: str = ""  # the Helm chart's digest of its pod


class ClusterSummary(Record, frozen=True, tag="cluster"):
    """The Nimbuses (the leader's address first), supervisors and slots of a cluster.

    `settings` are those that were set explicitly at the leader, which has led for `leading_s`.
    """

    leader: str
    nimbuses: tuple[str, ...]
    supervisors: tuple[SupervisorSummary, ...]
    cluster_id: str = ""
    state: str = ""
    version: str = ""
    python: str = ""
    settings: dict[str, Any] = {}
    leading_s: float = 0.0
    disk: DiskSpace | None = None  # of the leader
    revision: str = ""  # the Helm chart's digest of the leader's pod
