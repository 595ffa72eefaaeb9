"""What a worker does for its supervisor: it obeys its messages, sends heartbeats, and drains before it stops.

A process, a LocalCluster and the simulator all put this shell around their workers. They differ only in how they make a
`Worker`, where its heartbeats go, and how they wait.
"""

from __future__ import annotations

import gc
from collections.abc import Callable

from rainband.records.checkpoints import CheckpointPart, PacedCheckpoint
from rainband.records.heartbeats import WorkerHeartbeat, WorkerState
from rainband.records.letters import DiscardProgress, ReplayProgress
from rainband.records.placement import Assignment, Slot
from rainband.records.questions import Answer
from rainband.runtime.host.messages import Assign, CheckpointDone, PeerDied, PeerLoading, Stop
from rainband.worker.reporting.answers import answer_to
from rainband.worker.reporting.heartbeat import tuples_in_flight
from rainband.worker.retired import release_tasks
from rainband.worker.scheduling.garbage import collect_frozen
from rainband.worker.spouts.local_spout import LocalSpout
from rainband.worker.worker import NEVER, Worker

BUSY_SHARE = 0.2  # of the usual time between heartbeats, while there is work
FAST_IDLE_BEATS = 3  # fast heartbeats after the last work, because Nimbus needs several to be sure that it was the last
QUICK_SHARE = 0.01  # after each step of a pause, because results wait for these heartbeats. It doubles to BUSY_SHARE
DRAIN_S = 1.0

MakeWorker = Callable[[Assignment, dict[int, LocalSpout]], Worker]
"""Makes the worker of a generation, with the spouts that continue from the last one."""


class WorkerShell:
    """`worker` exists after `begin`, and each generation replaces it.

    `send_heartbeat(now)` sends that of the current worker. It is called at least every `beat_s` seconds.
    At a fast pace, `send_part` sends each part of a checkpoint without a heartbeat.
    `may_reuse` gets the assignment of a new generation, and whether spouts would continue in it. If it refuses, the
    shell stops with `needs_new_process`.
    """

    worker: Worker

    def __init__(
        self,
        make_worker: MakeWorker,
        send_heartbeat: Callable[[float], None],
        beat_s: float,
        send_part: Callable[[CheckpointPart], object] | None = None,
        may_reuse: Callable[[Assignment, bool], bool] = lambda assignment, has_survivors: True,
    ) -> None:
        self.may_reuse = may_reuse
        self.needs_new_process = False
        self.send_part = send_part
        self.make_worker = make_worker
        self.send_heartbeat = send_heartbeat
        self.beat_s = beat_s
        self.beat_at = self.last_beat_at = 0.0
        self.has_worked = False  # since the last heartbeat
        self.idle_beats = 0  # heartbeats in a row without work
        self.paused_share = QUICK_SHARE
        self.is_answered = False  # the supervisor has answered our hello
        self.stop_wanted = False
        self.stop_at = NEVER

    def begin(self, assignment: Assignment) -> None:
        """Make the first worker. With state, no other process may have run on this slot in its generation."""
        self.worker = self.make_worker(assignment, {})

    def step(self, now: float) -> float:
        """Do one pass of the worker. Returns when the next one is due."""
        deadline = self.worker.step(now)
        # As long as the next pass is due at once, there is work. Nimbus gets a heartbeat soon after it has ended.
        if deadline <= now:
            self.has_worked = True
        return deadline

    def obey(self, message: object, now: float) -> Answer | None:
        """Carry out a message of the supervisor. Returns the answer, if it is a question that the worker can answer."""
        self.is_answered |= isinstance(message, Assign | Stop)
        if self.needs_new_process:  # the message is meant for a generation that this worker is not in
            return None
        if not isinstance(message, CheckpointDone):  # which is repeated with each heartbeat
            self.worker.loop.note_work(now)
        if isinstance(message, Assign):
            self._take_assignment(message.assignment, now)
        elif isinstance(message, PeerDied):
            self.worker.peer_died(message.slot, message.incarnation, now, message.age_s)
        elif isinstance(message, PeerLoading):
            self.worker.tracker.all_reset_at = now
        elif isinstance(message, CheckpointDone):
            self.worker.keeper.confirm(message, now)
        elif isinstance(message, PacedCheckpoint):
            self.worker.keeper.confirm_paced(message, now)
        elif isinstance(message, Stop):
            self.stop_wanted = True
            if not message.drain:
                self.stop_at = now
        else:
            answer = answer_to(message, self.worker, now)
            if isinstance(answer, ReplayProgress) and answer.done.replayed:
                # The last heartbeat may say that the topology is drained, so send a new one before the answer.
                self.beat(now)
            elif isinstance(answer, DiscardProgress) and answer.is_saved:
                self.beat(now)  # Nimbus bases its advice, and a deploy without state its letters, on the heartbeat
            return answer
        return None

    def _take_assignment(self, assignment: Assignment, now: float) -> None:
        self.beat_at = now  # Nimbus waits until every worker has reported that it knows the assignment
        self.paused_share = QUICK_SHARE
        has_tasks = bool(assignment.on(self.worker.slot))
        if has_tasks and assignment.generation > self.worker.assignment.generation:
            if not self.may_reuse(assignment, bool(self.worker.find_survivors(assignment))):
                self.needs_new_process = True
                self.stop_at_once(now)
                return
            survivors = self.worker.retire(assignment, now)
            # The next generation counts from zero, so report the last counts of this one.
            self.beat(now)
            self.worker.keeper.close()
            if self.worker.surroundings.alone:
                # There may be no room for its models and its state beside the new ones.
                release_tasks(self.worker)
                del self.worker
                collect_frozen()
                if not survivors:  # which would keep parts of the old worker alive until the new one has started
                    gc.freeze()  # or its start would search all libraries once more
            self.worker = self.make_worker(assignment, survivors)
        else:
            self.worker.apply_assignment(assignment, now)
        self.stop_wanted |= not has_tasks

    def serve(self, now: float, *, idle: bool) -> None:
        """Begin to drain if a stop is wanted. Send a heartbeat if one is due, or if work has just ended."""
        if self.stop_wanted and self.stop_at == NEVER:
            # Pause the spouts, so that the tuples in this worker can be finished before it ends.
            self.worker.lifecycle.set_active(False)
            self.stop_at = now + DRAIN_S
        if self.send_part is not None and (part := self.worker.keeper.take_paced_part()) is not None:
            self.send_part(part)
        has_ended = idle and self.has_worked and now >= self.last_beat_at + BUSY_SHARE * self.beat_s
        if now >= self.beat_at or has_ended or self.worker.keeper.has_news:
            self.beat(now)

    def beat(self, now: float) -> None:
        """Send a heartbeat, and decide when the next one is due."""
        self.last_beat_at = now
        self.idle_beats = 0 if self.has_worked else self.idle_beats + 1
        share = BUSY_SHARE if self.idle_beats < FAST_IDLE_BEATS else 1.0
        if self.worker.assignment.is_in_transition:
            share = self.paused_share
            self.paused_share = min(2 * share, BUSY_SHARE)
        self.beat_at = now + self.beat_s * share
        self.has_worked = False
        self.worker.state_answers.forget_unused(now)
        self.worker.letter_answers.forget_unused(now)
        self.send_heartbeat(now)

    def stop_at_once(self, now: float) -> None:
        """Stop without draining."""
        self.stop_wanted, self.stop_at = True, now

    def is_finished(self, now: float) -> bool:
        """Whether it should stop, and has drained or has no more time for that."""
        if self.stop_at == NEVER:
            return False
        return now >= self.stop_at or not (self.worker.tracker.pending_count or tuples_in_flight(self.worker.wiring))

    def stop(self, now: float) -> None:
        """Close the components, store the last positions of the spouts, and report that."""
        self.worker.stop(now)
        self.beat(now)


def waiting_for_generation(
    assignment: Assignment, slot: Slot, pid: int, incarnation: int, no_reuse_until: float = 0.0
) -> WorkerHeartbeat:
    """Asks Nimbus for a new generation, because another process has run on this slot in the current one.

    A new process starts from the last checkpoint, but in that generation the other workers have continued since then.
    """
    return WorkerHeartbeat(
        assignment.topology_id,
        slot.port,
        pid,
        incarnation,
        assignment.version,
        WorkerState.STARTING,
        epoch=assignment.epoch,
        host=assignment.hosts.get(slot.supervisor, ""),
        ended_generation=assignment.generation,
        no_reuse_until=no_reuse_until,
    )
