"""What a station tells of its worker."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import cast

import msgspec
import pytest

from rainband.records.heartbeats import ErrorRecord, LinkCount, TaskCount, WorkerHeartbeat, WorkerState
from rainband.records.placement import Assignment, TopologyStatus
from rainband.runtime.host.directories import stacks_path
from rainband.runtime.host.messages import HeartbeatMessage, Hello, Loading, Stop
from rainband.supervisor.slots import slot
from rainband.supervisor.slots.slot import SlotTimeouts
from rainband.supervisor.slots.slot_controller import SlotController, StacksWanted, SupervisorServices

BEAT = WorkerHeartbeat("t-1", 6700, 7, 1, 1, WorkerState.RUNNING, tasks=(TaskCount(1, "a"), TaskCount(2, "a")))


@pytest.fixture
def controller(tmp_path: Path) -> SlotController:
    made = SlotController(6700, cast(SupervisorServices, SimpleNamespace(limits=SlotTimeouts())))
    made.slot = slot.SlotState(6700, slot.SlotPhase.RUNNING, "t-1", "t-1", 7)
    return made


def hear(controller: SlotController, beat: WorkerHeartbeat) -> WorkerHeartbeat:
    controller.receive(HeartbeatMessage(beat), 1.0)
    told = controller.report()
    assert told is not None
    return told


def test_positions_that_came_with_earlier_beats_are_kept(controller: SlotController) -> None:
    assert hear(controller, msgspec.structs.replace(BEAT, positions={1: b"1"})).positions == {1: b"1"}
    assert hear(controller, msgspec.structs.replace(BEAT, positions={2: b"2"})).positions == {1: b"1", 2: b"2"}
    assert hear(controller, msgspec.structs.replace(BEAT, positions={1: b"3"})).positions == {1: b"3", 2: b"2"}


def test_positions_of_tasks_that_left_are_not_kept(controller: SlotController) -> None:
    hear(controller, msgspec.structs.replace(BEAT, positions={1: b"1", 2: b"2"}))
    assert hear(controller, msgspec.structs.replace(BEAT, tasks=BEAT.tasks[:1])).positions == {1: b"1"}


def test_positions_of_another_process_are_not_kept(controller: SlotController) -> None:
    hear(controller, msgspec.structs.replace(BEAT, positions={1: b"1"}))
    assert hear(controller, msgspec.structs.replace(BEAT, incarnation=2)).positions == {}


def test_errors_that_have_no_room_go_with_the_next_report(controller: SlotController) -> None:
    errors = tuple(ErrorRecord("a", task, "h", 6700, 0.0, "error", "x" * 1000) for task in range(3))
    controller.receive(HeartbeatMessage(msgspec.structs.replace(BEAT, errors=errors)), 1.0)
    told = []
    for _ in range(3):
        report = controller.report(1500)
        assert report is not None
        told.append(report.errors)
        controller.report_delivered()
    assert told == [errors[:1], errors[1:2], errors[2:]]


def test_a_download_that_fails_is_an_error_of_its_topology(controller: SlotController) -> None:
    controller.supervisor = SimpleNamespace(limits=SlotTimeouts(), host="a", wall=lambda: 1.0)
    controller.feed(slot.LocalizeFailed("other-2", "no such topology"), 1.0)
    controller.feed(slot.LocalizeFailed("t-1", "disk full"), 1.0)
    (error,) = hear(controller, BEAT).errors
    assert error.error == "the supervisor cannot fetch its code or state: disk full"


def test_what_was_not_answered_is_told_again(controller: SlotController) -> None:
    errors = tuple(ErrorRecord("a", task, "h", 6700, 0.0, "error", "x" * 1000) for task in range(2))
    controller.receive(HeartbeatMessage(msgspec.structs.replace(BEAT, errors=errors)), 1.0)
    for room, count in ((1500, 1), (1500, 1), (5000, 2)):
        report = controller.report(room)
        assert report is not None
        assert report.errors == errors[:count]


@pytest.mark.parametrize("written", ["in execute", ""])
def test_stacks_are_awaited_from_a_worker_that_gets_the_processor_late(controller, tmp_path, written):
    answers = []
    controller.supervisor.disk = SimpleNamespace(home=lambda topology: tmp_path)
    controller.supervisor.collect_answer = lambda port, answer: answers.append(answer.text)
    controller.process = SimpleNamespace(send_signal=lambda number: None)
    controller.stacks = StacksWanted(0.0, tokens={"token"})
    controller.collect_stacks(1.0)
    controller.collect_stacks(3.0)
    stacks_path(tmp_path, 6700).write_text(written)
    controller.collect_stacks(4.0)
    assert answers == [written or "the worker did not respond"]


@pytest.mark.parametrize("phase", [slot.SlotPhase.STARTING, slot.SlotPhase.RUNNING])
def test_the_start_timeout_applies_to_each_prepare(controller, phase):
    controller.slot = slot.SlotState(6700, phase, "t-1", "t-1", 7)
    for now in (0.0, 90.0, 180.0):
        controller.tick(now)
        controller.receive(Loading(7, "model"), now)
    controller.receive(Loading(6, "of an earlier process"), 200.0)
    controller.tick(299.0)
    assert not controller.slot.killed
    controller.tick(300.0)
    assert controller.slot.killed
    assert "'model'" in controller.slot.cause


def test_a_slow_import_is_reported_before_the_first_heartbeat(controller):
    controller.supervisor = SimpleNamespace(limits=SlotTimeouts(), host="a", memory_mb=None)
    controller.receive(Loading(7, "model"), 0.0)
    assert controller.report() is None
    controller.check_worker(2.0)
    assert (controller.report().state, controller.report().loading) == (WorkerState.STARTING, "model")
    assert hear(controller, BEAT).loading == ""


def test_a_worker_that_does_not_belong_on_the_slot_is_stopped(controller):
    sent = []
    controller.supervisor.disk = SimpleNamespace(memory=SimpleNamespace(workers={}))
    controller.supervisor.send = lambda port, message: sent.append((port, message))
    controller.receive(Hello(6700, pid=8, incarnation=2, topology_id="t-1"), 1.0)
    assert sent == [(6700, Stop(drain=False))]


@pytest.mark.parametrize("status", ["ACTIVE", "INACTIVE", "REBALANCING", "SAVING", "KILLED"])
@pytest.mark.parametrize(
    ("before", "after", "is_progress"),
    [
        ({}, {}, False),
        ({}, {"links": (LinkCount("b:6700", 2, 1, 1),)}, True),
        ({}, {"idle": True}, True),
        ({"pending": 2}, {"pending": 1}, True),
        ({"in_flight": 2}, {"in_flight": 1}, True),
        ({"tasks": (TaskCount(1, "a", queued=1),)}, {}, True),
    ],
)
def test_a_pause_hears_at_once_of_a_worker_that_settles(controller, status, before, after, is_progress):
    controller.supervisor.assignment = lambda topology_id: Assignment(topology_id, 1, TopologyStatus(status), (), {})
    for _ in range(10):  # a trickle of rows leaves a worker idle at each heartbeat
        hear(controller, msgspec.structs.replace(BEAT, **before))
    controller.changed = False
    hear(controller, msgspec.structs.replace(BEAT, **after))
    assert controller.changed == (is_progress and "ACTIVE" not in status)


@pytest.mark.parametrize("is_heard_after_exit", [False, True])
def test_the_last_errors_of_a_run_are_not_charged_to_the_next(controller, is_heard_after_exit):
    supervisor = controller.supervisor
    supervisor.host = "a"
    supervisor.assignment = supervisor.localize = supervisor.send = lambda *arguments: None
    controller.held = object()  # so that it binds no port
    old_error = ErrorRecord("a", 1, "h", 6700, 0.0, "KeyError: 'CHF'")
    last_beat = HeartbeatMessage(msgspec.structs.replace(BEAT, state=WorkerState.DRAINING, errors=(old_error,)))
    controller.feed(slot.TopologyWanted("t-2"), 1.0)
    if not is_heard_after_exit:
        controller.receive(last_beat, 1.0)
        assert controller.report() is None
    controller.feed(slot.WorkerExited(7, "exit code 0"), 2.0)
    if is_heard_after_exit:
        controller.receive(last_beat, 2.0)
    new_error = ErrorRecord("a", 1, "h", 6700, 3.0, "TypeError")
    controller.receive(HeartbeatMessage(msgspec.structs.replace(BEAT, topology_id="t-2", errors=(new_error,))), 3.0)
    assert controller.report().errors == (new_error,)
