"""Checkpoints save only the edits of large maps, and a restore gives what a plain dict would have, in its order."""

import asyncio
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import Enum
from random import Random
from uuid import UUID

import pytest

from kit.placed import LONG
from kit.saved_tables import SavedTable
from rainband import LocalCluster, MapState, ReliableSpout, State, StatefulBolt, TopologyBuilder, Tuple
from rainband.runtime.checkpoints import file_chain
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.state import map_edits
from rainband.state.backend.collections import MapTable
from rainband.state.backend.drafts import Draft, MapDrafts
from rainband.state.backend.tables import FOREVER, Call

ON_DISK = {"topology.state.memory.mb": 1}


class Colour(Enum):
    RED = 1


@dataclass(frozen=True)
class Product:
    number: float
    colour: Colour = Colour.RED


@dataclass(frozen=True)
class Labelled:
    label: str = field(compare=False)


@dataclass(frozen=True, eq=False)
class Unique:
    number: int


def make_maps(ttl_s=FOREVER, shared=False):
    return SavedTable(MapTable("items", Call("bolt"), ttl_s, shared))


def fill(content, **options):
    maps = make_maps(**options)
    maps.chain.number = 1023  # past the first chains, which are short
    with maps.of("ann") as entries:
        entries.update(content)
    maps.checkpoint()
    return maps


def edit(entries, seed):
    dice = Random(seed)
    for _ in range(dice.randint(1, 3)):
        number = dice.randrange(30)
        name = dice.choices([number, float(number), str(number), (number, "x"), Colour.RED], [20, 20, 20, 20, 1])[0]
        action = dice.randrange(100)
        if action < 45:
            entries[name] = dice.choice([seed, [seed]])
        elif action < 53:
            entries.update(dict.fromkeys(range(number, number + 20), seed))
        elif action < 68:
            entries.pop(name, None)
        elif action < 80 and name in entries:
            entries[name] = entries.pop(name)
        elif action < 84 and entries:
            entries.popitem()
        elif action == 99:
            entries.clear()
        elif isinstance(entries.get(name), list):
            entries[name].append(seed)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(200 if LONG else 6))
def test_a_restore_gives_the_maps_of_the_snapshot(seed, monkeypatch):
    """Calls go on while files are written, and checkpoints are abandoned, fail, or are never confirmed."""
    monkeypatch.setattr(map_edits, "LARGE_FROM", 8)
    if seed % 2:
        monkeypatch.setattr(file_chain, "MIRRORED_BYTES", 200)
        monkeypatch.setattr(file_chain, "QUIET_SHARE", 1e9)
    dice = Random(seed)
    expires = seed % 3 == 2
    maps = make_maps(40.0 if expires else FOREVER)
    dicts = {"ann": {}, "ben": {}}
    time = 0

    def make_calls():
        nonlocal time
        for _ in range(dice.randrange(3)):
            time += 1
            maps.table.expire(float(time))
            key = dice.choice(list(dicts))
            with maps.of(key, float(time)) as entries:
                edit(entries, 10_000 * seed + time)
                if dice.random() < 0.1:
                    maps.call.rollback()
                else:
                    edit(dicts[key], 10_000 * seed + time)

    for _ in range(120):
        make_calls()
        expected = {key: (deepcopy(entries), {}) for key, entries in dicts.items() if entries}
        if expires:
            expected = {key: maps.table.map_copied(maps.table.rows.row(key)) for key in maps.table.rows.keys()}
        if maps.write_unreliably(dice, make_calls):
            assert repr(sorted(maps.restored().items())) == repr(sorted(expected.items()))
            make_calls()
            if dice.random() < 0.8:
                maps.confirm()


@pytest.mark.parametrize("ttl_s", [FOREVER, 60.0])
@pytest.mark.parametrize("make_name", [str, lambda n: (n, UUID(int=n)), lambda n: datetime.fromtimestamp(n, UTC)])
def test_a_checkpoint_has_only_the_changed_entries(make_name, ttl_s):
    maps = fill({make_name(n): n for n in range(1000)}, ttl_s=ttl_s)
    with maps.of("ann") as entries:
        entries[make_name(1000)] = entries.pop(make_name(5))
        expected = list(entries.items())
    assert maps.checkpoint() < 500
    assert list(maps.restored()["ann"][0].items()) == expected
    with pytest.raises(DamagedFile, match="changes of a large map"):
        maps.records(names=maps.chain.files[1:])


@pytest.mark.parametrize("name", [float("nan"), (1, float("nan")), Tuple.of([1], ["id"])])
def test_a_name_that_differs_from_its_copy_stays_deleted(name):
    maps = fill(dict.fromkeys([name, *range(300)]))
    with maps.of("ann") as entries:
        del entries[name]
    maps.checkpoint()
    assert list(maps.restored()["ann"][0]) == list(range(300))


@pytest.mark.parametrize(
    ("name", "is_edit"),
    [
        (Colour.RED, True),
        ((1, Product(1)), True),
        (Product(float("nan")), False),
        (Labelled(""), False),
        (Unique(1), False),
    ],
)
def test_a_name_of_a_users_class_is_saved_as_an_edit_if_its_copies_are_equal(name, is_edit):
    maps = fill(dict.fromkeys([name, *range(300)], 0))
    with maps.of("ann") as entries:
        entries[name] = 1
    assert (maps.checkpoint() < 700) == is_edit
    assert list(maps.restored()["ann"][0].values()) == [1] + [0] * 300


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("read", [lambda entries: entries[0], lambda entries: next(iter(entries.values()))])
def test_a_change_inside_a_stored_tuple_is_saved_with_the_map(read, is_async):
    maps = fill({n: Tuple.of([[n]], ["tags"]) for n in range(300)})
    drafts = MapDrafts(maps.table, lambda: 0.0)
    with maps.of("ann") as entries:
        draft = Draft({"items": drafts.take_original()})
        view = draft.read(drafts)
        read(view if is_async else entries)["tags"].append("paid")
        drafts.commit(draft)
        del entries[7]
    assert maps.checkpoint() < 500
    assert maps.restored()["ann"][0][0]["tags"] == [0, "paid"]


@pytest.mark.parametrize("options", [{}, {"ttl_s": 60.0}, {"shared": True}])
def test_an_async_call_copies_only_a_map_that_can_change_meanwhile(options):
    maps = make_maps(**options)
    with maps.of("ann") as entries:
        assert (MapDrafts(maps.table, lambda: 0.0).take_original() is not entries.row) == bool(options)


class Numbers(ReliableSpout):
    outputs = ("key", "number")
    number = 0
    count = 0

    def next_tuple(self):
        if self.number < Numbers.count:
            self.emit([self.number % 2, self.number], message_id=self.number)
            self.number += 1

    def position(self):
        return self.number

    def seek(self, position):
        self.number = position


class Edit(StatefulBolt):
    entries = MapState()
    has_failed = False

    def __init__(self, declaration):
        self.entries = declaration

    def execute(self, tup):
        edit(self.entries, tup["number"])
        if tup["number"] % 37 == 36 and not self.has_failed:
            self.has_failed = True
            self.entries["never"] = True
            raise ValueError("on purpose")


class AsyncEdit(Edit):
    async def execute(self, tup):
        await asyncio.sleep(0)
        super().execute(tup)


def build(bolt, config, shared, tasks=1):
    builder = TopologyBuilder(
        "job", {"topology.checkpoint.interval.secs": 0.5, "topology.spout.wait.ms": 100, **config}
    )
    builder.set_spout("numbers", Numbers())
    declarer = builder.set_bolt("edit", bolt, parallelism=tasks)
    if shared:
        declarer.all_grouping("numbers")
    else:
        declarer.fields_grouping("numbers", ["key"])
    return builder.create_topology()


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setattr(map_edits, "LARGE_FROM", 8)
    monkeypatch.setattr(Numbers, "count", 0)
    with LocalCluster(virtual_clock=True, raise_errors=False, seed=1) as cluster:
        yield cluster


def check_entries(running, shared):
    dicts = {}
    for number in range(Numbers.count):
        edit(dicts.setdefault(() if shared else (number % 2,), {}), number)
    for key, entries in dicts.items():
        assert repr(running.state("edit", *key).get("entries", {})) == repr(entries)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(30 if LONG else 3))
def test_maps_equal_dicts_through_kills_deploys_and_rescalings(cluster, seed):
    dice = Random(seed)
    shared = seed % 3 == 2
    for turn in range(4):
        bolt = dice.choice([Edit, AsyncEdit])(MapState(shared=shared))
        config = {"topology.workers": dice.randint(1, 2), **(ON_DISK if turn == 2 else {})}
        running = cluster.submit(build(bolt, config, shared, tasks=dice.randint(1, 3)), replace=turn > 0)
        kill_at = dice.randrange(3, 10)
        for step in range(12):
            Numbers.count += dice.randint(1, 8)
            cluster.advance(0.4)
            if step == kill_at:
                cluster.kill_worker("edit")
                cluster.advance(8)
        cluster.advance(6)
        check_entries(running, shared)


@pytest.mark.slow
@pytest.mark.parametrize("shared", [False, True])
def test_large_maps_move_from_their_edits_to_the_disk(cluster, shared):
    in_memory = build(Edit(MapState(shared=shared)), {}, shared)
    on_disk = build(Edit(State({}, shared=True) if shared else MapState()), ON_DISK, shared)
    for count, topology in (1, in_memory), (61, in_memory), (62, on_disk):
        running = cluster.submit(topology, replace=count > 1)
        Numbers.count = count
        cluster.advance(4)
        check_entries(running, shared)
