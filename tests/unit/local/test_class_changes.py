"""After any series of deploys that change classes, state on disk and in memory are what the manual says."""

import os
import sys
import types
from random import Random
from typing import NamedTuple

import pytest

from kit.pieces import tiny_pieces
from rainband import ListState, LocalCluster, MapState, ReliableSpout, State, StatefulBolt, TopologyBuilder
from rainband.errors import Refused
from rainband.local import engine
from rainband.runtime.checkpoints.disk.database_tables import DatabaseTable
from rainband.worker.checkpointing.restore.savepoints import check_savepoint

IMPORTS = "import attrs, msgspec, pydantic, typing\nfrom dataclasses import *\nfrom enum import *\n"
HEADS = {
    "dataclass": "@dataclass\nclass Cart:",
    "attrs": "@attrs.define(slots=False)\nclass Cart:",
    "slots": "@attrs.define\nclass Cart:",
    "pydantic": "class Cart(pydantic.BaseModel):",
    "struct": "class Cart(msgspec.Struct):",
    "tuple": "class Cart(typing.NamedTuple):",
}
SETSTATE = """
 def __setstate__(self, state):
  state = state[1] if isinstance(state, tuple) else state.get("__dict__", state)
  state = {{**state, {new!r}: 100 * state[{old!r}]}} if {old!r} in state else state
  self.__init__(**{{name: state[name] for name in {names!r} if name in state}})
"""
MEMORY_MB = {"memory": None, "disk": 1}
SEEDS = 120 if os.environ.get("RAINBAND_LONG") else len(HEADS)
script = []


class Script(ReliableSpout):
    """The rows are evaluated by the code that runs."""

    outputs = ("key", "value")
    next = 0

    def next_tuple(self):
        if self.next < len(script):
            key, value = script[self.next]
            self.emit([evaluated(key), value], message_id=self.next)
            self.next += 1

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Keep(StatefulBolt):
    value = State(None)

    def execute(self, tup):
        self.value = evaluated(tup["value"])


class KeepsEntries(StatefulBolt):
    value = MapState()

    def execute(self, tup):
        self.value.update(evaluated(tup["value"]))


class KeepsItems(StatefulBolt):
    value = ListState()

    def execute(self, tup):
        self.value.extend(evaluated(tup["value"]))


def evaluated(text):
    return eval(text, vars(sys.modules["models"]))  # noqa: S307 - the text is in this file


@pytest.fixture
def cluster():
    script.clear()
    with tiny_pieces(), LocalCluster(virtual_clock=True, supervisors=1, slots=2, check_values=False) as made:
        yield made


@pytest.fixture
def deploy(cluster, monkeypatch):
    """Old and new code share this process. The new classes take over once the old version has saved its state."""

    def deploy(source, place, bolt=Keep, tasks=2, **options):
        module = types.ModuleType("models")

        def import_new_classes():
            monkeypatch.setitem(sys.modules, "models", module)
            exec(IMPORTS + source, vars(module))

        def check_with_new_classes(*given):
            import_new_classes()
            return check_savepoint(*given)

        monkeypatch.setattr(engine, "check_savepoint", check_with_new_classes)
        if "models" not in sys.modules:
            import_new_classes()
        config = {"topology.state.memory.mb": MEMORY_MB[place], "topology.checkpoint.interval.secs": 0.1}
        builder = TopologyBuilder("job", config)
        builder.set_spout("script", Script())
        builder.set_bolt("keep", bolt(), parallelism=tasks).fields_grouping("script", ["key"])
        running = cluster.submit(builder.create_topology(), replace=True, **options)
        cluster.advance(0.2)
        return running

    return deploy


def add(cluster, *rows):
    script.extend(rows)
    cluster.advance(0.2)


class Version(NamedTuple):
    """`defaults` are by field. `conversion` names a field of euros, and the field of cents that replaces it."""

    defaults: dict
    conversion: tuple = ()

    def source(self, family):
        text = HEADS[family] + "".join(f"\n {name}: int = {value}" for name, value in self.defaults.items())
        if self.conversion:
            text += SETSTATE.format(old=self.conversion[0], new=self.conversion[1], names=list(self.defaults))
        return text

    def loads(self, fields):
        """What the manual says."""
        if self.conversion and self.conversion[0] in fields:
            fields = {**fields, self.conversion[1]: 100 * fields[self.conversion[0]]}
        return {name: fields.get(name, default) for name, default in self.defaults.items()}

    def changed(self, random, can_convert):
        names = random.sample("abc", random.randint(1, 2))
        defaults = {name: random.randrange(9) for name in names}
        gone = sorted(self.defaults.keys() - names)
        if gone and can_convert and random.random() < 0.5:
            return Version(defaults, (gone[0], names[0]))
        if gone and defaults.keys() - self.defaults.keys():  # that would be refused as a renamed field
            return Version(self.defaults | defaults)
        return Version(defaults)


@pytest.mark.slow
@pytest.mark.parametrize("place", MEMORY_MB)
@pytest.mark.parametrize("seed", range(SEEDS))
def test_disk_and_memory_follow_any_series_of_changes(cluster, deploy, seed, place):
    random, family = Random(seed), list(HEADS)[seed % len(HEADS)]
    version, expected = Version({"a": 0, "b": 0}), {}
    for turn in range(5):
        running = deploy(version.source(family), place, tasks=random.randint(1, 2))
        expected = {key: version.loads(fields) for key, fields in expected.items()}
        for key in (turn, random.randrange(9)):
            expected[key] = {name: random.randrange(10, 99) for name in version.defaults}
            script.append((str(key), f"[Cart(**{expected[key]})]"))
        cluster.advance(0.2)
        carts = {(key,): {"value": evaluated(f"[Cart(**{fields})]")} for key, fields in expected.items()}
        assert dict(running.scan("keep")) == carts, (turn, version)
        version = version.changed(random, can_convert=family not in ("struct", "tuple"))


def test_only_a_deploy_that_changes_a_stored_class_rewrites_the_rows(cluster, deploy, monkeypatch):
    def load(self, block, load=DatabaseTable.load):
        loaded.extend(block.values)
        load(self, block)

    loaded, cart = [], "@dataclass\nclass Cart:\n a: int"
    monkeypatch.setattr(DatabaseTable, "load", load)
    deploy(cart, "disk")
    add(cluster, ("1", "Cart(1)"))
    deploy(f"{cart}\n def show(self): pass\nclass Other(Enum): A = 1", "disk")
    assert not loaded
    deploy(f"{cart}; b: int = 0", "disk")  # the version before it has pickled no Cart, but knows of the class
    assert loaded


@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_a_field_that_may_have_been_renamed_is_refused(cluster, deploy, storage):
    deploy("@dataclass\nclass Cart: euros: int", storage)
    add(cluster, ("1", "Cart(5)"))
    with pytest.raises(Refused, match=r"Cart has lost euros, and gained cents.*__setstate__"):
        deploy("@dataclass\nclass Cart: cents: int = 0", storage)
    assert len(cluster.topology("job").versions()) == 1


@pytest.mark.parametrize(
    ("old", "item", "new", "problem"),
    [
        ("class A(Enum): X = 1", "A.X", "class A(Enum): Y = 1", "no longer has the member X"),
        ("class A(Enum): X = 1; Y = 2", "{A.X: 1, A.Y: 2}", "class A(Enum): X = 1; Y = 1", "are equal in the new code"),
    ],
)
@pytest.mark.parametrize("place", MEMORY_MB)
def test_later_edits_of_a_list_do_not_hide_an_item_that_no_longer_fits(cluster, deploy, place, old, item, new, problem):
    deploy(old, place, KeepsItems)
    add(cluster, ("1", f"[{item}, *range(2000)]"))
    for _ in range(9):
        add(cluster, ("1", "[0]"))
    with pytest.raises(Refused, match=problem):
        deploy(new, place, KeepsItems)


ACCOUNT = "@dataclass(frozen=True)\nclass Account:\n number: int"
REGIONS = f"{ACCOUNT}; region: str", "Account(7, 'eu')", "Account(7, 'us')"
MERGES = {
    "a field is removed": (*REGIONS, ACCOUNT),
    "a field is not compared": (*REGIONS, f"{ACCOUNT}; region: str = field(compare=False)"),
    "a named tuple": (
        "class A(typing.NamedTuple): x: int; y: int",
        "A(1, 2)",
        "A(1, 3)",
        "class A(typing.NamedTuple): x: int",
    ),
    "an alias": ("class A(Enum): X = 1; Y = 2", "(A.X, 1)", "(A.Y, 1)", "class A(Enum): X = 1; Y = 1"),
    "a plain key": ("class A(IntEnum): X = 1", "A.X", "2", "class A(IntEnum): X = 2"),
}


@pytest.mark.parametrize("place", MEMORY_MB)
@pytest.mark.parametrize("merge", MERGES)
def test_a_deploy_under_which_two_keys_become_equal_is_refused(cluster, deploy, merge, place):
    old, one, other, new = MERGES[merge]
    deploy(old, place)
    add(cluster, (one, "100"))
    add(cluster, (other, "20"))
    with pytest.raises(Refused, match=r"the keys .* and .* in 'keep.value' are equal in the new code"):
        deploy(new, place)
    assert cluster.topology("job").statistics().status == "ACTIVE"


@pytest.mark.parametrize(("bolt", "value"), [(KeepsEntries, "{%s: 1, %s: 2}"), (Keep, "[Box({%s: 1, %s: 2})]")])
def test_the_keys_of_a_stored_dict_may_not_become_equal_either(cluster, deploy, bolt, value):
    box = "\n@dataclass\nclass Box: entries: dict"
    deploy(REGIONS[0] + box, "disk", bolt)
    add(cluster, ("1", value % REGIONS[1:]))
    with pytest.raises(Refused, match=r"Account\(number=7, region='eu'\).* of a stored dict in 'keep.value' are equal"):
        deploy(ACCOUNT + box, "disk", bolt)


@pytest.mark.parametrize("place", MEMORY_MB)
def test_keys_that_stay_apart_may_lose_a_field(cluster, deploy, place):
    deploy(REGIONS[0], place)
    for row in [(REGIONS[1], "1"), (REGIONS[1], "None"), (REGIONS[2], "2"), (REGIONS[2], "3"), ("Account(8, '')", "4")]:
        add(cluster, row)
    running = deploy(ACCOUNT, place)
    assert [running.state("keep", evaluated(f"Account({number})")) for number in (7, 8)] == [{"value": 3}, {"value": 4}]


@pytest.mark.parametrize("place", MEMORY_MB)
def test_keys_that_cannot_be_loaded_can_be_skipped(cluster, deploy, place):
    deploy(ACCOUNT, place)
    add(cluster, ("Account(7)", "1"), ("2", "2"))
    running = deploy(f"{ACCOUNT}; region: str", place, skip_unloadable=True)
    assert dict(running.scan("keep")) == {(2,): {"value": 2}}


@pytest.mark.slow
@pytest.mark.parametrize("change", [f"{ACCOUNT}; region: str", "class Other: pass"], ids=["a new field", "no class"])
@pytest.mark.parametrize("place", MEMORY_MB)
def test_the_key_of_a_long_list_that_cannot_be_loaded_is_refused_or_skipped(cluster, deploy, place, change):
    deploy(ACCOUNT, place, KeepsItems)
    add(cluster, ("Account(7)", "range(2000)"), ("Account(8)", "[1]"), ("2", "range(100)"))
    for _ in range(9):
        add(cluster, ("Account(7)", "[0]"))
    with pytest.raises(Refused, match=r"'keep.value' cannot be loaded"):
        deploy(change, place, KeepsItems)
    running = deploy(change, place, KeepsItems, skip_unloadable=True)
    assert dict(running.scan("keep")) == {(2,): {"value": list(range(100))}}


def test_a_list_in_pieces_loses_only_the_item_that_cannot_be_loaded(cluster, deploy):
    deploy(ACCOUNT, "disk", KeepsItems)
    add(cluster, ("1", "[*range(20), Account(7), *range(20, 40)]"))
    running = deploy("class Other: pass", "disk", KeepsItems, skip_unloadable=True)
    assert running.state("keep", 1) == {"value": list(range(40))}


def test_the_keys_of_lists_in_pieces_may_not_become_equal(cluster, deploy):
    deploy(REGIONS[0], "disk", KeepsItems)
    add(cluster, (REGIONS[1], "range(40)"), (REGIONS[2], "range(40)"))
    with pytest.raises(Refused, match=r"the keys Account.* and Account.* in 'keep.value' are equal in the new code"):
        deploy(ACCOUNT, "disk", KeepsItems)


@pytest.mark.parametrize("value", ["{Account(7): 1}", "{1: 1, (Account(7),): 1}", "{Account(7)}"])
def test_a_key_inside_a_value_that_cannot_be_loaded_is_refused(cluster, deploy, value):
    deploy(ACCOUNT, "memory")
    add(cluster, ("1", value))
    with pytest.raises(Refused, match=r"Account.owner has no default"):
        deploy(f"{ACCOUNT}; owner: str", "memory")


def write_in_separate_edits(cluster, *names):
    add(cluster, ("1", "dict.fromkeys(range(300), 'x' * 300_000)"), ("2", "{0: 0}"))
    for name in ["0"] * 9 + list(names):
        add(cluster, ("1", f"{{{name}: 1}}"))


@pytest.mark.parametrize("merge", ["a field is removed", "a named tuple", "an alias"])
def test_names_in_different_edits_of_a_map_may_not_become_equal(cluster, deploy, merge):
    old, name, other, new = MERGES[merge]
    deploy(old, "memory", KeepsEntries)
    write_in_separate_edits(cluster, name, other)
    with pytest.raises(Refused, match=r"the keys .* and .* of a stored dict in 'keep.value' are equal"):
        deploy(new, "memory", KeepsEntries)


def test_the_names_of_an_edited_map_can_gain_a_field_or_be_skipped(cluster, deploy):
    deploy(ACCOUNT, "memory", KeepsEntries)
    write_in_separate_edits(cluster, "Account(7)", "Account(8)", "Account(7)")
    running = deploy(f"{ACCOUNT}; region: str = 'eu'", "memory", KeepsEntries)
    assert list(running.state("keep", 1)["value"])[300:] == evaluated("[Account(7), Account(8)]")
    write_in_separate_edits(cluster, "Account(7)", "Account(9)")
    running = deploy(f"{ACCOUNT}; owner: str", "memory", KeepsEntries, skip_unloadable=True)
    assert running.state("keep", 2) == {"value": {0: 0}}
