"""When a worker process may start another generation."""

from types import SimpleNamespace

import pytest

from rainband.records.placement import Assignment, Executor, Placement, Slot, TopologyStatus
from rainband.runtime.host.directories import NO_REUSE, forget_executing
from rainband.runtime.host.messages import Assign, CheckpointDone
from rainband.supervisor.slots import slot
from rainband.worker.process.reuse import ProcessReuse
from rainband.worker.shell import WorkerShell

SLOT = Slot("here", 6700)


def assignment(**fields):
    return Assignment("job-1-1", 1, TopologyStatus.ACTIVE, (Placement(Executor("bolt", 1, 1), SLOT, 1),), {}, **fields)


def process(home, wall=1000.0, generations=2):
    reuse = ProcessReuse(home, SLOT.port, SimpleNamespace(wall=lambda: wall))
    reuse.generations = generations
    return reuse


def test_a_failure_forbids_reuse_for_ten_minutes(tmp_path):
    assert process(tmp_path).note_error(OSError(98, "Address already in use"))
    assert not process(tmp_path, wall=1599).allows(assignment())
    assert process(tmp_path, wall=1601).allows(assignment())


def test_a_worker_with_surviving_spouts_leaves_only_after_a_failure_on_its_own_slot(tmp_path):
    neighbour = ProcessReuse(tmp_path, SLOT.port + 1, SimpleNamespace(wall=lambda: 1000.0))
    assert process(tmp_path).note_error(FileNotFoundError())
    assert not neighbour.allows(assignment())
    assert neighbour.allows(assignment(no_reuse_until=1600), has_survivors=True)
    assert not process(tmp_path, wall=1599).allows(assignment(), has_survivors=True)
    assert process(tmp_path, wall=1601).allows(assignment(), has_survivors=True)


def test_the_assignment_brings_a_failure_from_another_host(tmp_path):
    assert not process(tmp_path).allows(assignment(no_reuse_until=1001))
    assert process(tmp_path).allows(assignment(no_reuse_until=999))


@pytest.mark.parametrize(("error", "generations"), [(ConnectionRefusedError(), 2), (None, 2), (ValueError(), 1)])
def test_other_crashes_keep_the_fast_recovery(tmp_path, error, generations):
    assert not process(tmp_path, generations=generations).note_error(error)
    assert process(tmp_path).allows(assignment())


@pytest.mark.parametrize("end", ["hangs", "returns", "is killed from outside", "hangs at its first start"])
def test_a_prepare_that_never_returns_in_a_reused_process_is_a_failure(tmp_path, end):
    predecessor = process(tmp_path, generations=1 if end == "hangs at its first start" else 2)
    predecessor.note_opening(True)
    if end == "returns":
        predecessor.note_opening(False)
    if end == "is killed from outside":
        forget_executing(tmp_path, SLOT.port)
    for wall in (1000, 1100):
        process(tmp_path, wall, generations=0).check_predecessor()
    assert process(tmp_path).forbidden_until() == (1600 if end == "hangs" else 0)


def test_a_worker_that_leaves_confirms_no_checkpoint_of_the_next_generation():
    confirmed = []
    worker = SimpleNamespace(
        slot=SLOT,
        assignment=assignment(),
        find_survivors=lambda following: {},
        loop=SimpleNamespace(note_work=lambda now: None),
        keeper=SimpleNamespace(confirm=lambda message, now: confirmed.append(message)),
    )
    shell = WorkerShell(lambda *_: worker, lambda now: None, 1.0, may_reuse=lambda *_: False)
    shell.begin(assignment())
    shell.obey(Assign(assignment(generation=1)), 5.0)
    shell.obey(CheckpointDone(7), 5.0)
    assert (shell.needs_new_process, shell.is_finished(5.0), confirmed) == (True, True, [])


@pytest.mark.parametrize(("lived_s", "crashes"), [(1, 3), (100, 0)])
def test_asking_for_a_new_process_is_no_crash(lived_s, crashes):
    before = slot.SlotState(SLOT.port, slot.SlotPhase.RUNNING, "job", "job", pid=7, crashes=3, restarts=3)
    after, actions = slot.step(before, slot.WorkerExited(7, "exit code 93", is_planned=True), lived_s)
    assert (after.crashes, after.restarts, after.cause) == (crashes, 3, "")
    assert isinstance(actions[-1], slot.StartWorker)


def test_a_prepare_that_runs_on_another_slot_is_no_failure(tmp_path):
    process(tmp_path).note_opening(True)
    ProcessReuse(tmp_path, SLOT.port + 1, SimpleNamespace(wall=lambda: 1000.0)).check_predecessor()
    assert process(tmp_path).allows(assignment())


def test_a_damaged_record_or_an_unwritable_home_raises_nothing(tmp_path):
    record = tmp_path / NO_REUSE
    record.write_text("")
    assert process(tmp_path).allows(assignment())
    homeless = process(record)
    homeless.note_opening(True)
    assert homeless.note_error(ValueError())
