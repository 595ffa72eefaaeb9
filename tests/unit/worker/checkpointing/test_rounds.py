"""The phases of one checkpoint in a worker, and the times at which the next one begins."""

from math import inf

import pytest

from rainband.errors import StoreError
from rainband.runtime.checkpoints.snapshot import Snapshot
from rainband.state.fingerprints import StoredClasses
from rainband.worker.checkpointing.rounds import COPYING, DELAYED, FAILED, WRITING, WRITTEN, Round
from rainband.worker.checkpointing.schedule import GIVE_UP_S, RETRY_S, CheckpointSchedule


class SlowFiles:
    """Storage whose writes end when the test says so."""

    def __init__(self):
        self.begun = []
        self.ended = []
        self.error = None

    def write(self, name, content):
        self.begun.append(name)

    def written(self, name):
        if self.error is not None:
            raise self.error
        return name in self.ended

    def when_written(self, name, wake):
        pass


def make_round(*steps, phase=COPYING):
    return Round(Snapshot(1, True, 0.0, 0.0, StoredClasses().reducers), iter(steps), phase)


def advance(current, files, steps_max=1):
    current.continue_writing(files, steps_max, lambda: None)
    return current.phase


def test_a_round_writes_one_piece_at_a_time():
    files = SlowFiles()
    current = make_round(None, ("first", b""), None, ("last", b""))
    assert [advance(current, files) for _ in range(3)] == [COPYING, WRITING, WRITING]
    assert files.begun == ["first"]
    files.ended.append("first")
    assert [advance(current, files) for _ in range(2)] == [COPYING, WRITING]
    assert current.is_open
    files.ended.append("last")
    assert advance(current, files) == WRITTEN
    assert not current.is_open


def test_a_delayed_round_writes_nothing():
    files = SlowFiles()
    current = make_round(("first", b""), phase=DELAYED)
    assert advance(current, files) == DELAYED
    assert current.is_open
    assert not files.begun


def test_a_round_writes_no_more_after_a_failure():
    files = SlowFiles()
    current = make_round(("first", b""), ("last", b""))
    advance(current, files)
    files.error = StoreError("the disk is full")
    with pytest.raises(StoreError):
        advance(current, files)
    assert advance(current, files) == FAILED
    assert not current.is_open
    assert files.begun == ["first"]


def test_the_next_checkpoint_waits_for_the_confirmation_and_then_for_the_interval():
    schedule = CheckpointSchedule(interval_s=2.0)
    schedule.note_snapshot(10.0, is_last_confirmed=True)
    schedule.note_written()
    assert schedule.wakes_at(10.5) == 10.0 + GIVE_UP_S
    schedule.note_confirmed(least_s=0.0)
    assert schedule.wakes_at(10.5) == 12.0
    schedule.paced_at = 11.0
    assert [schedule.wakes_at(now) for now in (10.5, 11.0, 12.0)] == [11.0, 12.0, inf]


def test_a_failed_checkpoint_is_repeated_even_without_new_work():
    schedule = CheckpointSchedule(interval_s=60.0)
    schedule.cover(0)
    schedule.note_failed(10.0)
    assert schedule.wakes_at(10.0) == 10.0 + RETRY_S
    assert schedule.work_covered != 0
