"""Runs a source under a bolt that keeps its rows, in virtual time."""

from rainband import Bolt, ListState, StatefulBolt, TopologyBuilder, Tumbling, complete_topology
from rainband.streams import StreamBuilder


class Keep(StatefulBolt):
    rows = ListState()

    def execute(self, tup):
        self.rows.append(tup.values)


class WriteIds(Bolt):
    def __init__(self, path):
        self.path = path

    def execute(self, tup):
        with self.path.open("a") as file:
            file.write(f"{tup[0]}\n")


def keeping(spout, tasks=1, config=None, bolt=None, holds_at_gaps=False):
    """Most tests of a source check how it goes on after a gap, so by default the topology does not hold there."""
    builder = TopologyBuilder("reading", config={"topology.checkpoint.interval.secs": 0.2, **(config or {})})
    builder.set_spout("rows", spout, parallelism=tasks)
    builder.set_bolt("keep", bolt or Keep()).global_grouping("rows")
    topology = builder.create_topology()
    return topology if holds_at_gaps else topology._accepting_gaps()


def note_row(seen, row):
    return [*seen, row["id"]], None


def keeping_by_key(spout, keys, parallelism=3):
    """A stream for `-p`, whose step `seen` keeps the ids of the rows in the order of their arrival, by id % keys."""
    builder = StreamBuilder("keeping", {"topology.parallelism": parallelism, "topology.checkpoint.interval.secs": 0.2})
    rows = builder.source(spout, name="rows").map(dict, name="parse")
    rows.key_by(lambda row: int(row["id"]) % keys).map_with_state(note_row, start=list, name="seen")
    return builder.create_topology()


def check_divided_in_order(cluster, spout, keys, count):
    """With `-p 3`, the source and its steps are divided, and the ids up to `count` keep their order in each key."""
    topology = keeping_by_key(spout, keys)
    assert {component.tasks for component in topology.plan.components.values()} == {3}
    running = cluster.submit(topology)
    now = running.wait_until(lambda now: now.components["seen"].executed >= count, 60)
    assert sum(task.emitted > 0 for task in now.tasks if task.component == "rows") > 1
    for key in range(keys):
        (ids,) = running.state("seen", key).values()
        assert [int(number) for number in ids] == list(range(key, count, keys))


def count_in_windows(spout, settings=None, **options):
    """Count the rows of a source in windows of 10 s. No task becomes idle by itself while a test runs."""
    spout.idle_s = 3600
    builder = StreamBuilder("windows", settings)
    windows = builder.source(spout, name="rows", **options).key_by(lambda row: 0).window(Tumbling(10), lateness_s=0)
    windows.count(name="count").to("closed", repr)
    return builder.create_topology()


def check_first_window(cluster, spout):
    """The source has one partition, so `-p 2` leaves a task without one."""
    topology = count_in_windows(spout, {"topology.parallelism": 2})
    assert topology.plan.components["rows"].tasks == 2
    now = cluster.submit(topology).wait_until(lambda now: now.components["closed"].executed, 60)
    assert not now.late


def kept(running):
    return list(running.state("keep").get("rows", []))


def read(spout, **how):
    """Its rows, and the raw record and the reason of each dead letter."""
    done = complete_topology(keeping(spout, **how))
    return done.emitted("rows"), [(letter[2][0], letter[4]) for letter in done.emitted("rows", "dead_letters")]
