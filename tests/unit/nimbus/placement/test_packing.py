"""The search for a placement, against trying them all."""

from itertools import product
from random import Random

from rainband.nimbus.placement.packing import fits, pack
from rainband.records.placement import Executor, Slot


def executors(component, count, first=0, **need):
    return {Executor(component, n, n): need for n in range(first, first + count)}


def test_it_finds_a_placement_whenever_there_is_one():
    dice, found = Random(1), 0
    for _ in range(150):
        needs = {}
        for name in "xy":
            needs |= executors(name, dice.randint(1, 2), len(needs), cpu=dice.randint(0, 3), gpu=dice.randint(0, 1))
        free = {name: {"cpu": dice.randint(0, 5), "gpu": dice.randint(0, 2)} for name in "abc"}
        usable = dice.sample([Slot(name, port) for name in "abc" for port in (1, 2)], 4)
        workers = dice.randint(1, len(needs))
        every = [dict(zip(needs, slots, strict=True)) for slots in product(usable, repeat=len(needs))]
        sizes = {size for one in every if (size := len(set(one.values()))) <= workers and fits(needs, one, free)}
        packed = pack(needs, workers, dice.choice([{}, dice.choice(every)]), usable, free)
        assert bool(packed) == bool(sizes)
        if packed:
            found += 1
            assert packed in every
            assert fits(needs, packed, free)
            assert len(set(packed.values())) in (sizes & {workers} or sizes)
            assert pack(needs, workers, packed, usable, free) == packed
    assert 50 < found < 140


def test_the_few_large_hosts_are_found_among_many():
    free = {f"h{n:02}": {"cpu": 10 if n >= 48 else 5 + n / 100} for n in range(50)}
    packed = pack(executors("x", 200, cpu=0.1), 2, {}, [Slot(name, port) for name in free for port in (1, 2)], free)
    assert {slot.supervisor for slot in packed.values()} == {"h48", "h49"}


def test_no_search_is_repeated_and_a_hopeless_one_is_not_begun(monkeypatch):
    free = {f"h{n}": {"cpu": 5 + n / 100} for n in range(20)}
    usable = [Slot(name, 1) for name in free]
    packed = pack(executors("x", 20, cpu=3), 20, {}, usable, free)
    monkeypatch.delattr("rainband.nimbus.placement.packing.Packing")
    assert pack(executors("x", 20, cpu=3), 20, {}, usable, free) == packed != {}
    assert pack(executors("x", 20, cpu=3) | executors("y", 1, 20, cpu=4), 20, {}, usable, free) == {}
