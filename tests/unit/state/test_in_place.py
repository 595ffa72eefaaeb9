"""An InPlaceState gives what a State gives, without a copy for each call."""

import operator
import random
from itertools import count

import pytest

from rainband import InPlaceState, State, StateRefused, ValueRefused
from rainband.state.backend.binding import bind_tables
from rainband.state.backend.tables import Call
from rainband.state.rows import rows_of
from rainband.topology.tuples import Source, Tuple


def bound(state):
    bolt, call = type("Keep", (), {"kept": state})(), Call("keep")
    return bolt, call, bind_tables(bolt, call)["kept"]


def apply_each(bolt, call, elements):
    results = []
    for element in elements:
        call.begin("ann", 0.0)
        results.append(bolt.kept.apply(element))
        call.commit()
    return results


def fail_after(bolt, call, element):
    call.begin("ann", 0.0)
    bolt.kept.apply(element)
    call.rollback()


def append(items, number):
    items.append(number)
    if number % 11 == 0:
        raise ValueError("half done")
    if number % 13 == 0:
        items.clear()
    return items, items


def history(seed, in_place):
    """Everything that calls, readers and checkpoints see in a random run."""
    dice, seen, saved = random.Random(seed), [], {}
    options = {"ttl_s": dice.choice([None, 4]), "merge": operator.add}
    bolt, call, table = bound(InPlaceState([], append, **options) if in_place else State([], **options))

    def act(action, number):
        if action == "apply" and in_place:
            seen.append(bolt.kept.apply(number))
        elif action == "apply":
            bolt.kept = append(bolt.kept[:], number)[0]
            seen.append(bolt.kept[:])
        elif action == "get":
            seen.append(bolt.kept.get() if in_place else bolt.kept[:])
        elif action == "assign":
            bolt.kept = [number]
        elif action == "delete":
            del bolt.kept
        elif options["ttl_s"] is None:  # an assignment renews all records of a State that the call has read
            call.enter(number % 2 or None) if action == "enter" else table.join(None, 1)

    for time in range(120):
        call.begin(dice.randrange(2), float(time))
        fails = dice.random() < 0.1
        for action in dice.choices(["apply"] * 15 + ["get", "assign", "delete", "enter", "join"], k=dice.randrange(4)):
            try:
                act(action, dice.randrange(99))
            except ValueError:
                fails = fails or dice.random() < 0.5  # otherwise the bolt catches it
        call.rollback() if fails else call.commit()
        table.expire(float(time))
        seen.append([table.shown(row) for row in (0, 1, (0, 1), (1, 1))])
        if dice.random() < 0.1:
            saved.update({row[0]: row[1:] for row in rows_of(table.rows.take(99))})
            # Expired rows may be deleted at different moments.
            seen.append({key: row for key, row in saved.items() if len(row) == 1 or (row and time - row[1] < 4)})
            table.rows.confirm()
            table.flush()
            table.rows.take_snapshot(dice.random() < 0.3)
            seen.append(options["ttl_s"] or table.rows.size)
    return seen


@pytest.mark.parametrize("seed", range(20))
def test_random_calls_give_what_a_state_gives(seed):
    assert history(seed, in_place=True) == history(seed, in_place=False)


@pytest.mark.parametrize("changes", [True, False])
def test_one_copy_serves_all_calls_until_a_snapshot(changes):
    given = []

    def note(items, number):
        given.append(items)
        items += [number] if changes else []
        return items, None

    bolt, call, table = bound(InPlaceState([], note))
    apply_each(bolt, call, range(100))
    table.flush()
    apply_each(bolt, call, range(100))
    assert len(set(map(id, given))) <= 4  # the first call of a key stores its value at once


def test_elements_and_results_share_nothing_with_the_state():
    def mark(rows, row):
        rows.append(row)
        row["marks"] += 1
        return rows, row

    bolt, call, table = bound(InPlaceState([], mark))
    row = {"marks": 0}
    for result in apply_each(bolt, call, [row] * 3):
        result.clear()
    row["marks"] = 7
    fail_after(bolt, call, row)
    assert table.shown("ann") == [{"marks": 1}] * 3


def test_nan_and_the_time_of_a_tuple_count_as_deterministic():
    source = Source("rows", "default", 1, ("tags",), wall=map(float, count()).__next__)
    bolt, call, table = bound(InPlaceState([], lambda times, tup: ([*times, tup.time], (tup, float("nan")))))
    apply_each(bolt, call, [Tuple((["a"],), source)] * 3)
    fail_after(bolt, call, Tuple(([],), source))
    assert table.shown("ann") == [0, 1, 2]


def test_a_rollback_that_gives_other_results_is_never_saved():
    numbers = count()
    bolt, call, table = bound(InPlaceState(0, lambda total, number: (total + number, next(numbers))))
    apply_each(bolt, call, [1, 2])
    with pytest.raises(StateRefused, match=r"'keep' cannot roll back .* 'kept'.* returned 3 instead of 1"):
        fail_after(bolt, call, 3)
    with pytest.raises(StateRefused):
        table.flush()


def test_an_unstorable_part_fails_the_first_call_of_a_key_or_else_the_snapshot():
    bolt, call, table = bound(InPlaceState([], lambda items, item: ([*items, item], None)))
    with pytest.raises(ValueRefused, match="'kept'"):
        apply_each(bolt, call, [lambda: 0])
    apply_each(bolt, call, [1, lambda: 0])
    with pytest.raises(ValueRefused, match="'kept'"):
        table.flush()


def test_the_log_is_bounded_without_snapshots():
    bolt, call, table = bound(InPlaceState(0, lambda total, image: (total + 1, None)))
    apply_each(bolt, call, [bytes(1 << 20)] * 100)
    assert table.shown("ann") == 100
    assert sum(len(draft.elements) for draft in table.drafts.values()) <= 16


@pytest.mark.parametrize("slip", [len, bool, list, lambda kept: kept.add(1), lambda kept: 1 in kept])
def test_using_the_object_directly_is_explained(slip):
    bolt, _, _ = bound(InPlaceState(set(), append))
    with pytest.raises(StateRefused, match=r"self\.kept\.apply\(element\)"):
        slip(bolt.kept)


def test_the_function_must_return_a_pair():
    bolt, call, _ = bound(InPlaceState(set(), set.add))
    with pytest.raises(TypeError, match="'kept' returned None, but must return a pair"):
        apply_each(bolt, call, [1])
