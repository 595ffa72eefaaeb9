"""The shortcuts of `ListState` and `MapState` give what a list and a dict give."""

import copy
import random

import pytest

from rainband import ListState, MapState, StateRefused
from rainband.state.backend.binding import bind_tables
from rainband.state.backend.tables import Call


def bound(state):
    bolt, call = type("Keep", (), {"kept": state})(), Call("keep")
    return bolt, call, bind_tables(bolt, call)["kept"]


def edit(items, dice):
    number = dice.randrange(-6, 7)
    match dice.randrange(8):
        case 0:
            del items[:number]
        case 1:
            items.insert(number, number)
        case 2 if items:
            items[number % len(items)] = [number]
        case 3:
            return items[number : dice.randrange(-6, 9) : dice.choice([1, 1, 2, -1])]
        case 4:
            return list(reversed(items))
        case _:
            items.append(number)
    return None


def edit_while_iterating(items, dice):
    seen = [edit(items, dice), edit(items, dice)]
    for item in items:
        if isinstance(item, list):
            item[0] += 1
        seen += [item, dice.random() < 0.3 and edit(items, dice)]
    return seen


@pytest.mark.parametrize("seed", range(5))
def test_a_list_can_be_trimmed_sliced_and_changed_while_it_is_iterated(seed):
    (bolt, call, _), kept, dice = bound(ListState()), [], random.Random(seed)
    for _ in range(100):
        call.begin("ann", 0.0)
        working, twin = copy.deepcopy(kept), copy.copy(dice)
        assert edit_while_iterating(bolt.kept, dice) == edit_while_iterating(working, twin)
        if dice.random() < 0.2:
            call.rollback()
        else:
            call.commit()
            kept = working


def test_trimming_renews_the_time_to_live_even_if_it_drops_nothing():
    bolt, call, _ = bound(ListState(ttl_s=10))
    for time in (0.0, 8.0, 16.0):
        call.begin("ann", time)
        bolt.kept.extend([] if time else [1])
        del bolt.kept[:-5]
        assert bolt.kept == [1]
        call.commit()


@pytest.mark.parametrize("kind", [ListState, MapState])
def test_an_iterator_ends_with_its_call(kind):
    bolt, call, _ = bound(kind())
    call.begin("ann", 0.0)
    bolt.kept = {1: 1, 2: 2}
    call.commit()
    call.begin("ann", 0.0)
    next(items := iter(bolt.kept))
    call.commit()
    with pytest.raises(StateRefused):
        next(items)


@pytest.mark.parametrize("seed", range(3))
def test_a_map_counts_and_iterates_only_entries_that_have_not_expired(seed):
    (bolt, call, table), dice = bound(MapState(ttl_s=30)), random.Random(seed)
    for clock in range(150):
        call.begin("ann", float(clock + dice.randrange(9)))
        entries = bolt.kept
        if clock == 90:
            entries.clear()
            assert not entries
        entries.update({dice.randrange(80): clock, dice.randrange(80): [clock]})
        entries.pop(dice.randrange(80), None)
        alive = {key: entries[key] for key in range(80) if key in entries}
        assert (len(entries), dict(entries.items())) == (len(alive), alive)
        assert list(entries.values()) == [alive[key] for key in entries]
        call.commit() if dice.random() < 0.9 else call.rollback()
        table.expire(float(clock))
