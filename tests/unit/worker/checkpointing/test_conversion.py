"""An operator converts its restored state in steps, before its task takes any input."""

from collections import Counter

import pytest

from rainband import LocalCluster, Operator, State, StatefulBolt, TopologyBuilder
from rainband.sources import IterableSpout

KEYS = ["a", "b", "c", "d"]
STEPS = 3
CALLS = Counter()
FAILING = set()
SEEN = []


class Stepping(Operator):
    def _list_keys_to_convert(self):
        return KEYS

    def _convert_restored(self):
        (key,) = self.bolt.key
        if self.bolt.steps == STEPS:
            return False
        self.bolt.steps += 1
        if (key, self.bolt.steps) in FAILING:
            raise ValueError("cannot convert")
        CALLS[key] += 1
        return True

    def receive(self, tup):
        SEEN.append((tup["key"], self.bolt.steps))


class Stepper(StatefulBolt, operator=Stepping):
    steps = State(0)


@pytest.fixture(autouse=True)
def clear():
    for collection in (CALLS, FAILING, SEEN):
        collection.clear()


def build(tasks):
    builder = TopologyBuilder("job")
    builder.set_spout("keys", IterableSpout([{"key": key} for key in KEYS], outputs=["key"]))
    builder.set_bolt("stepper", Stepper(), tasks).fields_grouping("keys", ["key"])
    return builder.create_topology()


@pytest.mark.parametrize("tasks", [1, 3])
def test_each_key_is_converted_by_its_own_task_before_any_row(tasks):
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(build(tasks)).wait_drained(60)
    assert dict.fromkeys(KEYS, STEPS) == CALLS
    assert sorted(SEEN) == [(key, STEPS) for key in KEYS]


@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 1}], ids=["in memory", "on disk"])
def test_a_failing_step_holds_the_input_and_a_restore_continues_there(config):
    FAILING.add(("b", 2))
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(1).with_config(config))
        cluster.advance(20)
        assert any("cannot convert" in str(error) for error in running.errors())
        assert SEEN == []
        cluster.kill_worker("stepper")
        FAILING.clear()
        running.wait_drained(120)
    assert dict.fromkeys(KEYS, STEPS) == CALLS
    assert sorted(SEEN) == [(key, STEPS) for key in KEYS]
