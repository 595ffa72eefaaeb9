"""Builds a worker's heartbeat from its counters."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rainband.records.heartbeats import (
    EdgeCount,
    HeldErrors,
    LinkCount,
    StreamCount,
    TaskCount,
    WorkerHeartbeat,
    WorkerState,
)
from rainband.worker.reporting.state_and_time import event_clock_of, state_size_of
from rainband.worker.tasks.local_task import LocalTask

if TYPE_CHECKING:
    from rainband.worker.worker import Worker

PAGE_BYTES = 4096


def make_heartbeat(worker: Worker, now: float) -> WorkerHeartbeat:
    """The heartbeat of `worker`. Each error is in only one heartbeat."""
    worker.lifecycle.save_positions(list(worker.wiring.tasks.values()))
    tasks = tuple([task_count(worker, local_task, now) for _, local_task in sorted(worker.wiring.tasks.items())])
    in_flight = tuples_in_flight(worker)
    idle = in_flight == 0 and not has_unsent(worker) and not has_undelivered_verdicts(worker)
    drained = (
        idle
        and all(link.idle for link in worker.links.links())
        and worker.user_errors.raised is None
        and all(local_task.drained for local_task in worker.wiring.tasks.values())
    )
    counters = dict(worker.counters)
    counters.update(worker.links.counters())
    counters["late_reports"] = int(worker.tracker.late_reports)
    counters["refused_tuples"] = int(worker.inbound.refused)
    counters["received"] = int(worker.inbound.received)
    counters["sent"] = int(worker.outbound.sent)
    counters["passes"] = worker.passes
    is_damaged = worker.checkpoints is not None and worker.checkpoints.is_damaged
    return WorkerHeartbeat(
        topology_id=worker.assignment.topology_id,
        port=worker.slot.port,
        pid=worker.pid,
        incarnation=worker.incarnation,
        version=worker.assignment.version,
        state=worker.state,
        uptime_s=now - worker.started,
        pending=worker.tracker.pending_count,
        in_flight=in_flight,
        idle=idle,
        drained=drained,
        part=worker.checkpoints.part if worker.checkpoints is not None else None,
        ended_generation=worker.assignment.generation if is_damaged else -1,
        is_damaged=is_damaged,
        write_error=worker.checkpoints.write_error if worker.checkpoints is not None else "",
        state_progress=worker.disk.chain.progress if worker.disk is not None else 0,
        exhausted=all(local_task.exhausted for local_task in worker.wiring.tasks.values()),
        paused=not worker.lifecycle.active and not worker.unsettled_spouts(),
        tasks=tasks,
        streams=stream_counts(worker),
        edges=edge_counts(worker, now),
        links=link_counts(worker),
        errors=worker.errors.take(now if worker.state is WorkerState.RUNNING else float("inf")),
        held_errors=held_errors(worker),
        positions=worker.lifecycle.turns.take(worker.lifecycle.reached_positions),
        epoch=worker.assignment.epoch,
        generation=worker.assignment.generation,
        counters=counters,
        host=worker.host,
    )


def held_errors(worker: Worker) -> tuple[HeldErrors, ...]:
    """The errors whose records are throttled. With their numbers, the counts in Nimbus are exact at once."""
    waiting = [known.waiting for known in worker.errors.recurring.values() if known.waiting is not None]
    return tuple([HeldErrors(one.component, one.cause, one.count, one.at) for one in waiting])


def tuples_in_flight(worker: Worker) -> int:
    """How many tuples are queued in this worker, in a call, or wait for credit."""
    overflow = sum(len(target.overflow) for target in worker.run_queue.overflowing.values())
    return sum(bolt.queued for bolt in worker.wiring.bolts()) + worker.offloop.in_flight + overflow


def has_unsent(worker: Worker) -> bool:
    """Whether messages to a worker of the assignment were not sent yet."""
    by_address = worker.links.by_address
    links = [by_address[address] for address in worker.outboxes if address in by_address]
    return bool(worker.run_queue.outboxes) or any(link.sender.queue.messages for link in links)


def has_undelivered_verdicts(worker: Worker) -> bool:
    """Whether a spout has acks or fails that were not delivered yet."""
    return any(spout.acked_ids or spout.failed_ids for spout in worker.tracker.spouts.values())


def link_counts(worker: Worker) -> tuple[LinkCount, ...]:
    """Counters of the links to the other workers of the assignment."""
    by_address = worker.links.by_address
    links = [by_address[address] for address in sorted(worker.outboxes) if address in by_address]
    return tuple([LinkCount(at.address, at.peer, at.sender.next_seq - 1, at.receiver.received) for at in links])


def task_count(worker: Worker, local_task: LocalTask, now: float) -> TaskCount:
    """Exact counters of one task since its worker started."""
    count = local_task.report(now, worker.errors.total.get(local_task.task, 0))
    if (mask := worker.user_errors.mask).names:
        hot_keys = mask.hot_keys(count.hot_keys, local_task.component)
        count = msgspec.structs.replace(count, hot_keys=hot_keys, outage=mask.text(count.outage))
    if worker.clocks is None:
        return count
    event_clock, state = event_clock_of(worker.clocks, local_task, now), state_size_of(local_task)
    return msgspec.structs.replace(count, event_clock=event_clock, state=state)


def stream_counts(worker: Worker) -> tuple[StreamCount, ...]:
    """Tuples on each stream, including those of tasks that have moved away."""
    sums = {stream: list(gone) for stream, gone in worker.wiring.gone.items()}
    for local_task in worker.wiring.tasks.values():
        for stream, output in local_task.outputs.items():
            total = sums.setdefault((local_task.component, stream), [0, 0])
            total[0] += int(output.emitted)
            total[1] += int(output.transferred)
    return tuple([StreamCount(component, stream, *total) for (component, stream), total in sorted(sums.items())])


def edge_counts(worker: Worker, now: float) -> tuple[EdgeCount, ...]:
    """The tuples sent on each subscription, and how long the tuples that arrived on it have waited here."""
    wiring = worker.wiring
    counts: dict[tuple[str, str, str], EdgeCount] = {}
    sent: dict[int, int] = {}
    for local_task in wiring.tasks.values():
        for output in local_task.outputs.values():
            for route in output.routes:
                sent[id(route.edge)] = sent.get(id(route.edge), 0) + output.sent(route)
    for edges in wiring.edges.values():
        for edge, _ in edges:
            key = edge.source, edge.stream, edge.consumer
            known = counts.get(key, EdgeCount(*key))
            blocked_s = edge.blocked_s + (now - edge.blocked_since if edge.full_targets >= edge.threshold else 0.0)
            tuples = int(edge.gone) + sent.get(id(edge), 0)
            counts[key] = EdgeCount(*key, known.blocked_s + blocked_s, known.tuples + tuples)
    for consumer, queues in wiring.queues.items():
        for number, queued in queues.items():
            key = *wiring.streams[number], consumer
            counts[key] = msgspec.structs.replace(counts.get(key, EdgeCount(*key)), queued=queued.counts())
    return tuple([counts[key] for key in sorted(counts)])
