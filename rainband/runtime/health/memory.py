"""Health findings about workers that are running out of memory, or were restarted for it. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from rainband.records.health import Finding
from rainband.records.heartbeats import WorkerHeartbeat
from rainband.runtime.health.checks import degraded

MB = 1 << 20
WARNING_SHARE = 0.8  # of a worker's limit
ROOM_TO_GROW = 0.5  # of the memory in use
LEAK_CURE = "Look for a leak, reserve more with memory_mb, or raise supervisor.worker.memory.mb."
STATE_CURE = (
    "Expire old keys with ttl_s, or set or lower topology.state.memory.mb to keep state on disk. "
    f"If the state is small, {LEAK_CURE.lower()}"
)


def of_memory(workers: Sequence[WorkerHeartbeat]) -> Iterator[Finding]:
    """Hosts and workers in which the state has little room left to grow."""
    for host, left in sorted({worker.host: worker.memory_left_bytes for worker in workers}.items()):
        used = sum([worker.rss_bytes for worker in workers if worker.host == host])
        if left is not None and left < ROOM_TO_GROW * used:
            text = f"Memory is low on {host}: workers are using {used / 1e6:,.0f} MB, with {left / 1e6:,.0f} MB left."
            yield degraded("low_memory", text, "Set or lower topology.state.memory.mb, to keep state on disk.")
    if near := next((worker for worker in workers if worker.memory_warning), None):
        text = f"The worker on {near.host}:{near.port} is close to being restarted: {near.memory_warning}."
        yield degraded("low_memory", text, f"{describe_largest_state(near)} {STATE_CURE}".strip())


def of_memory_kills(workers: Sequence[WorkerHeartbeat], has_state: bool) -> Iterator[Finding]:
    """A worker that its supervisor has lately restarted for exceeding its limit."""
    if over := next((worker for worker in workers if worker.over_memory), None):
        text = f"The worker on {over.host}:{over.port} was restarted, because {over.over_memory}."
        state = over.over_memory_state or describe_largest_state(over)
        yield degraded("memory_limit", text, f"{state} {STATE_CURE}".strip() if has_state else LEAK_CURE)


def describe_largest_state(worker: WorkerHeartbeat) -> str:
    """Return a sentence that names the component with the most state in this worker, or ''."""
    sizes: Counter[str] = Counter()
    keys: Counter[str] = Counter()
    for task in worker.tasks:
        if task.state is not None and (task.state.bytes or task.state.keys):
            sizes[task.component] += task.state.bytes
            keys[task.component] += task.state.keys
    if not sizes:
        return ""
    name = max(sizes, key=lambda name: (sizes[name], keys[name]))
    return f"Its largest state is in `{name}`: {keys[name]:,} key(s), {sizes[name] / 1e6:,.1f} MB when serialized."
