"""The limits on confirmed rows, against simple models of bolts and sinks."""

import pytest

from rainband.worker.trees.read_ahead import ROWS_MIN, ReadAhead, WriteAhead

TIMEOUT_S = 30.0


def run_step(limit, row_s, rounds):
    """Each round reads all that it may, for a step that takes one row after the other."""
    for _ in range(rounds):
        rows = limit.room(0)
        limit.turn_finished(rows, rows, rows * row_s)


def run_sink(limit, fixed_s, row_s, writes, first=ROWS_MIN):
    """Each batch is gathered during the write of the one before. Returns their sizes."""
    sizes = [first]
    for _ in range(writes):
        rows = sizes[-1]
        sizes.append(limit.unwritten_max(rows) - rows)
        limit.batch_written(rows, fixed_s + rows * row_s)
    return sizes


@pytest.mark.parametrize(("row_s", "rows"), [(0.00001, 100_000), (0.001, 1000), (0.02, 50), (5.0, ROWS_MIN)])
def test_a_spout_reads_a_second_of_work_ahead(row_s, rows):
    limit = ReadAhead(TIMEOUT_S)
    run_step(limit, row_s, rounds=15)
    assert limit.size == pytest.approx(rows, abs=1)


def test_a_longer_message_timeout_raises_the_limit():
    limit = ReadAhead(10 * TIMEOUT_S)
    run_step(limit, 0.02, rounds=15)
    assert limit.size == pytest.approx(500, abs=1)


def test_the_limit_falls_as_soon_as_a_slower_turn_has_finished():
    limit = ReadAhead(TIMEOUT_S)
    run_step(limit, 0.001, rounds=15)
    run_step(limit, 0.02, rounds=1)
    assert limit.size == pytest.approx(50, abs=1)


def test_a_trickle_does_not_lower_the_limit_of_a_fast_step():
    limit = ReadAhead(TIMEOUT_S)
    run_step(limit, 0.001, rounds=15)
    limit.turn_finished(1, 1, 0.001)
    assert limit.size == pytest.approx(1000, abs=1)


def test_a_spout_waits_for_room_for_more_than_a_few_rows():
    limit = ReadAhead(TIMEOUT_S)
    limit.size = 800
    assert [limit.room(rows) for rows in (0, 700, 701, 800, 5000)] == [800, 100, 0, 0, 0]


def test_bolts_that_hold_rows_get_more_however_long_they_take():
    limit = ReadAhead(TIMEOUT_S)
    held = 0
    while held < 300:
        assert limit.room(held) > 0
        held = min(300, held + limit.room(held))
        limit.queues_drained(held)
    limit.turn_finished(300, 300, 10.0)
    assert limit.room(0) >= 300


def test_a_batch_fills_up_within_a_few_slow_calls():
    limit = ReadAhead(TIMEOUT_S, batch_rows=1000)
    sizes = []
    for _ in range(5):
        rows = min(1000, limit.room(0))
        sizes.append(rows)
        limit.queues_drained(rows)
        limit.turn_finished(rows, rows, 5.0)
    assert sizes[2:] == [1000] * 3
    assert limit.size <= 1500


def test_rows_that_were_held_in_an_outage_are_forgotten():
    limit = ReadAhead(TIMEOUT_S)
    limit.queues_drained(1000)
    run_step(limit, 0.02, rounds=15)
    assert limit.size == pytest.approx(50, abs=1)


@pytest.mark.parametrize(("row_s", "rows"), [(0.002, 500), (0.02, 50), (0.5, 2 * ROWS_MIN)])
def test_a_batch_of_a_slow_sink_has_a_second_of_work_or_few_rows(row_s, rows):
    sizes = run_sink(WriteAhead(TIMEOUT_S), fixed_s=0.0, row_s=row_s, writes=10)
    assert max(sizes) == pytest.approx(rows, abs=1)


def test_a_fast_sink_has_room_after_a_few_writes():
    assert run_sink(WriteAhead(TIMEOUT_S), fixed_s=0.005, row_s=0.00001, writes=4)[-1] > 50_000


@pytest.mark.parametrize("first", [1, ROWS_MIN])
@pytest.mark.parametrize("fixed_s", [0.5, 3.0, 60.0])
def test_batches_grow_quickly_if_each_write_is_slow_whatever_its_size(fixed_s, first):
    sizes = run_sink(WriteAhead(TIMEOUT_S), fixed_s, row_s=0.00001, writes=7, first=first)
    assert sizes[3] >= 300
    assert sizes[7] >= 30_000


def test_batches_also_grow_if_no_rows_are_gathered_during_a_write():
    limit = WriteAhead(TIMEOUT_S)
    for _ in range(4):
        limit.batch_written(limit.unwritten_max(0), 3.0)
    assert limit.size > 10_000


def test_a_sink_spends_most_of_its_time_on_rows():
    sizes = run_sink(WriteAhead(TIMEOUT_S), fixed_s=0.8, row_s=0.001, writes=10)
    assert sizes[-2:] == pytest.approx([3200, 3200], abs=1)


def test_two_batches_fit_into_the_wait_of_a_kill():
    sizes = run_sink(WriteAhead(TIMEOUT_S), fixed_s=5.0, row_s=0.01, writes=10)
    assert 2 * (5.0 + 0.01 * max(sizes)) < TIMEOUT_S


def test_a_slow_first_write_misleads_the_limit_only_briefly():
    limit = WriteAhead(TIMEOUT_S)
    limit.batch_written(ROWS_MIN, 2.0 + ROWS_MIN * 0.05)
    sizes = run_sink(limit, fixed_s=0.0, row_s=0.05, writes=10, first=2 * ROWS_MIN)
    assert max(sizes) <= 320
    assert max(sizes[-2:]) < 150


def test_a_trickle_does_not_lower_the_limit_of_a_sink():
    limit = WriteAhead(TIMEOUT_S)
    run_sink(limit, fixed_s=3.0, row_s=0.00001, writes=7)
    size = limit.size
    for rows in (17, 1, 20):
        limit.batch_written(rows, 3.2)
    assert limit.size == size


def test_batches_grow_again_after_each_write_has_become_slow():
    limit = WriteAhead(TIMEOUT_S)
    run_sink(limit, fixed_s=0.01, row_s=0.00001, writes=3)
    assert run_sink(limit, fixed_s=3.0, row_s=0.00001, writes=30, first=1000)[-1] > 100_000


def run_batch_step(limit, call_s, rounds):
    """Return the limits above a step whose queue never drains. But for the first, each row waits for two calls."""
    sizes = []
    for number in range(rounds):
        rows = limit.room(0)
        limit.turn_finished(rows, rows, 2 * call_s if number else call_s)
        sizes.append(limit.size)
    return sizes


def test_a_step_whose_calls_are_slow_whatever_their_size_gets_two_batches_and_keeps_them():
    sizes = run_batch_step(ReadAhead(TIMEOUT_S, batch_rows=1000), call_s=1.5, rounds=20)
    assert sizes[4:] == [2000] * 16


def test_slow_calls_raise_no_limit_without_a_batch_step():
    assert run_batch_step(ReadAhead(TIMEOUT_S), call_s=1.5, rounds=5) == [ROWS_MIN] * 5


@pytest.mark.parametrize("row_s", [0.002, 0.02, 0.05, 0.1, 0.2, 0.3])
def test_a_step_that_is_slow_per_row_gets_more_rows_at_most_once_beside_a_batch_step(row_s):
    limit = ReadAhead(TIMEOUT_S, batch_rows=1000)
    work_s = []
    for _ in range(30):
        run_step(limit, row_s, rounds=1)
        work_s.append(limit.size * row_s)
    assert max(work_s) <= TIMEOUT_S / 4
    assert max(work_s[10:]) == pytest.approx(max(1.0, ROWS_MIN * row_s), abs=row_s)
