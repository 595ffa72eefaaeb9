"""The plan of an earlier release, whose bolts declare no facts, gets the same decisions about order as a new one."""

import pytest
from msgspec import structs

from kit.step_chains import STEPS, build_chain
from rainband import State, StatefulBolt, TopologyBuilder
from rainband.sources import IterableSpout
from rainband.topology.roles import OrderFacts
from rainband.topology.rules.older_plans import guess_facts
from rainband.topology.rules.row_order import find_breaks, find_needs, find_risks


@pytest.mark.slow
@pytest.mark.parametrize("end", ["upsert", "table"])
def test_guessed_facts_give_the_decisions_of_declared_ones(end):
    for step in STEPS:
        declared = build_chain([step], end, seed=1, tasks=2).plan.components
        undeclared = {name: structs.replace(bolt, order_facts=None) for name, bolt in declared.items()}
        for find in find_needs, find_risks, find_breaks:
            assert find(undeclared) == find(declared), step
        for bolt in declared.values():
            assert bolt.order_facts in (None, guess_facts(bolt)), step


class Newest(StatefulBolt):
    latest = State(None)
    state = State(None)

    def execute(self, tup):
        self.latest = tup["n"]


def test_the_names_of_a_users_states_declare_nothing():
    builder = TopologyBuilder("names")
    builder.set_spout("rows", IterableSpout([[1]], outputs=["n"]))
    builder.set_bolt("newest", Newest()).fields_grouping("rows", ["n"])
    assert builder.create_topology().plan.components["newest"].order_facts == OrderFacts()
