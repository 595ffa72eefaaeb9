"""Virtual time beside things that are real: slow servers, and code that expects a thread of its own."""

import asyncio
from contextvars import ContextVar, copy_context

import pytest

from rainband import Bolt, NotReached, TopologyBuilder, complete_topology, drive_topology, run_bolt
from rainband.sources import FileSpout, IterableSpout, Reader, Source, SourceSpout
from rainband.sources.built_in import BuiltInSource
from rainband.testing.servers import ServerWait
from rainband.topology.traits.source_traits import SourceTraits

TRAIL = ContextVar("trail", default="")
PAUSES = []


class SlowSource(Source, Reader):
    """Its server answers only when enough real time has passed."""

    def __init__(self, pauses):
        self.pauses = pauses

    def partitions(self):
        if self.pauses is None:
            raise ConnectionError("the broker is down")
        return ["0"]

    def open(self, partition, position):
        self.position = 0
        return self

    def read(self, limit):
        self.has_unread = len(PAUSES) < self.pauses
        if self.has_unread or self.position:
            return []
        self.position = 1
        return [[7]]


class Broker(SlowSource, BuiltInSource):
    def _describe_source(self):
        return SourceTraits(has_broker=True)


class Trail(Bolt):
    outputs = ("trail",)
    blocking = True

    def prepare(self, context):
        TRAIL.set(TRAIL.get() + "p")

    def execute(self, tup):
        TRAIL.set(TRAIL.get() + asyncio.run(asyncio.sleep(0, "e")))
        self.emit([TRAIL.get()])


@pytest.fixture(autouse=True)
def count_pauses(monkeypatch):
    pause = ServerWait.pause

    def count(wait, seconds):
        if has_paused := pause(wait, 0):
            PAUSES.append(seconds)
        return has_paused

    PAUSES.clear()
    monkeypatch.setattr(ServerWait, "pause", count)


def build(spout, tasks=1):
    builder = TopologyBuilder("real")
    builder.set_spout("rows", spout)
    builder.set_bolt("trail", Trail(), tasks).all_grouping("rows")
    return builder.create_topology()


@pytest.mark.slow
def test_a_run_waits_for_a_slow_server():
    completed = complete_topology(build(SourceSpout(SlowSource(45), outputs=["n"])), timeout_s=40)
    assert completed.emitted("rows") == [(7,)]


def test_a_step_waits_for_a_slow_server():
    with drive_topology(build(SourceSpout(SlowSource(20), outputs=["n"])), real=["rows"]) as job:
        assert job.emitted("rows") == [(7,)]


@pytest.mark.slow
def test_a_dead_broker_is_an_error():
    topology = build(SourceSpout(Broker(None), outputs=["n"]))
    with pytest.raises(ConnectionError):
        complete_topology(topology)
    with pytest.raises(NotReached, match=r"'rows' has unread records.*the broker is down"):
        complete_topology(topology, raise_errors=False, timeout_s=35)


@pytest.mark.slow
def test_other_failing_sources_only_record_their_errors(tmp_path):
    missing = FileSpout(tmp_path / "a.csv", outputs=["n"], check=False)
    for spout in missing, SourceSpout(SlowSource(None), outputs=["n"]):
        assert complete_topology(build(spout), raise_errors=False).errors()
        with drive_topology(build(spout), real=["rows"], raise_errors=False) as job:
            job.advance(1)
            assert job.errors()
    assert not PAUSES


@pytest.mark.slow
def test_undecodable_records_are_not_awaited(tmp_path):
    (tmp_path / "a.jsonl").write_text("1;tea\n" * 30)
    completed = complete_topology(build(FileSpout(tmp_path, outputs=["n"])), raise_errors=False)
    assert completed.errors()
    assert not completed.drained


def test_each_blocking_executor_keeps_a_copy_of_the_tests_context():
    context = copy_context()
    context.run(TRAIL.set, "t")
    completed = context.run(complete_topology, build(IterableSpout([1, 2], outputs=["n"]), tasks=2))
    assert sorted(completed.emitted("trail")) == [("tpe",), ("tpe",), ("tpee",), ("tpee",)]
    assert context[TRAIL] == "t"


def test_a_blocking_bolt_does_not_see_the_loop_of_an_async_test():
    async def run():
        return run_bolt(Trail(), [[1]])

    assert asyncio.run(run()) == [("pe",)]
