"""The table of settings, with name, type, default, meaning, unit, limits and scope of each."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any

APP = "app"
TOPOLOGY = "topology"
COMPONENT = "component"
DAEMON = "daemon"
KIND_WORDS = {
    "int": "a whole number",
    "float": "a number",
    "bool": "true or false",
    "str": "a string",
    "ints": "a list of whole numbers",
    "strs": "a list of strings",
    "dict": "a mapping",
    "amounts": 'a mapping of names to numbers of at least 0, such as {"cpu": 0.5, "gpu": 1}',
}


@dataclass(frozen=True)
class Option:
    """One setting. `kind` is a key of KIND_WORDS. `low` and `high` are inclusive.

    None is allowed if it is the default, or with `is_optional`.

    `scope` says what can have it: "topology", "component" (a topology or one of its components) or "daemon".
    """

    name: str
    kind: str
    default: Any
    doc: str
    scope: str = TOPOLOGY
    unit: str = ""
    low: float | None = None
    high: float | None = None
    choices: tuple[str, ...] = ()
    is_optional: bool = False

    @property
    def allows_none(self) -> bool:
        return self.default is None or self.is_optional

    @property
    def env(self) -> str:
        """The environment variable for this setting."""
        return "RAINBAND_" + self.name.upper().replace(".", "_")

    def allowed(self) -> str:
        """Describe the allowed values for people."""
        words = KIND_WORDS[self.kind]
        if self.choices:
            words = "one of " + ", ".join(self.choices)
        if self.low is not None and self.high is not None:
            words += f" from {self.low:,.15g} to {self.high:,.15g}"
        elif self.low is not None:
            words += f" of at least {self.low:,.15g}"
        if self.unit:
            words += f", in {self.unit}"
        return words + (", or none" if self.allows_none else "")


KEEP_OPEN = "topology.event.keep.open"
FIXED_SIZE = {"topology.autoscale.workers.max": None}  # for runs in one process, where more workers would not help
LOCAL_DRPC = ("127.0.0.1:3774",)
DRPC_SERVERS_VARIABLE = "RAINBAND_SUPERVISOR_DRPC_SERVERS"
LONGEST_S = 10 * 365 * 86400.0


def _options() -> Iterator[Option]:
    yield Option("topology.name", "str", None, "overrides the topology name set in the builder")
    yield _whole("topology.workers", 1, 1, 10_000, "number of worker processes")
    divided = "tasks for each component that has no parallelism and can be divided; also the default number of workers"
    yield _whole("topology.parallelism", None, 1, 10_000, divided)
    yield _whole("topology.autoscale.workers.max", None, 1, 10_000, "enables autoscaling, up to this many workers")
    yield _whole("topology.autoscale.workers.min", 1, 1, 10_000, "autoscaling never scales down below this")
    window = "how long a load must last before autoscaling scales up; scaling down waits three times as long"
    yield Option("topology.autoscale.window.secs", "float", 20.0, window, TOPOLOGY, "seconds", 4, 86400)
    yield _seconds("topology.probe.interval.secs", None, "how often Nimbus probes the topology for its metrics")
    yield _seconds("topology.probe.timeout.secs", 15.0, "a probe marker counts as stuck after this time")
    ackers = "number of ackers; none: one per worker that has a spout; 0: tuples count as acked when emitted"
    yield _whole("topology.acker.executors", None, 0, 4095, ackers)
    yield _seconds("topology.message.timeout.secs", 30.0, "a tuple tree fails if it is not complete within this time")
    yield Option("topology.enable.message.timeouts", "bool", True, "whether tuple trees time out")
    yield _whole(
        "topology.max.spout.pending", 65536, 1, 2**31, "maximum pending tuple trees per spout task", "trees", COMPONENT
    )
    yield _seconds("topology.tick.tuple.freq.secs", None, "how often a bolt's tick() is called", COMPONENT)
    buffer = "how many tuples a worker may send to a task before the task has executed some of them"
    yield _whole("topology.executor.receive.buffer.size", 4096, 1, 2**31, buffer, "tuples")
    large = "queue size limit for large tuples, per task and worker; with a batch timeout, at least a batch"
    yield _whole("topology.executor.receive.buffer.bytes", 4 << 20, 1024, 2**40, large, "bytes")
    held = "with state or a sink, a ManualBolt's task takes no input while its unacked tuples have this size"
    yield _whole("topology.executor.held.bytes", 256 << 20, 1024, 2**40, held, "bytes", COMPONENT)
    yield _whole(
        "topology.max.task.parallelism", None, 1, 10_000, "maximum executors per component", scope=COMPONENT
    )
    yield _whole("topology.tasks", None, 1, 10_000, "default number of tasks per component", scope=COMPONENT)
    unresponsive = "an unresponsive shell component is restarted after this time"
    yield _seconds("topology.subprocess.timeout.secs", 30.0, unresponsive, COMPONENT)
    asked = "what each executor reserves on its host: cpu in cores, memory_mb, and named resources"
    yield Option("topology.component.resources", "amounts", None, asked, COMPONENT)
    yield Option("topology.resources.required", "bool", True, "false: run even if the resources are unavailable")
    yield Option("topology.debug", "bool", False, "log every tuple that is emitted or executed", COMPONENT)
    shared = "false: pass lists, dicts, sets and models without a copy, to code that never modifies them"
    yield Option("topology.copy.inputs", "bool", True, shared, COMPONENT)
    yield Option("topology.tap.mask", "strs", (), "fields that are hidden in taps, dead letters, errors and statistics")
    idle = "delay before polling an idle spout again; also the minimum batching time for a source that wakes its spout"
    yield _milliseconds("topology.spout.wait.ms", 1.0, idle)
    throttle = "the interval for topology.max.error.report.per.interval"
    yield _seconds("topology.error.throttle.interval.secs", 10.0, throttle)
    yield _whole("topology.max.error.report.per.interval", 5, 1, 10_000, "error limit per interval and component")
    interval = "time between checkpoints; if unset, results for sinks with cheap commits are checkpointed after 0.1 s"
    yield _seconds("topology.checkpoint.interval.secs", 1.0, interval)
    delivery = "exactly-once: sinks write when a checkpoint is complete; at-least-once: as rows arrive"
    deliveries = ("exactly-once", "at-least-once")
    yield Option("topology.sink.delivery", "str", "exactly-once", delivery, COMPONENT, choices=deliveries)
    acks = "with state or a sink, when a spout gets ack(); saved: a checkpoint has the row; processed: bolts are done"
    yield Option("topology.spout.ack", "str", "saved", acks, COMPONENT, choices=("saved", "processed"))
    yield _seconds("topology.event.hold.secs", None, "how long one tuple may hold back the watermark")
    strict = "true: topology.event.hold.secs also applies while rows wait behind that tuple, which may then be late"
    yield Option("topology.event.hold.strict", "bool", False, strict)
    keep = "true: windows and timers stay open for the next run when spouts finish. Unset: true in scheduled runs"
    yield Option(KEEP_OPEN, "bool", None, keep)
    yield Option("topology.state.url", "str", None, "where all hosts store state, e.g. s3://BUCKET/PATH")
    yield Option("topology.savepoint.url", "str", None, "folder or s3://BUCKET/PATH for scheduled savepoints")
    yield _seconds("topology.savepoint.interval.secs", 3600.0, "time between scheduled savepoints")
    yield _whole("topology.savepoint.kept", 24, 1, 100_000, "how many scheduled savepoints are kept")
    yield Option("topology.requirements", "strs", (), "pip requirements that supervisors install for the topology")
    yield Option("topology.packages", "strs", (), "import names of packages to upload besides the job's directory")
    yield Option("topology.worker.imports", "strs", (), "modules that each worker imports before it loads components")
    spares = "planned: new workers import their code before the old ones stop; always: also keep spares for crashes"
    yield Option("topology.spare.workers", "str", "never", spares, choices=("never", "planned", "always"))
    drpc = "the DRPC servers whose requests the topology serves"
    yield Option("topology.drpc.servers", "strs", LOCAL_DRPC, drpc)
    budget = "memory for state per worker; the rest spills to disk; none: keep all state in memory"
    yield _whole("topology.state.memory.mb", None, 1, 1 << 24, budget, "MB")
    pickled = "types, as module:Class, whose values may be sent as pickles"
    yield Option("topology.pickle.types", "strs", (), pickled)
    yield _whole("topology.max.value.bytes", 64 << 20, 1024, 1023 << 20, "size limit for a serialized value", "bytes")
    letters = (
        "storage limit per task for dead letters, and separately for late rows, beyond which they move to files; "
        "0 keeps none"
    )
    yield _whole("topology.dead.letters.max.bytes", 32 << 20, 0, 1 << 30, letters, "bytes", COMPONENT)
    tolerance = "a component's dead letters and late rows leave the verdict alone while they are under this share"
    yield Option("topology.health.tolerance.percent", "float", 0.0, tolerance, COMPONENT, "percent", 0, 100)
    bad = "a source holds its position after this many bad records in a row; none: dead-letter them all"
    yield Option("topology.source.bad.records.max", "int", 100, bad, COMPONENT, "", 1, 10**9, is_optional=True)
    fails = "in a stateful topology, fail the topology instead of dead-lettering a row"
    yield Option("topology.fail.on.dead.letter", "bool", False, fails, COMPONENT)
    refused = "how long rows wait for a service that rejects every call (429, 503); none: no limit"
    yield _seconds("topology.service.wait.max.secs", None, refused, COMPONENT)
    unconfirmed = "how much data may be in flight to a worker before it confirms receipt"
    yield _whole("topology.transfer.buffer.bytes", 16 << 20, 65536, 2**40, unconfirmed, "bytes")
    yield _whole("topology.batch.size", 1024, 1, 1_000_000, "maximum tuples per execute_batch", "tuples", COMPONENT)
    batch_wait = "how long execute_batch waits for a full batch; 0: only while tuples keep arriving"
    yield _milliseconds("topology.batch.timeout.ms", 0.0, batch_wait)
    yield Option(APP, "dict", {}, "your own settings: strings, numbers, lists and mappings", COMPONENT)
    yield from _daemon_options()


def _daemon_options() -> Iterator[Option]:
    yield Option("state.dir", "str", "~/.rainband", "directory for the data that daemons keep across restarts", DAEMON)
    yield Option("keys.dir", "str", None, "directory with the key; none: ~/.rainband/keys, for loopback only", DAEMON)
    yield Option("nimbus.seeds", "strs", ("127.0.0.1:6627",), "addresses of all Nimbus instances", DAEMON)
    yield Option("nimbus.host", "str", "127.0.0.1", "address that Nimbus listens on", DAEMON)
    yield _whole("nimbus.port", 6627, 0, 65535, "port that Nimbus listens on; 0: any free port", scope=DAEMON)
    states = ("sqlite", "memory", "zookeeper://HOST:PORT[,HOST:PORT]/PATH")
    yield Option("nimbus.state", "str", "sqlite", "where Nimbus stores the cluster's state", DAEMON, choices=states)
    yield Option("nimbus.bundles.url", "str", None, "shared code storage for Nimbus, e.g. s3://BUCKET/PATH", DAEMON)
    yield Option("nimbus.zookeeper.auth.file", "str", None, "file (mode 0600) that contains user:password", DAEMON)
    yield Option("nimbus.zookeeper.ca.file", "str", None, "certificates to trust; enables TLS for ZooKeeper", DAEMON)
    yield Option("nimbus.zookeeper.cert.file", "str", None, "client certificate, if ZooKeeper requires one", DAEMON)
    yield Option("nimbus.zookeeper.key.file", "str", None, "private key for the client certificate (mode 0600)", DAEMON)
    session = "a leader that is unresponsive for this long is replaced, up to one ZooKeeper tick (2 s) later"
    yield Option("nimbus.zookeeper.session.secs", "float", 9.0, session, DAEMON, "seconds", 2, 60)
    yield _seconds("nimbus.monitor.freq.secs", 1.0, "how often Nimbus checks which supervisors are alive", DAEMON)
    yield _seconds("nimbus.supervisor.timeout.secs", 30.0, "a supervisor is lost if unresponsive for this long", DAEMON)
    avoid = "how long a topology gets no new workers on a host where one kept failing"
    yield _seconds("nimbus.supervisor.avoid.secs", 600.0, avoid, DAEMON)
    launch = "a worker that has not reported within this time is started on another slot"
    yield _seconds("nimbus.task.launch.secs", 120.0, launch, DAEMON)
    yield _seconds("nimbus.client.timeout.secs", 4.0, "how long a client keeps trying the seeds", DAEMON)
    yield _seconds("nimbus.upload.expiry.secs", 600.0, "an incomplete upload is deleted after this time", DAEMON)
    rate = "cluster-wide limit on checkpoints per second that are taken ahead of their interval"
    yield _whole("nimbus.checkpoints.per.sec", 100, 1, 100_000, rate, scope=DAEMON)
    yield _whole("nimbus.versions.kept", 5, 1, 50, "earlier versions kept per topology, for rollbacks", scope=DAEMON)
    yield Option("supervisor.id", "str", None, "supervisor name; none: use the name in its state directory", DAEMON)
    text = "address that workers listen on; if unset with a key, the one from which Nimbus is reached"
    yield Option("supervisor.host", "str", "127.0.0.1", text, DAEMON)
    ports = (6700, 6701, 6702, 6703)
    yield Option("supervisor.slots.ports", "ints", ports, "one port for each slot", DAEMON, "", 1, 65535)
    offered = "resources that the host offers to executors; cpu and memory_mb are detected unless you set them"
    yield Option("supervisor.resources", "amounts", None, offered, DAEMON)
    yield _whole("supervisor.health.port", None, 1, 65535, "port for HTTP probes of /live and /ready", scope=DAEMON)
    copies = "port on which other hosts store copies of their state; any free port if it is 0 or in use"
    yield _whole("supervisor.copy.port", 6698, 0, 65535, copies, scope=DAEMON)
    secrets = "directory with one file (mode 0600) for each secret that workers may read"
    yield Option("supervisor.secrets.dir", "str", None, secrets, DAEMON)
    passed = "environment variables that workers get from their supervisor, as names or patterns such as AWS_*"
    yield Option("supervisor.worker.env", "strs", (), passed, DAEMON)
    drpc = "the DRPC servers for served functions, unless their topology sets topology.drpc.servers"
    yield Option("supervisor.drpc.servers", "strs", LOCAL_DRPC, drpc, DAEMON)
    yield _seconds("supervisor.heartbeat.frequency.secs", 1.0, "time between heartbeats to Nimbus", DAEMON)
    stuck = "after this long without a heartbeat, a stopped worker is restarted and a stuck one is reported"
    yield _seconds("supervisor.worker.timeout.secs", 30.0, stuck, DAEMON)
    start = "how long a worker may take to start, and for each call of open or prepare"
    yield _seconds("supervisor.worker.start.timeout.secs", 120.0, start, DAEMON)
    stop = "how long a worker has to shut down before it is killed"
    yield _seconds("supervisor.worker.shutdown.sleep.secs", 3.0, stop, DAEMON)
    limit = "restart a worker that uses more memory than both this limit and what its executors have reserved"
    yield _whole("supervisor.worker.memory.mb", None, 32, 1 << 24, limit, "MB", DAEMON)
    formats = "log format for daemons and workers; json writes one object per line"
    yield Option("log.format", "str", "text", formats, DAEMON, choices=("text", "json"))
    yield Option("log.to.output", "bool", False, "also write worker logs and audit logs to the daemon's output", DAEMON)
    logs = "a topology's logs are deleted this long after it has left the host"
    yield Option("logviewer.cleanup.age.mins", "float", 10080.0, logs, DAEMON, "minutes", 0, LONGEST_S / 60)
    heartbeats = "time between an idle worker's heartbeats; a busy worker sends five times as many"
    yield _seconds("worker.heartbeat.frequency.secs", 1.0, heartbeats, DAEMON)
    yield Option("ui.host", "str", "127.0.0.1", "address that the web UI listens on", DAEMON)
    yield _whole("ui.port", 6680, 0, 65535, "port of the web UI; 0: any free port", scope=DAEMON)
    tokens = "file with the hashes of web UI tokens"
    yield Option("ui.tokens.file", "str", "~/.rainband/tokens.json", tokens, DAEMON)


def _whole(
    name: str, default: int | None, low: int, high: int, doc: str, unit: str = "", scope: str = TOPOLOGY
) -> Option:
    return Option(name, "int", default, doc, scope, unit, low, high)


def _seconds(name: str, default: float | None, doc: str, scope: str = TOPOLOGY) -> Option:
    return Option(name, "float", default, doc, scope, "seconds", 0.001, LONGEST_S)


def _milliseconds(name: str, default: float, doc: str) -> Option:
    return Option(name, "float", default, doc, COMPONENT, "milliseconds", 0, 60_000)


OPTIONS: Mapping[str, Option] = MappingProxyType({option.name: option for option in _options()})
DEFAULTS: Mapping[str, Any] = MappingProxyType({option.name: option.default for option in OPTIONS.values()})
