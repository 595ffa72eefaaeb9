"""A replayed row is the same row as before."""

from kit.bench import Bench
from kit.parts import ReliableNumbers, Sink
from rainband import Bolt, ReliableSpout, SourceBatch, TopologyBuilder


class FailFirst(Bolt):
    def __init__(self, attribute):
        self.attribute = attribute
        self.seen = []

    def execute(self, tup):
        self.seen.append(getattr(tup, self.attribute))
        if len(self.seen) == 1:
            raise ValueError("not yet")


class Alert(ReliableSpout):
    outputs = {"default": ("n",), "alerts": ("n",)}
    retry_delay_s = 0.01

    def next_tuple(self):
        self.emit([1], message_id=1, stream="alerts")
        self.finish()


class DatedBySource(ReliableSpout):
    """The time of its row is in no field, like the timestamp of a Kafka record."""

    outputs = ("n",)
    event_time = "n"
    retry_delay_s = 0.01

    def open(self, context):
        self.feed = context.feed(lambda: None)

    def next_tuple(self):
        self.feed.send(SourceBatch("", [(1,)], [42.0]))
        self.finish()


def run(builder):
    bench = Bench(builder.create_topology(), 1)
    bench.run_drained()
    return bench.instances("check")[0].seen


def test_a_replay_keeps_its_stream():
    builder = TopologyBuilder("replay")
    builder.set_spout("rows", Alert())
    builder.set_bolt("check", FailFirst("stream")).shuffle_grouping("rows", stream="alerts")
    builder.set_bolt("others", Sink()).shuffle_grouping("rows")
    assert run(builder) == ["alerts", "alerts"]


def test_a_replay_keeps_the_event_time_from_its_source():
    builder = TopologyBuilder("replay")
    builder.set_spout("rows", DatedBySource())
    builder.set_bolt("check", FailFirst("time")).shuffle_grouping("rows")
    assert run(builder) == [42.0, 42.0]


class FailAll(Bolt):
    def execute(self, tup):
        raise ValueError("never")


class SlowRetries(ReliableNumbers):
    retry_delay_s = 10.0


def test_failed_rows_limit_how_far_a_spout_reads_ahead():
    builder = TopologyBuilder("replay", config={"topology.max.spout.pending": 2})
    builder.set_spout("rows", SlowRetries(100))
    builder.set_bolt("check", FailAll()).shuffle_grouping("rows")
    bench = Bench(builder.create_topology(), 1)
    for _ in range(50):
        bench.round()
    assert bench.total("rows", "emitted") == 2
