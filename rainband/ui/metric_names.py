"""The metrics for Prometheus, without their prefix `rainband_`."""

from __future__ import annotations

from rainband.records.heartbeats import TASK_MEASURES


def name_exports(level: str) -> dict[str, str]:
    """Return the names of the metrics that tasks export at `level` ("component" or "task"), by field."""
    names = {}
    for field, measure in TASK_MEASURES.items():
        if level in measure.export.split():
            name = f"{level}_{field}"
            if name.endswith("_s"):
                name = name.removesuffix("_s") + "_seconds"
            names[field] = f"{name}_total" if measure.is_cumulative else name
    return names


def describe_exports(level: str, *fields: str) -> dict[str, tuple[str, str]]:
    """Return the kind and description of those metrics, by name: for these `fields`, or else for all."""
    metrics = {}
    names = name_exports(level)
    for field in fields or names:
        measure = TASK_MEASURES[field]
        description = measure.description
        if level == "task" and measure.task_description:
            description = measure.task_description
        metrics[names[field]] = ("counter" if measure.is_cumulative else "gauge", description)
    return metrics


# name: (kind, description), in the order of a scrape. Fields are named here only to keep the places that they have
# always had. A new one needs no entry.
METRICS = {
    "supervisors": ("gauge", "Live and lost supervisors"),
    "slots": ("gauge", "Used and free slots on live supervisors"),
    "supervisor_resources": ("gauge", "Total and reserved resources of the supervisor"),
    "disk_free_bytes": ("gauge", "Free space on the disk with the daemon's state directory"),
    "disk_size_bytes": ("gauge", "Size of the disk with the daemon's state directory"),
    "topology_workers_running": ("gauge", "Running workers"),
    "topology_workers_wanted": ("gauge", "Workers requested by the topology"),
    "topology_uptime_seconds": ("gauge", "Time since it was submitted"),
    "topology_emitted_total": ("counter", "Tracked rows that spouts emitted"),
    "topology_untracked_total": ("counter", "Rows that spouts emitted without tracking them"),
    "topology_acked_total": ("counter", "Rows whose whole tree was acked"),
    "topology_failed_total": ("counter", "Trees that failed or timed out"),
    "topology_replayed_total": ("counter", "Rows that were replayed"),
    "topology_dead_letters_total": ("counter", "Rows that became dead letters, in all versions"),
    "topology_late_total": ("counter", "Rows that arrived too late for their window, join or order, in all versions"),
    "topology_evicted_total": ("counter", "Dead letters and late rows moved to overflow files, in all versions"),
    "topology_health": ("gauge", "1 for the current verdict: healthy, degraded or failing"),
    "topology_finding": ("gauge", "1 for each reason why the topology is not healthy"),
    "topology_tolerated": ("gauge", "While it has dead letters or late rows: 1 if they are within the tolerance"),
    "topology_lost_total": ("counter", "Rows lost because their spout died and cannot reread them"),
    "topology_errors_total": ("counter", "Errors in user code"),
    "topology_restarts_total": ("counter", "Worker restarts"),
    "topology_pending": ("gauge", "Rows that are neither acked nor failed yet"),
    "topology_lag": ("gauge", "Rows waiting in the source"),
    "topology_latency_p50_seconds": ("gauge", "Latency from emit to the last ack: median"),
    "topology_latency_p99_seconds": ("gauge", "Latency from emit to the last ack: 99th percentile"),
    "topology_limit": ("gauge", "1 for the current limit of the topology"),
    "topology_status": ("gauge", "1 for the current status, such as ACTIVE"),
    "topology_slots_missing": ("gauge", "Slots that the topology lacks"),
    "topology_timed_out_total": ("counter", "Trees that timed out"),
    "topology_retrying": ("gauge", "Rows waiting for a retry"),
    "topology_latency_seconds": ("histogram", "Latency from emit to the last ack"),
    "checkpoints_completed_total": ("counter", "Checkpoints that completed"),
    "checkpoints_dropped_total": ("counter", "Checkpoints that never completed"),
    "checkpoint_age_seconds": ("gauge", "Time since the last complete checkpoint, or since submission"),
    "savepoint_age_seconds": ("gauge", "Time since the last scheduled savepoint, or since submission"),
    "checkpoint_interval_seconds": ("gauge", "The setting topology.checkpoint.interval.secs"),
    "checkpoint_number": ("gauge", "The number of the last checkpoint"),
    "checkpoint_duration_seconds": ("gauge", "How long the last checkpoint took"),
    "checkpoint_written_bytes": ("gauge", "Bytes written by the last checkpoint"),
    "checkpoint_copies": ("gauge", "Fewest living hosts that have a part of the last checkpoint"),
    "checkpoint_size_bytes": ("gauge", "Size of all files that the last checkpoint needs"),
    "checkpoint_tuples_in_flight": ("gauge", "Tuples in flight that were saved with the last checkpoint"),
    **describe_exports("component", "emitted", "executed", "failed", "errors", "dead_letters", "late"),
    "component_lateness_needed_seconds": ("gauge", "The lateness_s that would have kept its late rows"),
    **describe_exports("component", "queued"),
    "component_busy_ratio": ("gauge", "Share of the time in calls of user code"),
    "component_blocked_ratio": ("gauge", "Share of the time blocked by backpressure"),
    "component_latency_p50_seconds": ("gauge", "Bolt call or tuple tree latency: median"),
    "component_latency_p99_seconds": ("gauge", "Bolt call or tuple tree latency: 99th percentile"),
    "component_tasks": ("gauge", "Tasks of the component"),
    **describe_exports("component"),
    "component_lag": ("gauge", "Rows waiting in the source of the spout"),
    "component_latency_seconds": ("histogram", "Bolt call or tuple tree latency"),
    "spout_info": ("gauge", "Always 1. It marks the components that are spouts"),
    "sink_info": ("gauge", "Always 1. The label delivery is exactly-once or at-least-once"),
    "sink_delay_p50_seconds": ("gauge", "Delay from reading a row to writing its result: median"),
    "sink_delay_p99_seconds": ("gauge", "Delay from reading a row to writing its result: 99th percentile"),
    "sink_delay_seconds": ("histogram", "Delay from reading a row to writing its result"),
    "function_calls_total": ("counter", "Calls of the served function that reached a worker"),
    "function_invalid_total": ("counter", "Calls with an invalid request, which got 400"),
    "function_errors_total": ("counter", "Calls in which the function raised, which got 500"),
    "function_timeouts_total": ("counter", "Calls whose answer was not ready in time"),
    "function_latency_p50_seconds": ("gauge", "Time from a call's arrival at a server to its answer: median"),
    "function_latency_p99_seconds": ("gauge", "Time from a call's arrival at a server to its answer: 99th percentile"),
    "function_latency_seconds": ("histogram", "Time from a call's arrival at a server to its answer"),
    "component_watermark_seconds": ("gauge", "The event time of the task furthest behind, since 1970"),
    "component_watermark_lag_seconds": ("gauge", "How far that event time is behind the wall clock"),
    "component_watermark_still_seconds": ("gauge", "Time since that event time last advanced"),
    "component_state_keys": ("gauge", "Keys in the state"),
    "component_state_bytes": ("gauge", "Estimated size of the state in a checkpoint"),
    "component_state_windows": ("gauge", "Open windows"),
    "component_state_timers": ("gauge", "Timers that are set"),
    "component_state_real_timers": ("gauge", "Those of the timers that wait for the wall clock"),
    "component_state_tuples": ("gauge", "Tuples waiting for their event time"),
    **describe_exports("task"),
    "task_busy_ratio": ("gauge", "Share of the time in calls of user code"),
    "task_blocked_ratio": ("gauge", "Share of the time blocked by backpressure"),
    "task_latency_p99_seconds": ("gauge", "Bolt call or tuple tree latency: 99th percentile"),
    "task_hot_key_ratio": ("gauge", "Share of the most frequent key in the latest tuples"),
    "task_state_keys": ("gauge", "Keys in the state"),
    "task_state_bytes": ("gauge", "Estimated size of the state in a checkpoint"),
    "user_total": ("counter", "User-defined counters"),
    "user_value": ("gauge", "User-defined gauges, by task"),
    "user_observed": ("histogram", "User-defined histograms"),
    "edge_tuples_total": ("counter", "Tuples sent along a subscription"),
    "edge_blocked_ratio": ("gauge", "Share of the time for which the source waited for the target"),
    "edge_queued_seconds": ("histogram", "How long the first tuple of each batch waited in the queue of the target"),
    "probe_latency_seconds": ("gauge", "How long the marker of the last probe took on this path"),
    "probe_stuck": ("gauge", "1 if the marker of the last probe did not reach the end of this path"),
    "worker_memory_bytes": ("gauge", "Resident memory of the worker"),
    "worker_cpu_seconds_total": ("counter", "Processor time of the worker's process"),
    "worker_restarts": ("gauge", "Restarts on this slot, as counted by its supervisor"),
    "worker_host_memory_left_bytes": ("gauge", "Memory still available to the workers on its host"),
    "worker_loop_ratio": ("gauge", "Share of the time in which the loop runs user code"),
    "worker_starved_ratio": ("gauge", "Share of the time in which the loop waits for a processor"),
}
