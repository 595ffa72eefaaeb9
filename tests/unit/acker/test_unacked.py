"""Which rows a checkpoint shows as processed, also after restores."""

import pytest

from rainband.acker.unacked import RootReport, UnackedRows, first_label
from rainband.worker.flow.wire import IdBuffer, roots_by_tuple

INPUT = first_label(3, in_batches=False)
BATCHES = first_label(3, in_batches=True)


@pytest.fixture
def rows():
    rows = UnackedRows()
    rows.message_ids.update({1: "a", 2: "b", 3: "c"})
    return rows


def complete(rows, number, saved=None, dead_lettered=()):
    rows.take_snapshot(number)
    rows.reports.append(RootReport(number, saved or {}, list(dead_lettered)))
    return rows.confirm(number)


def test_a_row_after_the_snapshot_is_not_acked(rows):
    rows.take_snapshot(1)
    rows.message_ids[4] = "d"
    assert rows.confirm(1) == (["a", "b", "c"], [])
    assert rows.return_to(1) == ["d"]


def test_fail_waits_for_the_other_tuples_of_its_row(rows):
    assert complete(rows, 1, {INPUT: [(1, (2,))]}, dead_lettered=[2]) == (["a", "c"], [])
    assert complete(rows, 2) == ([], ["b"])
    assert not rows.dead_lettered


def test_only_dead_letters_up_to_the_checkpoint_count(rows):
    rows.reports += [RootReport(1, {INPUT: [(1, (3,))]}, [1]), RootReport(3, {}, [2])]
    assert complete(rows, 2, {INPUT: [(1, (2,))]}) == (["c"], ["a"])
    rows.return_to(2)
    assert complete(rows, 3) == (["b"], [])


def test_labels_lead_to_their_rows_through_several_restores(rows):
    complete(rows, 1, {INPUT: [(2, (1,)), (1, (99,)), (1, (2,))], BATCHES: [(1, (3,))]})
    assert rows.return_to(1) == rows.return_to(1) == []
    assert complete(rows, 2, {BATCHES: [(1, (INPUT + 3,)), (1, (INPUT + 1,))]}) == (["c"], [])
    rows.return_to(2)
    assert complete(rows, 3, dead_lettered=[BATCHES]) == (["a"], ["b"])


def test_a_new_spout_waits_for_all_restored_tuples(rows):
    assert complete(rows, 5, {INPUT: [(1, (INPUT + 7,))]}) == ([], [])
    rows.return_to(5)
    assert complete(rows, 6, {BATCHES: [(1, (INPUT,))]}) == ([], [])
    assert rows.fruitless_checkpoints == 2
    assert complete(rows, 7) == (["a", "b", "c"], [])
    assert rows.fruitless_checkpoints == 0


def test_a_return_to_an_older_checkpoint_repeats_all_unacked_rows(rows):
    complete(rows, 5, {INPUT: [(1, (1, 2))]})
    assert rows.confirm(2) == ([], [])
    assert rows.return_to(2) == ["a", "b"]


def test_tuples_in_flight_have_all_their_roots():
    runs = IdBuffer()
    for root, length in [(200, 1), (100, 2), (0, 1)]:
        runs.add_run(root, length, 0)
    assert roots_by_tuple(runs.take(), {0: [300], 2: 0}) == [(200, 300), (100,), (100,), (200, 300)]


def test_the_labels_of_an_older_checkpoint_may_stand_for_any_row(rows):
    complete(rows, 5)
    rows.return_to(2)
    rows.message_ids[4] = "d"
    assert complete(rows, 6, {INPUT: [(1, (INPUT,))]}) == ([], [])


def test_a_confirmation_keeps_what_the_next_checkpoint_needs(rows):
    for number, roots in (1, (2, 3)), (2, (3,)):
        rows.take_snapshot(number)
        rows.reports.append(RootReport(number, {INPUT: [(1, roots)]}, []))
    assert [rows.confirm(number) for number in (1, 1, 2)] == [(["a"], []), ([], []), (["b"], [])]
    assert not rows.reports


def test_a_snapshot_of_the_previous_generation_acks_nothing(rows):
    complete(rows, 1, {INPUT: [(1, (2,))]})
    rows.take_snapshot(2)
    rows.return_to(1)
    assert rows.confirm(2) == ([], [])


def test_a_checkpoint_is_fruitless_only_if_rows_wait_and_none_gets_a_verdict(rows):
    counts = []
    for number, roots in enumerate([(1, 2, 3), (2, 3), (3,), (), ()]):
        complete(rows, number, {INPUT: [(1, roots)]}, dead_lettered=[2])
        counts.append(rows.fruitless_checkpoints)
    assert counts == [1, 0, 0, 0, 0]
