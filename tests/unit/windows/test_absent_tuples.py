"""Reading `window.tuples` in a bolt that defines `execute` gives one notice."""

import copy
import pickle

import pytest

from rainband import Sessions, Sliding, TopologyBuilder, Tumbling, WindowedBolt, run_topology
from rainband.sources import IterableSpout
from rainband.topology.absent_tuples import AbsentTuples


class Size(WindowedBolt):
    outputs = ("size",)
    lateness_s = 0

    def __init__(self, window):
        self.window = window

    def execute_window(self, window):
        self.emit([len(window.tuples)])


class SizeWithExecute(Size):
    def execute(self, tup):
        pass


def run(bolt):
    builder = TopologyBuilder("sizes")
    builder.set_spout("rows", IterableSpout([(1,), (200,)], outputs=["at"], event_time="at"))
    builder.set_bolt("size", bolt).global_grouping("rows")
    result = run_topology(builder.create_topology())
    return set(result.emitted("size")), [error.error for error in result.errors()]


@pytest.mark.parametrize("window", [Tumbling(60), Sliding(60, 30), Sessions(10)])
def test_only_a_bolt_with_execute_gets_the_notice(window):
    assert run(Size(window)) == ({(1,)}, [])
    sizes, (notice,) = run(SizeWithExecute(window))
    assert sizes == {(0,)}
    assert "window.tuples is always empty, because SizeWithExecute defines execute" in notice


def test_they_can_be_emitted():
    class Forward(SizeWithExecute):
        def execute_window(self, window):
            self.emit([window.tuples])

    emitted, (notice,) = run(Forward(Tumbling(60)))
    assert emitted == {((),)}
    assert "window.tuples is always empty" in notice


@pytest.mark.parametrize(
    "read", [len, list, sorted, sum, lambda tuples: tuples[-3:], lambda tuples: 1 in tuples, lambda t: [*reversed(t)]]
)
def test_the_first_read_gives_a_notice(read):
    notices = []
    tuples = AbsentTuples("Size", notices.append)
    assert [read(tuples), read(tuples)] == [read(())] * 2
    assert len(notices) == 1


def test_tests_and_copies_give_none():
    notices = []
    tuples = AbsentTuples("Size", notices.append)
    assert not tuples
    assert tuples == ()
    assert type(copy.deepcopy(tuples)) is type(pickle.loads(pickle.dumps(tuples))) is tuple
    assert notices == []
