"""The book of a ReliableSpout: replay with growing delays, dead letters, lowest unfinished position."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rainband.errors import EmitRefused
from rainband.worker.spouts.unfinished import UnfinishedRows


def book(max_retries: int = 3) -> UnfinishedRows:
    return UnfinishedRows(max_retries, 1.0, 4.0, unfinished_max=3)


def test_replays_after_delays_that_double_up_to_the_limit_then_gives_up() -> None:
    kept = book(max_retries=4)
    kept.emitted("a", (1,), "default")
    now = 0.0
    delays = []
    while kept.failed("a", now, 0.0) is None:
        due = kept.next_due()
        assert kept.due(due - 0.001) is None
        assert kept.due(due) == ("a", kept.rows["a"])
        delays.append(due - now)
        now = due
    assert delays == [1.0, 2.0, 4.0, 4.0]
    letter, values = kept.replace_by_dead_letter("a", "failed")
    assert values == ("a", "default", (1,), 4, "failed")
    assert letter in kept.rows


@pytest.mark.parametrize("dice", [0.5, 0.999])
def test_delays_are_a_little_longer_by_chance_but_never_above_the_limit(dice: float) -> None:
    kept = book(max_retries=4)
    kept.emitted("a", (1,), "default")
    delays = []
    while kept.failed("a", 0.0, dice) is None:
        delays.append(kept.next_due())
        kept.due(delays[-1])
    assert delays == [1.0 * (1.0 + 0.1 * dice), 2.0 * (1.0 + 0.1 * dice), 4.0, 4.0]


def test_a_dead_letter_is_replayed_without_limit() -> None:
    kept = book(max_retries=0)
    kept.emitted("a", (1,), "default")
    assert kept.failed("a", 0.0, 0.0) is not None
    letter, _ = kept.replace_by_dead_letter("a", "failed")
    for _ in range(10):
        assert kept.failed(letter, 0.0, 0.0) is None
        assert kept.due(1e9) is not None
    kept.acked(letter)
    assert not kept.rows


def test_what_was_lost_with_a_process_is_replayed_at_once_and_not_counted() -> None:
    kept = book(max_retries=1)
    kept.emitted("a", (1,), "default")
    for _ in range(5):
        kept.lost("a", 10.0)
        assert kept.due(10.0) is not None
    assert kept.rows["a"].retries == 0
    assert kept.replayed == 5


@pytest.mark.parametrize("message_id", [None, "twice"])
def test_ids_must_be_there_and_differ(message_id: str | None) -> None:
    kept = book()
    kept.emitted("twice", (1,), "default")
    with pytest.raises(EmitRefused):
        kept.emitted(message_id, (2,), "default")
    assert list(kept.rows) == ["twice"]


@pytest.mark.slow
@given(st.lists(st.integers(0, 3), min_size=1, max_size=20), st.randoms(use_true_random=False))
def test_seeking_the_lowest_position_never_loses_a_row(rows_per_call: list[int], random) -> None:  # type: ignore[no-untyped-def]
    kept = book()
    open_ids: list[tuple[int, int]] = []
    for position, rows in enumerate(rows_per_call):
        kept.begin(position)
        for row in range(rows):
            kept.emitted((position, row), (row,), "default")
            open_ids.append((position, row))
        kept.end()
        if open_ids and random.random() < 0.6:
            kept.acked(open_ids.pop(random.randrange(len(open_ids))))
        unfinished, lowest = kept.lowest_position()
        assert unfinished == bool(open_ids)
        if unfinished:
            assert lowest == min(position for position, _ in open_ids)


def test_rows_that_are_lost_again_keep_their_first_order() -> None:
    kept = book()
    for name in "abcd":
        kept.emitted(name, (name,), "default")
    kept.repeat("abcd", 1.0)
    assert [kept.due(1.0) for _ in range(2)] == [("a", kept.rows["a"]), ("b", kept.rows["b"])]
    kept.repeat("ab", 2.0)  # another process has died before c and d were emitted again
    assert [found[0] for _ in range(4) if (found := kept.due(2.0))] == ["a", "b", "c", "d"]
    assert {row.retries for row in kept.rows.values()} == {0}


def test_finished_calls_take_no_memory_though_nobody_asks_for_the_position() -> None:
    """With state, positions are saved in checkpoints, which do not ask for the lowest one."""
    kept = book()
    for number in range(100):
        kept.begin(number)
        kept.emitted(number, (number,), "default")
        kept.end()
        kept.acked(number)
    assert len(kept.segments) <= 1


def test_a_new_generation_counts_only_the_replays_of_rows_that_had_failed():
    kept = book()
    for name in "failed", "lost", "covered":
        kept.emitted(name, (1,), "default")
    kept.failed("failed", 0.0, 0.0)
    kept.repeat(["lost"], 0.0)
    assert [(name, row.retries) for name, row in iter(lambda: kept.due(9.0), None)] == [("failed", 1), ("lost", 0)]


def test_a_refused_row_holds_back_the_position_until_its_letter_is_acked():
    kept = book()
    kept.begin(7)
    letter, _ = kept.refused("a", (1,), "default", "too large")
    kept.end()
    assert kept.lowest_position() == (True, 7)
    kept.acked(letter)
    assert kept.lowest_position() == (False, None)
