"""Bugs planted in what must stay small, and in how often a row may come."""

from __future__ import annotations

from typing import Any

from rainband.acker.ledger import Ledger
from rainband.groupings.choosers import Shuffle
from rainband.nimbus.service import NimbusService
from rainband.supervisor.core import SupervisorCore
from rainband.supervisor.slots.slot_controller import SlotController
from rainband.worker.flow.inbound import Inbound
from rainband.worker.flow.run_queue import Cause
from rainband.worker.flow.targets import BackPressureGate, Target
from rainband.worker.spouts.unfinished import UnfinishedRows
from simulation.planted import CALM, SPREAD, bug, faulty, put
from simulation.planted_control import BUGS

__all__ = ["BUGS"]

@bug(faulty("kill_worker", "kill_host", every_s=0.4), ackers=2, timeout_s=3.0, safety_s=12.0)
def ackers_never_forget() -> None:
    put(Ledger, "rotate", lambda self: 0)


@bug(SPREAD, pending=16, bolts=5)
def rows_that_wait_for_a_replay_make_room_for_others() -> None:
    put(UnfinishedRows, "room", lambda self: 1)


AWAY = SPREAD | {
    "faults": ("outage",), "per_fault_s": 2.0, "loss": 0.0, "repeats": 0.0, "jitter_s": 0.0, "rate": 100.0,
    "roots": 300, "pending": 1000, "topologies": 1,
}  # fmt: skip


@bug(AWAY, ackers=2)
def failures_are_reported_as_successes() -> None:
    real = BackPressureGate.cause

    def cause(self: BackPressureGate, said: str) -> Cause:
        task, successes, said = real(self, said)
        failures: list[Any] = [getattr(runner, "failed", 0) for runner in self.runners]
        return task, successes + sum(failures), said

    put(BackPressureGate, "cause", cause)


@bug(SPREAD, CALM, credit=8, bolts=5, rate=200.0, pass_s=0.01)
def nobody_is_told_that_a_target_is_full() -> None:
    put(Target, "set_full", lambda self, full: None)


@bug(
    faulty("kill_worker", "slow_worker", every_s=0.4), supervisors=2, slots=2, workers=3, bolts=2, credit=1, rate=200.0,
    roots=300, safety_s=6.0, spawn_s=1.5, topologies=1,
)  # fmt: skip
def what_all_targets_have_no_room_for_goes_round() -> None:
    real = Shuffle._pass_over

    def pass_over(self: Shuffle, index: int) -> int:
        self.newest = index
        return real(self, index)

    put(Shuffle, "_pass_over", pass_over)


@bug(faulty("kill_worker"), stale_frames=False)
def tuples_are_dropped_uncounted_after_a_death() -> None:
    real = Inbound.receive_batch

    def run(self: Inbound, sender: str, parts: Any) -> None:
        if self.received != 5:
            real(self, sender, parts)
        self.received += self.received == 5

    put(Inbound, "receive_batch", run)


@bug(faulty("kill_worker"))
def the_next_worker_gets_the_same_fencing_token() -> None:
    put(SlotController, "_count_start", lambda self: 1)


@bug(faulty("jump_clock"))
def control_code_reads_the_clock_on_the_wall() -> None:
    real = NimbusService.turn

    def turn(self: NimbusService, requests: Any, now: float, late_s: float) -> None:
        real(self, requests, now + self.clock.wall() % 7200.0, late_s)

    put(NimbusService, "turn", turn)


@bug(CALM)
def nimbus_spins() -> None:
    put(NimbusService, "_wait_s", lambda self, now: 0.0)


@bug(CALM)
def supervisors_spin() -> None:
    put(SupervisorCore, "next_at", lambda self, now: now + 0.005)


@bug(faulty("kill_worker", "cut"), loss=0.02)
def rows_that_were_acked_come_again() -> None:
    real = UnfinishedRows.acked
    seen: set[object] = set()

    def acked(self: UnfinishedRows, message_id: object) -> None:
        if message_id in seen or message_id not in self.rows:
            real(self, message_id)
        else:
            seen.add(message_id)
            self.lost(message_id, 0.0)

    put(UnfinishedRows, "acked", acked)
