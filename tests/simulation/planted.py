"""Bugs planted on purpose in the product's classes, to see that the simulation finds each: a checker must be checked.

A bug is a function that changes classes of the source tree (compiled ones cannot be changed) in this process only,
and a *swarm*: the options that its seeds have in common. `python -m tests.simulation --bugs` runs all of them.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from rainband.acker.ledger import AckerEntry, Ledger, Verdict
from rainband.acker.pending import COUNTER_MASK, PendingTrees
from rainband.acker.tree import Tree, TreeGroup
from rainband.groupings import choosers
from rainband.messaging.links import frames
from rainband.messaging.links.link import Link
from rainband.messaging.links.pool import Links
from rainband.messaging.links.receiver import LinkReceiver
from rainband.nimbus import core
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.deploys import lifecycle
from rainband.nimbus.deploys.lifecycle import Phase, TopologyEvent
from rainband.nimbus.deploys.transitions import Transitions
from rainband.nimbus.hosts.liveness import Liveness
from rainband.nimbus.placement import assignments, scheduler
from rainband.nimbus.placement.capacity import Capacity
from rainband.records.placement import Assignment, TopologyStatus
from rainband.supervisor import assignment_changes
from rainband.supervisor.slots import slot
from rainband.worker.flow.edge_ids import EdgeIdGenerator
from rainband.worker.flow.emitters import BoltEmitter, ManualEmitter
from rainband.worker.flow.inbound import Inbound
from rainband.worker.flow.run_queue import UNKNOWN, RunQueue
from rainband.worker.flow.targets import Target
from rainband.worker.flow.task_runner import TaskRunner
from rainband.worker.lifecycle import ComponentLifecycle
from rainband.worker.spouts.dead_letters import DeadLetters
from rainband.worker.spouts.local_spout import LocalSpout
from rainband.worker.spouts.task import SpoutTask
from rainband.worker.spouts.unfinished import UnfinishedRows
from rainband.worker.tasks.local_task import LocalTask
from rainband.worker.trees.failure_reasons import FAILED
from rainband.worker.trees.pending_limit import PendingLimit
from rainband.worker.trees.stalls import LoopStalls
from rainband.worker.trees.tracker import TreeTracker
from rainband.worker.wiring import Wiring
from rainband.worker.worker import Worker
from simulation.disks import SimStore

Plant = Callable[[], None]
CALM: dict[str, Any] = {"faults": (), "loss": 0.0, "repeats": 0.0, "fifo": True, "stale_frames": False, "jitter_s": 0.0}
SPREAD: dict[str, Any] = {"nimbuses": 1, "supervisors": 3, "slots": 4, "workers": 4, "bolts": 3}


@dataclass(frozen=True)
class Bug:
    """`plant` does it; `swarm` are options that every seed of its hunt has."""

    name: str
    plant: Plant
    swarm: dict[str, Any]


BUGS: dict[str, Bug] = {}


def bug(*parts: dict[str, Any], **swarm: Any) -> Callable[[Plant], Plant]:
    """Register a bug; its swarm is all `parts` and `swarm` together, later ones first."""

    def register(plant: Plant) -> Plant:
        merged: dict[str, Any] = {}
        for part in (*parts, swarm):
            merged.update(part)
        BUGS[plant.__name__] = Bug(plant.__name__, plant, merged)
        return plant

    return register


def faulty(*kinds: str, every_s: float = 0.8) -> dict[str, Any]:
    return {**SPREAD, "faults": tuple(sorted(kinds)), "per_fault_s": every_s}


def put(owner: Any, name: str, value: Any) -> None:
    assert hasattr(owner, name), f"{owner} has no {name}, so this would change nothing"
    setattr(owner, name, value)


# Links


@bug(SPREAD, repeats=0.2)
def link_takes_repeated_frames() -> None:
    real = LinkReceiver.take

    def take(self: LinkReceiver, seq: int, frame: bytes, now: float) -> list[tuple[int, bytes]]:
        if seq <= self.received:
            return [(kind, bytes(payload)) for kind, more, payload in frames.records(frame) if not more]
        return real(self, seq, frame, now)

    put(LinkReceiver, "take", take)


@bug(SPREAD, loss=0.1, faults=())
def link_skips_gaps() -> None:
    real = LinkReceiver.take

    def take(self: LinkReceiver, seq: int, frame: bytes, now: float) -> list[tuple[int, bytes]]:
        if seq > self.received + 1:
            self.received = seq - 1
        return real(self, seq, frame, now)

    put(LinkReceiver, "take", take)


@bug(SPREAD, loss=0.1, faults=())
def link_forgets_a_quiet_tail() -> None:
    real = Link.tick

    def tick(self: Link, now: float) -> bool:
        self.probe.at = float("inf")
        return real(self, now)

    put(Link, "tick", tick)


@bug(CALM, faulty("kill_worker", every_s=3.0), timeout_s=6.0)
def link_reset_forgets_what_was_lost() -> None:
    real = Link._start_over

    def start_over(self: Link) -> list[object]:
        real(self)
        return []

    put(Link, "_start_over", start_over)
    put(Worker, "lose_tasks", lambda self, tasks, reason: None)


@bug(faulty("isolate", "stop_supervisor", every_s=2.0), lease_s=5.0, slots=2, workers=6, safety_s=16.0, topologies=1)
def fenced_process_is_not_told() -> None:
    put(Links, "_tell_fenced_later", lambda self, incarnation, frame: None)


@bug(faulty("kill_worker", "cut"), stale_frames=True)
def dead_peers_stay_known() -> None:
    put(Worker, "peer_lost", lambda self, address, incarnation, lost, died_at: None)


# Trees


@bug(SPREAD)
def edge_ids_are_zero() -> None:
    put(EdgeIdGenerator, "next", lambda self: 0)


@bug(SPREAD)
def emits_of_bolts_are_not_anchored() -> None:
    real = BoltEmitter.route

    def route(self: BoltEmitter, out: Any, row: tuple[object, ...], anchor: Tree | None) -> tuple[int, ...]:
        return real(self, out, row, None)

    put(BoltEmitter, "route", route)


@bug(SPREAD, bolts=5)
def many_anchors_only_the_first() -> None:
    real = TreeGroup.leaves
    put(TreeGroup, "leaves", lambda self: real(self)[:1])


@bug(SPREAD, bolts=5)
def manual_ack_twice_counts_twice() -> None:
    real = ManualEmitter.anchor_of

    def anchor_of(self: ManualEmitter, anchors: Any) -> Tree | None:
        return real(self, anchors[:1] if isinstance(anchors, list) else anchors)

    put(ManualEmitter, "anchor_of", anchor_of)


@bug(SPREAD, bolts=4)
def fail_is_not_propagated() -> None:
    put(RunQueue, "fail", lambda self, anchor, why=UNKNOWN: None)


@bug(SPREAD, CALM, bolts=4)
def fail_waits_for_the_timeout() -> None:
    real = TreeTracker.fail_root

    def fail_root(self: TreeTracker, root: int, reason: int = FAILED) -> None:
        if self.spout_task(root) in self.spouts:
            real(self, root, reason)

    put(TreeTracker, "fail_root", fail_root)


@bug(SPREAD, CALM, ackers=2)
def repeated_init_is_not_ignored() -> None:
    real = TreeTracker.receive_inits

    def init(self: Ledger, root: int, edges: int, spout_task: int) -> Verdict | None:
        entry = self._entry(root)
        entry.task = spout_task
        entry.edges ^= edges
        return self._settle(root, entry)

    def receive(self: TreeTracker, values: list[int]) -> None:
        real(self, values)
        real(self, values)

    put(Ledger, "init", init)
    put(TreeTracker, "receive_inits", receive)


@bug(SPREAD, ackers=2)
def acker_compares_four_bits() -> None:
    real = Ledger._settle

    def settle(self: Ledger, root: int, entry: AckerEntry) -> Verdict | None:
        if entry.edges % 16 == 0:
            entry.edges = 0
        return real(self, root, entry)

    put(Ledger, "_settle", settle)


@bug(SPREAD, ackers=2)
def acker_forgets_failures() -> None:
    real = Ledger._settle

    def settle(self: Ledger, root: int, entry: AckerEntry) -> Verdict | None:
        entry.failed = False
        return real(self, root, entry)

    put(Ledger, "_settle", settle)


@bug(SPREAD)
def two_verdicts_for_one_root() -> None:
    def finish(self: TreeTracker, tree: Tree, done: bool, reason: int = FAILED) -> None:
        spout = self.spouts.get(self.spout_task(tree.root))
        if spout is not None:
            spout.emitter.pending.remove(tree.root)
            message_id = tree.message_id
            spout.settle(tree, done, reason, self.run_queue.now)
            if tree.root % 16 == 0:
                tree.message_id = message_id
                spout.settle(tree, done, reason, self.run_queue.now)

    put(TreeTracker, "finish_tree", finish)


@bug(SPREAD)
def root_ids_repeat() -> None:
    def new_root(self: PendingTrees) -> int:
        self.counter = (self.counter + 1) & COUNTER_MASK & 0xF
        return self.prefix | self.counter

    put(PendingTrees, "new_root", new_root)


@bug(SPREAD, CALM, bolts=5)
def reports_lose_edges() -> None:
    real = TreeTracker.route_report

    def report(self: TreeTracker, root: int, edges: int) -> None:
        if edges % 16:
            real(self, root, edges)

    put(TreeTracker, "route_report", report)


# Timeouts and losses


@bug(faulty("kill_host", "isolate", "stop_worker"), timeout_s=6.0)
def timeouts_come_early() -> None:
    real = TreeTracker.expire
    put(TreeTracker, "expire", lambda self, timeout_s: real(self, timeout_s * 0.5))


@bug(faulty("stop_worker"), timeout_s=3.0)
def time_stood_still_counts() -> None:
    put(LoopStalls, "within", lambda self, now: 0.0)


@bug(CALM, faulty("kill_worker", every_s=3.0), timeout_s=6.0)
def death_of_a_peer_fails_no_trees() -> None:
    put(Worker, "lose_tasks", lambda self, tasks, reason: None)


@bug(faulty("kill_host", "kill_worker", "isolate"))
def trees_never_time_out() -> None:
    put(Worker, "expire", lambda self, now: None)
    put(Worker, "lose_tasks", lambda self, tasks, reason: None)


@bug(faulty("kill_worker"))
def lost_rows_are_not_replayed() -> None:
    put(UnfinishedRows, "lost", lambda self, message_id, now: None)


@bug(SPREAD, bolts=5)
def rows_are_given_up_too_soon() -> None:
    real = UnfinishedRows.__init__

    def init(self: UnfinishedRows, max_retries: int, delay_s: float, delay_max_s: float, unfinished_max: int) -> None:
        real(self, max_retries - 1, delay_s, delay_max_s, unfinished_max)

    put(UnfinishedRows, "__init__", init)


@bug(SPREAD, bolts=5)
def dead_letters_are_not_sent() -> None:
    put(DeadLetters, "send", lambda self, letter, values: None)


@bug(faulty("kill_worker"), bolts=4)
def positions_are_saved_too_high() -> None:
    put(UnfinishedRows, "lowest_position", lambda self: (False, None))


# Flow


@bug(SPREAD, CALM, credit=1)
def overflow_is_lost() -> None:
    real = Target.drain_overflow

    def drain(self: Target, beyond_credit: bool = False) -> None:
        if self.runner is None and len(self.overflow) > 1:
            self.overflow.pop()
        real(self, beyond_credit)

    put(Target, "drain_overflow", drain)


@bug(faulty("kill_worker"), credit=2)
def credit_is_not_reset() -> None:
    def place(self: Target, runner: TaskRunner | None, outbox: Any, is_new_process: bool = False) -> None:
        self.runner = runner
        self.outbox = outbox
        if runner is not None:
            runner.target = self
        self.drain_overflow()

    put(Target, "move_to", place)


@bug(SPREAD, credit=2)
def credit_is_ignored() -> None:
    real = Target.deliver

    def deliver(self: Target, row: Any, source: Any, anchor: Any, credited: bool) -> None:
        self.granted += 1
        real(self, row, source, anchor, credited)

    put(Target, "deliver", deliver)


@bug(SPREAD, CALM, credit=3, pending=100)
def grants_are_forgotten() -> None:
    real = TaskRunner.grant_credit

    def grant(self: TaskRunner) -> None:
        if self.task % 2:
            real(self)

    put(TaskRunner, "grant_credit", grant)


@bug(SPREAD, pending=4)
def window_is_ignored() -> None:
    put(PendingLimit, "bounded", lambda self, size, rate: size)


@bug(SPREAD)
def inboxes_are_taken_backwards() -> None:
    real = TaskRunner.take_inbox
    put(TaskRunner, "take_inbox", lambda self: real(self)[::-1])


@bug(faulty("pause"))
def paused_spouts_go_on() -> None:
    def set_active(self: ComponentLifecycle, active: bool) -> None:
        for made in self.spouts.values():
            made.runner.active = made.opened
        self.active = active

    put(ComponentLifecycle, "set_active", set_active)


# Groupings


@bug(SPREAD, bolts=5)
def keys_go_anywhere() -> None:
    real = choosers.Fields.choose

    def choose(self: choosers.Fields, values: tuple[object, ...]) -> int:
        return (real(self, values) + self.n * (id(self) // 64 % 7 == 0) + (values[0] == 7)) % self.n

    put(choosers.Fields, "choose", choose)


@bug(SPREAD, bolts=5)
def all_means_all_but_one() -> None:
    real = choosers.All.choose_many
    put(choosers.All, "choose_many", lambda self, values: real(self, values)[: max(1, self.n - 1)])


@bug(SPREAD, bolts=5)
def global_is_the_last_task() -> None:
    put(choosers.Global, "choose", lambda self, values: self.n - 1)


@bug(SPREAD, bolts=5)
def local_means_anywhere() -> None:
    put(choosers.LocalOrShuffle, "choose", choosers.Shuffle.choose)
    put(choosers.LocalOrShuffle, "relocate", lambda self, local: choosers.Shuffle.__init__(self, self.n, 1))


# Back-pressure


@bug(CALM, supervisors=2, slots=2, workers=2, topologies=1, bolts=6, credit=3, pass_s=0.005, delay_s=0.002)
def nobody_stands_in_line() -> None:
    put(RunQueue, "take_ticket", lambda self, waiter: None)


# Placements


@bug(faulty("rebalance", "kill_supervisor", "stop_supervisor", every_s=0.5), lease_s=5.0)
def tuples_of_a_place_given_up_are_taken() -> None:
    real = Inbound.receive_batch

    def run(self: Inbound, sender: str, parts: Any) -> None:
        known, self.address_of = self.address_of, _Anywhere(sender)
        try:
            real(self, sender, parts)
        finally:
            self.address_of = known

    put(Inbound, "receive_batch", run)


class _Anywhere(dict[int, str]):
    def __init__(self, address: str) -> None:
        super().__init__()
        self.address = address

    def get(self, key: int, default: Any = None) -> Any:
        return self.address


@bug(faulty("rebalance", every_s=0.5))
def a_moved_task_is_forgotten() -> None:
    real = Wiring.add_task

    def add(self: Wiring, task: int, local: frozenset[int]) -> LocalTask | None:
        if self.tasks and task % 3 == 0 and self.runners:
            if self.tasks[next(iter(self.tasks))].opened:
                return None
        return real(self, task, local)

    put(Wiring, "add_task", add)


@bug(faulty("rebalance", "slow_worker", every_s=0.4), credit=8, delay_s=0.002, topologies=1, rate=200.0)
def what_a_moved_task_held_goes_twice() -> None:
    real = Worker.remove_task

    def take_out(self: Worker, task: int) -> tuple[int, list[Any]]:
        task, rest = real(self, task)
        return task, rest + rest

    put(Worker, "remove_task", take_out)


@bug(faulty("second_nimbus", "rebalance", "pause", every_s=0.5))
def workers_take_older_assignments() -> None:
    def apply(self: Worker, assignment: Assignment, now: float) -> None:
        self.run_queue.now = now
        self.install_assignment(assignment)

    put(Worker, "apply_assignment", apply)
    put(assignment_changes, "is_newer", lambda assignment, known: True)


# Nimbus, its store, supervisors


@bug(faulty("second_nimbus", "rebalance", "pause", every_s=0.5))
def epochs_are_not_compared() -> None:
    put(SimStore, "check_epoch", lambda self, epoch: None)


@bug(faulty("kill_nimbus", "pause", "rebalance", every_s=0.5))
def writes_are_not_synced() -> None:
    put(SimStore, "commit", lambda self: None)


@bug(topologies=2, supervisors=2, slots=2, workers=2)
def slots_are_given_twice() -> None:
    put(Capacity, "_taken_by_others", lambda self, running: set())


@bug(faulty("kill_topology", "pause", every_s=0.5))
def killed_topologies_come_back() -> None:
    lifecycle.TABLE[Phase.KILLING, TopologyEvent.ACTIVATE] = lifecycle.StatusChange(TopologyStatus.ACTIVE)


@bug(faulty("kill_topology"), bolts=5)
def kills_do_not_wait() -> None:
    put(Transitions, "_is_over", lambda self, known, now: True)


@bug(faulty("kill_topology", "rebalance"), bolts=5)
def retries_are_not_awaited() -> None:
    put(LocalSpout, "owes_replays", False)


@bug(faulty("kill_topology", "kill_nimbus", every_s=0.5))
def waits_are_forgotten_by_the_next_leader() -> None:
    real = NimbusCore.__init__

    def init(self: NimbusCore, *given: Any, **named: Any) -> None:
        real(self, *given, **named)
        for known in self._topologies.by_id.values():
            known.due = None

    put(NimbusCore, "__init__", init)


@bug(faulty("kill_topology", "kill_nimbus", every_s=0.5))
def numbers_of_topologies_are_used_again() -> None:
    put(core, "read_counter", lambda values, entries: 0)


@bug(faulty("kill_nimbus"))
def a_new_leader_expects_nobody() -> None:
    real = Liveness.__init__
    put(Liveness, "__init__", lambda self, lease_s, expected, now: real(self, lease_s, (), now))


@bug(faulty("stop_supervisor", "kill_supervisor"))
def leases_run_out_early() -> None:
    real = Liveness.__init__
    put(Liveness, "__init__", lambda self, lease_s, expected, now: real(self, lease_s * 0.3, expected, now))


@bug(faulty("kill_host", "isolate"), lease_s=5.0)
def leases_never_run_out() -> None:
    put(Liveness, "expire", lambda self, now: [])
    put(Liveness, "alive", lambda self, supervisor: True)


@bug(faulty("kill_host", "kill_supervisor", "rebalance"))
def scheduler_forgets_what_runs_where() -> None:
    real = scheduler.place

    def place(executors: Any, workers: int, current: Any, usable: Any, **how: Any) -> Any:
        return real(executors, workers, {}, sorted(usable)[::-1], **how)

    put(assignments, "place", place)


@bug(faulty("kill_host", "kill_worker"), workers=6)
def scheduler_forgets_an_executor() -> None:
    def place(*given: Any, **how: Any) -> scheduler.Schedule:
        schedule = scheduler.place(*given, **how)
        return replace(schedule, slots=dict(list(schedule.slots.items())[:-1]))

    put(assignments, "place", place)


@bug(faulty("rebalance", "kill_topology", every_s=0.4))
def slot_forgets_its_process() -> None:
    real = slot._want_other

    def want_other(
        state: slot.SlotState, event: slot.TopologyWanted, now: float, limits: slot.SlotTimeouts
    ) -> slot.SlotStep:
        if event.topology is None:
            return real(state, event, now, limits)
        return slot._start_over(slot.replace(state, wanted=event.topology))

    for at in (slot.SlotPhase.RUNNING, slot.SlotPhase.STARTING):
        slot.TABLE[at, slot.TopologyWanted] = want_other


@bug(faulty("rebalance", "kill_topology"))
def slot_never_presses() -> None:
    slot.TABLE[slot.SlotPhase.RUNNING, slot.TopologyWanted] = slot._nothing


@bug(SPREAD)
def spouts_spin() -> None:
    put(SpoutTask, "next_turn_at", lambda self: 0.0)
