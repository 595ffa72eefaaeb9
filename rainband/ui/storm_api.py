"""The answers of Storm's read-only REST routes, with its names and types, for the monitors that were written for it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from rainband.core.config.resources import (
    CPU,
    MEMORY,
    Amounts,
    total,
    without,
)
from rainband.records.heartbeats import ErrorRecord
from rainband.records.history import HistoryPoint
from rainband.records.statistics import (
    ClusterSummary,
    ComponentStatistics,
    Statistics,
    SupervisorSummary,
    TopologySummary,
)
from rainband.topology.plan import Plan
from rainband.ui.cluster_view import ClusterView

Document = dict[str, Any]

STORM_VERSION = "2.8.0"  # monitors choose their routes by it
ALL_TIME = ":all-time"
DAY_S = 86400
WINDOWS = ("600", "10800", "86400", ALL_TIME)
STATUSES = {"WAITING": "INACTIVE", "REPLACING": "REBALANCING", "SAVING": "ACTIVE"}
HAS_RESOURCES = {"schedulerDisplayResource": True}


def cluster_summary(view: ClusterView) -> Document:
    """cluster/summary"""
    alive, topologies = [one for one in view.cluster().supervisors if one.alive], view.summaries()
    slots, used = sum(len(one.ports) for one in alive), sum(len(one.used) for one in alive)
    return {
        "stormVersion": STORM_VERSION,
        "supervisors": len(alive),
        "topologies": len(topologies),
        "slotsTotal": slots,
        "slotsUsed": used,
        "slotsFree": slots - used,
        "executorsTotal": sum(one.executors for one in topologies),
        "tasksTotal": sum(one.tasks for one in topologies),
        **_capacity(alive),
        **HAS_RESOURCES,
    }


def nimbus_summary(cluster: ClusterSummary) -> Document:
    """nimbus/summary. Only the leader answers, so only its time is known."""
    nimbuses = []
    for address in cluster.nimbuses:
        host, _, port = address.rpartition(":")
        leads = address == cluster.leader
        nimbuses.append({
            "host": host,
            "port": int(port) if port.isdigit() else 0,
            "status": "Leader" if leads else "Not a Leader",
            "version": STORM_VERSION,
            "nimbusLogLink": "",
            **_uptime(cluster.leading_s if leads else 0, "nimbusUpTime"),
        })  # fmt: skip
    return {"nimbuses": nimbuses}


def supervisor_summary(cluster: ClusterSummary) -> Document:
    """supervisor/summary"""
    supervisors = [
        {
            "id": one.supervisor,
            "host": one.host,
            "version": STORM_VERSION,
            "slotsTotal": len(one.ports),
            "slotsUsed": len(one.used),
            "slotsFree": len(one.ports) - len(one.used),
            **_uptime(one.uptime_s),
            **_capacity([one]),
        }
        for one in cluster.supervisors
        if one.alive
    ]
    return {"supervisors": supervisors, **HAS_RESOURCES}


def topology_summary(view: ClusterView) -> Document:
    cluster = view.cluster()
    return {"topologies": [_topology(one, cluster) for one in view.summaries()], **HAS_RESOURCES}


def topology_page(view: ClusterView, name: str, window: str) -> Document:
    """topology/ID"""
    summary = view.running(name).summary()
    plan, now = Plan.decode(summary.plan), view.look(summary.name).statistics
    windows = {one: _in_window(view, now, one) for one in {window, *WINDOWS}}
    errors = {error.component: error for error in sorted(view.running(now.name).errors(), key=lambda one: one.at)}
    executors = Counter(executor.component for executor in plan.executors())
    settings = {one.key: one.value for one in view.settings(now.name).settings if one.set_by not in plan.components}
    listed: Document = {"spouts": [], "bolts": []}
    for one in _users(windows[window]):
        last_error = _last_error(errors.get(one.component), view.clock.wall())
        planned = {"executors": executors[one.component], **_loads(plan.resources.get(one.component, {}), summary)}
        listed[f"{one.kind}s"].append({**_component(one), **planned, **last_error})
    return {
        **_topology(summary, view.cluster()),
        "window": window,
        "windowHint": _hint(window),
        "msgTimeout": int(settings["topology.message.timeout.secs"]),
        "debug": settings["topology.debug"],
        "samplingPct": 0.0,
        "topologyStats": [_totals(windows[one], one) for one in WINDOWS],
        "workers": _workers(summary, plan, now),
        "configuration": settings,
        **listed,
        **HAS_RESOURCES,
    }


def topology_metrics(view: ClusterView, name: str, window: str) -> Document:
    """topology/ID/metrics. A component's counts are divided among its streams by their shares of all its tuples."""
    now = view.look(view.running(name).summary().name).statistics
    found: Document = {"window": window, "windowHint": _hint(window), "spouts": [], "bolts": []}
    for one in _users(_in_window(view, now, window)):
        streams = [stream for stream in now.streams if stream.component == one.component]
        outputs = [({"stream_id": stream.stream}, stream.emitted) for stream in streams]
        # Storm counts a row on each stream that carries it, and `emitted` counts it once.
        emitted_in_all = now.components[one.component].emitted
        on_streams = max(emitted_in_all, sum(stream.emitted for stream in streams))
        emitted = on_streams * one.emitted // max(1, emitted_in_all)
        transfers = [({"stream_id": stream.stream}, stream.transferred) for stream in streams]
        edges = [edge for edge in now.edges if edge.target == one.component]
        inputs = [({"component_id": edge.source, "stream_id": edge.stream}, edge.tuples) for edge in edges]
        settled = outputs if one.kind == "spout" else inputs
        latency = [{**names, "value": _ms(one.latency.p50_s)} for names, _ in settled]
        of_bolt = {"executed": _divided(one.executed, inputs), "process_ms_avg": latency, "executed_ms_avg": latency}
        found[f"{one.kind}s"].append({
            "id": one.component,
            "emitted": _divided(emitted, outputs),
            "transferred": _divided(one.transferred, transfers),
            "acked": _divided(one.acked, settled),
            "failed": _divided(one.failed, settled),
            **({"complete_ms_avg": latency} if one.kind == "spout" else of_bolt),
        })  # fmt: skip
    return found


def counted_in(now: Statistics, points: Sequence[HistoryPoint]) -> Statistics:
    """`now` with the counts of these points. They lack a component's transfers and acks, which are estimated."""
    acked, components = sum(point.acked for point in points), {}
    for name, one in now.components.items():
        own = [point.components[name] for point in points if name in point.components]
        emitted, executed = sum(point.emitted for point in own), sum(point.executed for point in own)
        share = acked / max(1, now.acked) if one.kind == "spout" else executed / max(1, one.executed)
        components[name] = replace(
            one, emitted=emitted, executed=executed, failed=sum(point.failed for point in own),
            acked=round(one.acked * share), transferred=round(one.transferred * emitted / max(1, one.emitted)),
        )  # fmt: skip
    return replace(now, acked=acked, failed=sum(point.failed for point in points), components=components)


def _in_window(view: ClusterView, now: Statistics, window: str) -> Statistics:
    seconds = _seconds(window)
    if not 0 < seconds <= min(now.uptime_s, DAY_S):
        return now
    return counted_in(now, view.running(now.name).history(seconds))


def _users(now: Statistics) -> list[ComponentStatistics]:
    return [one for one in now.components.values() if one.kind in ("spout", "bolt")]


def _topology(one: TopologySummary, cluster: ClusterSummary) -> Document:
    return {
        "id": one.topology_id,
        "encodedId": one.topology_id,
        "name": one.name,
        "owner": "",
        "status": STATUSES.get(one.status, one.status),
        "tasksTotal": one.tasks,
        "workersTotal": one.workers_running,
        "executorsTotal": one.executors,
        "replicationCount": min(2, len(cluster.nimbuses)),  # what a submit waits for
        "stormVersion": STORM_VERSION,
        **_uptime(one.uptime_s),
        **_loads(one.resources, one),
    }


def _capacity(supervisors: Sequence[SupervisorSummary]) -> Document:
    have, used = total([one.resources for one in supervisors]), total([one.reserved for one in supervisors])
    free = total([without(one.resources, one.reserved) for one in supervisors if not one.draining])
    found = {}
    for what, name, scale in (("Mem", MEMORY, 1), ("Cpu", CPU, 100)):
        for how, amounts in (("total", have), ("used", used), ("avail", free)):
            found[how + what] = round(scale * amounts.get(name, 0.0), 3)
        found[f"{what.lower()}AssignedPercentUtil"] = round(100 * used.get(name, 0.0) / (have.get(name) or 1), 1)
    return found


def _loads(asked: Amounts, topology: TopologySummary) -> Document:
    """For Storm a core is 100. All memory counts as heap."""
    memory, percent = asked.get(MEMORY, 0.0), round(100 * asked.get(CPU, 0.0), 3)
    loads = {"MemOnHeap": memory, "MemOffHeap": 0.0, "TotalMem": memory, "Cpu": percent}
    assigned = {f"assigned{what}": 0.0 if topology.status == "WAITING" else load for what, load in loads.items()}
    return {f"requested{what}": load for what, load in loads.items()} | assigned


def _totals(now: Statistics, window: str) -> Document:
    return {
        "window": window,
        "windowPretty": _hint(window),
        "emitted": sum(one.emitted for one in _users(now)),
        "transferred": sum(one.transferred for one in _users(now)),
        "completeLatency": _ms(now.latency.p50_s),
        "acked": now.acked,
        "failed": now.failed,
    }


def _component(one: ComponentStatistics) -> Document:
    counts = {name: getattr(one, name) for name in ("tasks", "emitted", "transferred", "acked", "failed")}
    both = {f"{one.kind}Id": one.component, f"encoded{one.kind.title()}Id": one.component, **counts}
    latency = _ms(one.latency.p50_s)
    if one.kind == "spout":
        return {**both, "completeLatency": latency}
    latencies = {"executeLatency": latency, "processLatency": latency}
    return {**both, **latencies, "executed": one.executed, "capacity": f"{one.busy:.3f}"}


def _last_error(error: ErrorRecord | None, wall: float) -> Document:
    return {
        "lastError": error.error if error else "",
        "errorHost": error.host if error else "",
        "errorPort": error.port if error else None,
        "errorTime": int(error.at) if error else None,
        "errorLapsedSecs": int(wall - error.at) if error else None,
        "errorWorkerLogLink": "",
    }


def _workers(summary: TopologySummary, plan: Plan, now: Statistics) -> list[Document]:
    assignment = summary.assignment
    if assignment is None:
        return []
    slots = {assignment.address(slot): slot for slot in assignment.slots()}
    return [
        {
            "supervisorId": slot.supervisor,
            "host": worker.host,
            "port": worker.port,
            "topologyId": summary.topology_id,
            "topologyName": summary.name,
            "executorsTotal": len(assignment.on(slot)),
            "componentNumTasks": dict(Counter(task.component for task in worker.tasks)),
            "workerLogLink": "",
            **_uptime(worker.uptime_s),
            **_loads(plan.resources_of([one.executor for one in assignment.on(slot)]), summary),
        }
        for worker in now.workers
        if (slot := slots.get(f"{worker.host}:{worker.port}"))
    ]


def _divided(count: int, streams: Sequence[tuple[Document, int]]) -> list[Document]:
    total = max(1, sum(weight for _, weight in streams))
    return [{**names, "value": round(count * weight / total)} for names, weight in streams]


def _seconds(window: str) -> int:
    return int(window) if window.isdecimal() and len(window) < 10 else 0


def _hint(window: str) -> str:
    return _duration(_seconds(window)) if _seconds(window) else "All time"


def _uptime(seconds: float, name: str = "uptime") -> Document:
    return {name: _duration(int(seconds)), f"{name}Seconds": int(seconds)}


def _duration(seconds: int) -> str:
    """Such as "3h 0m 5s"."""
    text = f"{seconds // DAY_S}d {seconds // 3600 % 24}h {seconds // 60 % 60}m {seconds % 60}s"
    return text.removeprefix("0d ").removeprefix("0h ").removeprefix("0m ")


def _ms(seconds: float) -> str:
    return f"{1000 * seconds:.3f}"
