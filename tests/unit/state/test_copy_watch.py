"""A State that takes most of a busy task's time to copy is named, with the kind of state to use instead."""

import pytest

from rainband import State, StatefulBolt
from rainband.cli.text.monitor_text import explanations
from rainband.core.metrics.summary import component_statistics
from rainband.records.heartbeats import TaskCount
from rainband.records.statistics import Statistics
from rainband.state.backend.binding import bind_tables
from rainband.state.backend.copy_watch import CopyWatch
from rainband.state.backend.tables import Call
from rainband.streams.running.with_state import MapWithState


class Model:
    """Each copy advances the clock by a millisecond."""

    now = 0.0

    def __deepcopy__(self, memo):
        Model.now += 0.001
        return Model()


class Keep(StatefulBolt):
    def __init__(self, default, shared=False):
        self.state = State(default, shared=shared)


def finding(bolt, work_s=0.0, idle_s=0.0, clock=lambda: Model.now):
    call, start = Call("keep"), Model.now
    watch = CopyWatch(bolt, bind_tables(bolt, call), 1, clock)
    for _ in range(300):
        call.begin("ann", 0.0)
        if bolt.state is None:
            bolt.state = Model()
        Model.now += work_s
        call.commit()
    execute_s = Model.now - start
    Model.now += idle_s
    return watch.check(execute_s)


@pytest.mark.parametrize(
    ("bolt", "cure"),
    [
        (Keep(Model()), "Make it an InPlaceState"),
        (Keep([Model()]), "Make it a ListState"),
        (Keep({1: Model()}), "Make it a MapState"),
        (Keep({Model()}), "Make its members the keys of a MapState"),
        (Keep(Model(), shared=True), "Move its items to a MapState"),
        (MapWithState(max, None, None), "Pass in_place=True"),
    ],
)
def test_the_monitor_names_the_state_and_a_cure_that_fits(bolt, cure):
    keep = component_statistics("keep", "bolt", 1, [TaskCount(1, "keep", slow_state=finding(bolt))], [], {})
    [text] = explanations(Statistics("job", components={"keep": keep}))
    assert text.startswith(f"`keep` spends most of its time copying its state 'state'. {cure}")


def test_a_task_that_is_mostly_idle_or_busy_with_other_work_is_not_reported():
    assert finding(Keep(Model()), idle_s=3) == finding(Keep(Model()), work_s=0.002) == ""


@pytest.mark.parametrize(("default", "most"), [(0, 2), ([], 40)])
def test_fast_state_rarely_reads_the_clock(default, most):
    reads = []
    finding(Keep(default), clock=lambda: reads.append(1) or 0.0)
    assert len(reads) <= most
