"""Every event in every state that can be reached: the table's word is kept, and nothing illegal changes anything."""

from __future__ import annotations

import math

import pytest

from rainband.supervisor.slots import slot as machine
from rainband.supervisor.slots.slot import TABLE, IllegalEvent, SlotPhase, SlotState, step

PID = 70
OTHER = 71
EVENTS: tuple[machine.SlotEvent, ...] = (
    machine.TopologyWanted(None),
    machine.TopologyWanted("a"),
    machine.TopologyWanted("b"),
    machine.WorkerAdopted("a", PID),
    machine.Localized("a"),
    machine.LocalizeFailed("a", "no"),
    machine.WorkerStarted(PID),
    machine.WorkerStartFailed("no"),
    machine.PortTaken("pid 9"),
    machine.PortFree(),
    machine.WorkerReady(PID),
    machine.WorkerExited(PID, "exit code 1"),
    machine.WorkerExited(PID, "signal 9", from_outside=True),
    machine.WorkerExited(OTHER, "signal 9"),
    machine.WorkerStalled(PID, "stopped"),
    machine.Tick(),
)


def reachable(depth: int) -> set[tuple[SlotState, float]]:
    """Every slot that some sequence of `depth` legal events leads to, with the time it is then."""
    seen: set[tuple[SlotState, float]] = {(SlotState(6700), 0.0)}
    edge = set(seen)
    for _ in range(depth):
        found = set()
        for slot, now in edge:
            later = now + 100.0
            for event in EVENTS:
                try:
                    after, _actions = step(slot, event, later)
                except IllegalEvent:
                    continue
                found.add((after, later))
        edge = found - seen
        seen |= found
    return seen


REACHED = reachable(5)


def has_process(slot: SlotState) -> bool:
    return slot.pid != 0


def test_all_states_are_reached() -> None:
    assert {slot.state for slot, _now in REACHED} == set(SlotPhase)


def test_a_process_exists_in_the_states_that_say_so() -> None:
    for slot, _now in REACHED:
        if slot.state in (SlotPhase.RUNNING, SlotPhase.STOPPING):
            assert has_process(slot)
        if slot.state in (SlotPhase.EMPTY, SlotPhase.LOCALIZING, SlotPhase.BACKING_OFF, SlotPhase.BLOCKED):
            assert not has_process(slot)


def test_never_two_processes() -> None:
    for slot, now in REACHED:
        for event in EVENTS:
            try:
                after, actions = step(slot, event, now)
            except IllegalEvent:
                continue
            if any(isinstance(action, machine.StartWorker) for action in actions):
                assert not has_process(after)
            if has_process(slot) and not has_process(after):
                assert isinstance(event, machine.WorkerExited)
            for action in actions:
                if isinstance(action, machine.AskWorkerToStop | machine.TerminateWorker | machine.KillWorker):
                    assert action.pid == slot.pid


def test_whatever_waits_has_a_time_to_wake() -> None:
    for slot, _now in REACHED:
        if slot.state in (SlotPhase.BACKING_OFF, SlotPhase.STOPPING, SlotPhase.BLOCKED):
            assert math.isfinite(slot.due)


def test_an_unwanted_slot_comes_to_rest() -> None:
    for slot, now in REACHED:
        if slot.state is SlotPhase.STARTING and not has_process(slot):
            continue
        slot, _ = step(slot, machine.TopologyWanted(None), now)
        if slot.state is SlotPhase.STOPPING:
            slot, _ = step(slot, machine.WorkerExited(slot.pid, "exit code 0"), now)
        if slot.state is SlotPhase.BLOCKED:
            slot, _ = step(slot, machine.PortFree(), now)
        assert slot == SlotState(6700)


def test_an_unwanted_worker_is_killed_if_it_does_not_go() -> None:
    for slot, now in REACHED:
        if slot.state is not SlotPhase.STOPPING:
            continue
        pressed: list[machine.SlotAction] = []
        for _ in range(3):
            now = max(now, slot.due)
            slot, actions = step(slot, machine.Tick(), now)
            pressed += actions
        assert machine.KillWorker(PID) in pressed


def test_crashes_in_a_row_wait_ever_longer_up_to_the_limit() -> None:
    slot, now, waits = SlotState(6700), 0.0, []
    slot, _ = step(slot, machine.TopologyWanted("a"), now)
    for _ in range(10):
        if slot.state is not SlotPhase.STARTING:
            slot, _ = step(slot, machine.Localized("a"), now)
        slot, _ = step(slot, machine.WorkerStarted(PID), now)
        slot, _ = step(slot, machine.WorkerExited(PID, "exit code 1"), now)
        waits.append(slot.due - now if slot.state is SlotPhase.BACKING_OFF else 0.0)
        if slot.state is SlotPhase.BACKING_OFF:
            now = slot.due
            slot, _ = step(slot, machine.Tick(), now)
    assert waits == [0, 1, 2, 4, 8, 16, 32, 60, 60, 60]


@pytest.mark.parametrize("state", list(SlotPhase))
def test_what_the_table_does_not_hold_is_refused(state: SlotPhase) -> None:
    for slot, now in REACHED:
        if slot.state is not state:
            continue
        for event in EVENTS:
            if (state, type(event)) in TABLE or machine._late(slot, event):
                continue
            with pytest.raises(IllegalEvent):
                step(slot, event, now)


def test_start_timeouts_count_as_failures_but_cause_no_long_pause() -> None:
    slot, now = SlotState(6700, SlotPhase.STARTING, "a", "a"), 0.0
    for _ in range(6):
        slot, _ = step(slot, machine.WorkerStarted(PID), now)
        now += 120
        slot, _ = step(slot, machine.WorkerStalled(PID, "too slow", loading="model"), now)
        slot, _ = step(slot, machine.WorkerExited(PID, "signal 9"), now)
        now += 1
        if slot.state is SlotPhase.BACKING_OFF:
            slot, _ = step(slot, machine.Tick(), now)
            slot, _ = step(slot, machine.Localized("a"), now)
    assert (slot.crashes, slot.hung_in) == (6, "model")
    slot, _ = step(slot, machine.WorkerStarted(PID), now)
    assert step(slot, machine.WorkerReady(PID), now)[0].hung_in == ""


def test_a_completed_row_ends_a_series_of_fruitless_crashes() -> None:
    slot = SlotState(6700, SlotPhase.RUNNING, "a", "a", PID, crashes=3, fruitless_crashes=3)
    crashes = [machine.WorkerExited(PID, "SIGILL", in_row=True, has_completed_rows=has) for has in (False, True)]
    assert [step(slot, crash, 1.0)[0].fruitless_crashes for crash in crashes] == [4, 0]
