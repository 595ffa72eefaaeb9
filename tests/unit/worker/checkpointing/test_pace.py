"""Waiting results get a checkpoint about every 100 ms, if all sinks commit cheaply and the worker can afford it."""

import pytest

from rainband import ReliableSpout, Sink, State, StatefulBolt, TopologyBuilder
from rainband.drpc import serve
from rainband.local import LocalCluster
from rainband.sinks import FileSink, KafkaSink, MongoSink, PrintSink, RedisSink, SqlSink
from rainband.worker.bolts.stateful.served_calls import IncomingCall
from rainband.worker.checkpointing.pace import Offer, WorkerPace

SECONDS = 2


class Trickle(ReliableSpout):
    """Emits so many `rows` in every other call, or in each one if it has a backlog."""

    outputs = ("n",)

    def __init__(self, rows=1, has_backlog=False):
        self.rows, self.has_backlog, self.n, self.calls = rows, has_backlog, 0, 0

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position

    def next_tuple(self):
        self.calls += 1
        if self.has_backlog or self.calls % 2:
            for _ in range(self.rows):
                self.emit([self.n], message_id=self.n)
                self.n += 1


class Costly(Sink):
    def write(self, tups, batch):
        pass


class Cheap(Costly):
    def has_cheap_commits(self):
        return True


class CheapUntilPrepared(Costly):
    is_prepared = False

    def prepare(self, context):
        self.is_prepared = True

    def has_cheap_commits(self):
        return not self.is_prepared


@pytest.fixture
def like_real_time(monkeypatch):
    """Lets a virtual clock have the fast pace."""
    real = WorkerPace.__init__
    monkeypatch.setattr(
        WorkerPace, "__init__", lambda self, wiring, usual_s, is_allowed: real(self, wiring, usual_s, True)
    )


def checkpoints_per_s(sinks, spout=None, **config):
    builder = TopologyBuilder("paced", {"topology.workers": 1 if spout else 2, "topology.spout.wait.ms": 40, **config})
    builder.set_spout("rows", spout or Trickle())
    for number, sink in enumerate(sinks):
        builder.set_bolt(f"sink-{number}", sink).shuffle_grouping("rows")
    with LocalCluster(virtual_clock=True, check_values=False) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(1.6)
        before = len(running.checkpoints())
        cluster.advance(SECONDS)
        assert not any(done.dropped for done in running.checkpoints())
        return round((len(running.checkpoints()) - before) / SECONDS)


def test_a_virtual_clock_keeps_the_interval():
    assert checkpoints_per_s([Cheap()]) == 1


@pytest.mark.slow
def test_results_for_cheap_sinks_get_ten_checkpoints_a_second(like_real_time):
    assert checkpoints_per_s([Cheap(), Cheap()]) == 10


@pytest.mark.parametrize("other", [Costly, CheapUntilPrepared])
def test_any_other_sink_keeps_the_interval(like_real_time, other):
    assert checkpoints_per_s([Cheap(), other()]) == 1


@pytest.mark.parametrize("config", [{"topology.checkpoint.interval.secs": 1}, {"topology.state.url": "memory://paced"}])
def test_an_explicit_interval_and_remote_state_keep_the_interval(like_real_time, config):
    assert checkpoints_per_s([Cheap()], **config) == 1


@pytest.mark.parametrize("url", ["/mnt/state", "file:///mnt/state"])
def test_a_shared_folder_gets_the_fast_pace(like_real_time, url):
    assert checkpoints_per_s([Cheap()], **{"topology.state.url": url}) == 10


def test_rows_that_are_written_at_least_once_wait_for_no_checkpoint(like_real_time):
    sink = Cheap()
    sink.allows_at_least_once = True
    assert checkpoints_per_s([sink], **{"topology.sink.delivery": "at-least-once"}) == 1


@pytest.mark.slow
def test_the_pace_drops_under_a_backlog(like_real_time):
    assert checkpoints_per_s([Cheap()], Trickle(rows=2, has_backlog=True)) == 1


class Reserving(StatefulBolt):
    reserved = State(0)

    def execute(self, tup):
        pass

    @serve(once="id")
    def reserve(self, request):
        self.reserved += 1


@pytest.mark.slow
def test_an_answer_gets_the_fast_pace_even_under_a_backlog(like_real_time):
    builder = TopologyBuilder("paced")
    builder.set_spout("rows", Trickle(rows=2, has_backlog=True))
    builder.set_bolt("reserving", Reserving()).global_grouping("rows")
    with LocalCluster(virtual_clock=True, check_values=False) as cluster:
        cluster.submit(builder.create_topology())
        cluster.advance(1.6)
        (worker,), answers = cluster.do(lambda engine: engine.running_workers()), []
        for number in range(5):
            call = IncomingCall("reserve", 0, f'{{"id": {number}}}', 0.0, 1e12, lambda *reply: answers.append(reply))
            worker.calls.arrived.append(call)
            cluster.advance(0.15)
            assert answers == [("result", "null")] * (number + 1)


@pytest.mark.parametrize(
    "note",
    [
        lambda offer, factor: offer.note_write(0.01 * factor),
        lambda offer, factor: offer.note_checkpoint(0.01 * factor, 0),
        lambda offer, factor: offer.note_checkpoint(0.0, factor * (8 << 20) // 50),
    ],
)
def test_only_a_lasting_cost_lowers_the_pace(note):
    offer, paces = Offer(1.0), []
    for factor in (1, 20, 1, 20, 20, 20, 500, 500, 500, 1):
        note(offer, factor)
        paces.append(offer.seconds)
    assert paces == pytest.approx([0.1, 0.1, 0.1, 0.1, 0.1, 0.4, 0.4, 0.4, 1.0, 0.1], abs=0.001)


def test_which_built_in_sinks_commit_cheaply(tmp_path):
    class Quiet(PrintSink):
        def write(self, tups, batch):
            pass

    class Encoding(KafkaSink):
        def encode(self, tup):
            return b""

    urls = "sqlite:///a.db", "postgresql+psycopg://localhost/a", "mysql+pymysql://localhost/a", "mariadb://localhost/a"
    cheap = [PrintSink(), Encoding("a", servers="localhost"), *[SqlSink("a", url=url) for url in urls]]
    cheap += [RedisSink("a", url="redis://localhost", key=["n"]), MongoSink("a", url="mongodb://localhost/a")]
    assert all(sink.has_cheap_commits() for sink in cheap)
    assert not any(
        sink.has_cheap_commits() for sink in (Quiet(), FileSink(tmp_path), SqlSink("a", url="snowflake://a"))
    )
