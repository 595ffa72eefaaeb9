"""What the author of a bolt with state is told about likely mistakes."""

from rainband import Bolt, LocalCluster, Sink, State, StatefulBolt, TopologyBuilder, Tumbling, WindowedBolt
from rainband.sources import IterableSpout


class Adding(StatefulBolt):
    total = State(0)
    total2 = 0

    def prepare(self, context):
        self.totals = []

    def execute(self, tup):
        self.totl = self.total + 1
        self.totals, self.total2, self.last_row = [], 1, tup


class Minutes(WindowedBolt):
    window = Tumbling(60)
    lateness_s = 0

    def execute_window(self, window):
        self.since = window.start


class Plain(Bolt):
    def execute(self, tup):
        pass


class Quiet(Sink):
    def write(self, tups, batch):
        pass


def job(parallelism, **bolts):
    builder = TopologyBuilder("job")
    builder.set_spout("rows", IterableSpout(["a", "b", "a"], outputs=["key"]))
    for name, bolt in bolts.items():
        builder.set_bolt(name, bolt, parallelism).fields_grouping("rows", ["key"])
    return builder.create_topology()


def test_only_a_new_attribute_that_resembles_a_state_is_noticed_and_only_once():
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(job(1, add=Adding(), minutes=Minutes()))
        running.wait_drained(60)
        cluster.advance(5)
        notice, plain = running.errors()
        assert "self.total2 is a plain attribute" in plain.error
        assert (notice.component, notice.count, running.statistics().errors) == ("add", 0, 0)
        assert "self.totl was set" in notice.error
        assert "Did you mean self.total?" in notice.error


def test_only_those_that_may_block_are_advised_to():
    warnings = job(2, add=Adding(), plain=Plain(), sink=Quiet()).warnings
    (warning,) = [text for text in warnings if "take turns" in text]
    assert warning.startswith("'add' has 2, 'plain' has 2, 'sink' has 2 executors")
    assert "calls in 'plain', 'sink' use async def or blocking = True" in warning
