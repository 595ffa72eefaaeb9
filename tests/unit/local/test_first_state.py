"""A topology without state hands its positions and dead letters to one that has state."""

import pytest

from rainband import Bolt, LocalCluster, Refused, Sink, State, StatefulBolt, TopologyBuilder, Tumbling, WindowedBolt
from rainband.sources import IterableSpout


class Pass(Bolt):
    def execute(self, tup):
        if tup["key"] == "bad":
            raise ValueError("bad row")


class Count(StatefulBolt):
    times = State(0)

    def execute(self, tup):
        self.times += 1


class Broken(Count):
    def prepare(self, context):
        raise ValueError("does not start")


class Quiet(Sink):
    def write(self, tups, batch):
        pass


class Minutes(WindowedBolt):
    outputs = ("rows",)
    window = Tumbling(60)
    lateness_s = 0

    def execute_window(self, window):
        self.emit([len(window.tuples)])


def job(bolt, keys, spout="rows", tasks=1):
    rows = IterableSpout([(key,) for key in keys], outputs=["key"])
    rows.max_retries = 0
    builder = TopologyBuilder("job")
    builder.set_spout(spout, rows, tasks)
    builder.set_bolt("bolt", bolt).fields_grouping(spout, ["key"])
    return builder.create_topology()


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, record=True) as made:
        made.submit(job(Pass(), ["a", "bad", "a"])).wait_drained(60)
        yield made


@pytest.mark.parametrize("bolt", [Count(), Quiet(), Minutes()], ids=lambda bolt: type(bolt).__name__)
@pytest.mark.parametrize("tasks", [1, 2])
def test_the_first_state_or_sink_gets_only_the_new_rows(cluster, bolt, tasks):
    running = cluster.submit(job(bolt, ["a", "bad", "a", "b"], tasks=tasks), replace=True)
    running.wait_drained(60)
    assert running.executed("bolt") == [("b",)]


def test_dead_letters_pass_on_and_can_be_replayed(cluster):
    running = cluster.submit(job(Count(), ["a", "bad", "a"]), replace=True)
    running.wait_drained(60)
    assert (running.dead_letters().kept, running.statistics().dead_letters) == (1, 1)
    assert running.replay_dead_letters().replayed == 1
    running.wait_drained(60)
    assert running.state("bolt", "bad") == {"times": 1}


@pytest.mark.parametrize("first", [{"bolt": Broken()}, {"bolt": Count(), "active": False}], ids=["crashes", "inactive"])
def test_positions_outlast_a_first_version_with_state_that_reads_nothing(cluster, first):
    cluster.submit(job(first["bolt"], ["a", "bad", "a"]), replace=True, active=first.get("active", True))
    cluster.advance(5)
    running = cluster.submit(job(Count(), ["a", "bad", "a", "b"]), replace=True)
    running.wait_drained(120)
    assert running.executed("bolt") == [("b",)]


@pytest.mark.parametrize("bolt", [Pass(), Count()], ids=lambda bolt: type(bolt).__name__)
@pytest.mark.parametrize(
    ("options", "rows"), [({"rename_state": {"rows": "lines"}}, 1), ({"drop_state": ["rows"]}, 4), ({}, 4)]
)
def test_positions_can_be_renamed_and_dropped(cluster, bolt, options, rows):
    running = cluster.submit(job(bolt, "aaab", spout="lines"), replace=True, **options)
    running.wait_drained(60)
    assert len(running.executed("bolt")) == rows


def test_the_way_back_is_a_rollback_with_state(cluster):
    running = cluster.submit(job(Count(), ["a", "bad", "a", "b"]), replace=True)
    running.wait_drained(60)
    with pytest.raises(Refused, match="rollback --with-state"):
        running.rollback()
    running.rollback(with_state=True)
    running.wait_drained(60)
    assert running.executed("bolt") == []


def test_a_directory_of_state_takes_the_same_steps(tmp_path):
    steps = [
        (job(Pass(), "aa"), {}, 2),
        (job(Pass(), "aab", spout="lines"), {"rename_state": {"rows": "lines"}}, 1),
        (job(Count(), "aabc", spout="lines"), {}, 1),
    ]
    for topology, options, rows in steps:
        with LocalCluster(state=tmp_path, record=True) as cluster:
            running = cluster.submit(topology, **options)
            running.wait_drained(60)
            assert len(running.executed("bolt")) == rows
    with LocalCluster(state=tmp_path) as cluster:
        running = cluster.submit(job(Count(), "aabcc", spout="lines"))
        running.wait_drained(60)
        assert (running.state("bolt", "b"), running.state("bolt", "c")) == ({}, {"times": 2})
