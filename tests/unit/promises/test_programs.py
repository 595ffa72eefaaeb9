"""Programs for earlier releases keep working: the public surface may grow, but nothing in it goes or changes."""

import pkgutil

import msgspec
import pytest

from kit.releases import SURFACE, breaks, parse, surface_today
from rainband import Bolt, InvalidTopology, Spout, TopologyBuilder, complete_topology
from rainband.topology.checks.validate import plan_of
from rainband.topology.plan import Plan


def test_the_surface_has_only_grown():
    assert list(breaks(parse(SURFACE.read_text()), surface_today())) == []


def test_what_counts_as_a_break():
    before = parse("f | a | needs a | b=1\ng")
    assert list(breaks(before, parse("f | a | a=0 | b=1 | c=2\ng\nh"))) == []
    assert list(breaks(before, parse("f | a | b=2 | needs c"))) == ["f has lost b=1", "f now needs c", "g is gone"]


def test_paths_in_stored_pickles_resolve():
    paths = [name.split()[1] for name in parse(SURFACE.read_text()) if name.startswith("pickled ")]
    assert paths
    assert all(isinstance(pkgutil.resolve_name(path), type) for path in paths)


class Keys(Spout):
    outputs = ("key",)

    def next_tuple(self):
        for key in KEYS:
            self.emit([key], message_id=repr(key))
        self.finish()


class Where(Bolt):
    outputs = ("key", "task")

    def prepare(self, context):
        self.index = context.task_index

    def execute(self, tup):
        self.emit([tup["key"], self.index])


KEYS = ["rain", "größe", 17, -1, ("a", 1), None, "long" * 10]


def routing(config=None):
    builder = TopologyBuilder("routing", config=config)
    builder.set_spout("keys", Keys())
    builder.set_bolt("where", Where(), parallelism=8).fields_grouping("keys", ["key"])
    return builder.create_topology()


@pytest.mark.parametrize(("version", "tasks"), [(1, [5, 1, 3, 0, 7, 3, 7]), (2, [5, 4, 6, 5, 0, 2, 7])])
def test_in_a_stored_plan_keys_go_where_its_release_sent_them(version, tasks, monkeypatch):
    def as_stored(declaration):
        plan, replace = plan_of(declaration), msgspec.structs.replace
        where = replace(plan.components["where"], key_groups=512, has_fixed_groups=False)
        return replace(plan, components={**plan.components, "where": where}, hash_version=version, format=1)

    monkeypatch.setattr("rainband.topology.graph.plan_of", as_stored)
    assert dict(complete_topology(routing()).emitted("where")) == dict(zip(KEYS, tasks, strict=True))


@pytest.mark.parametrize("number", ["format", "hash_version"])
def test_the_plan_of_a_newer_release_is_refused(number):
    with pytest.raises(InvalidTopology, match=r"99 .*from a newer rainband"):
        Plan.decode(msgspec.structs.replace(routing().plan, **{number: 99}).encode())


def test_topology_exclusive_names_what_replaces_it(caplog):
    topology = routing({"topology.exclusive": True})
    assert "fencing_token" in caplog.text
    assert "fencing_token" in topology.warnings[0]
    assert complete_topology(topology).statistics.acked == len(KEYS)
