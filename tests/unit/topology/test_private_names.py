"""A user's class may use any private name that rainband uses, for a value or for a method."""

import re
from functools import cache
from pathlib import Path

import pytest

import rainband
from rainband import Bolt, LocalCluster, ReliableSpout, Sink, State, StatefulBolt, TopologyBuilder, drive_topology
from rainband.drpc import serve
from rainband.sources import LeasedQueue, LeasedSpout, Message, Reader, Source, SourceSpout
from rainband.state.disk.sizes import memory_of
from rainband.streams import StreamBuilder
from rainband.tables import EnrichBolt

WRITTEN = []


@cache
def list_private_names():
    """Return each name in the package with one leading underscore, and the special names of adapters."""
    texts = [path.read_text() for path in Path(rainband.__file__).parent.rglob("*.py")]
    return {*re.findall(r"\b_[a-z]\w*", "".join(texts)), "__project__", "__ignores_fail__"}


class Numbers(ReliableSpout):
    outputs, n = ("n", "at"), 0

    def event_time(self, row):
        return row["at"]

    def next_tuple(self):
        self.n += 1
        self.emit([self.n, self.n], message_id=self.n)
        if self.n == 3:
            self.finish()


class Names:
    def __call__(self, keys):
        return {key: {"name": f"number {key}"} for key in keys}


class Pass(Bolt):
    outputs = ("n", "name")

    def execute(self, tup):
        self.emit([tup["key"], tup["right"]["name"]])


class Total(StatefulBolt):
    outputs = ("name", "total")
    total = State(0)

    def execute(self, tup):
        self.total += tup["n"]
        self.emit([tup["name"], self.total])


class Served(Total):
    @serve
    def read(self, request):
        return self.total


class Keep(Sink):
    def write(self, tups, batch):
        WRITTEN.extend(tuple(tup.values) for tup in tups)


def fail(self):
    raise AssertionError("the engine has called a private method of the user")


def with_methods(kind):
    return type(kind.__name__, (kind,), dict.fromkeys(list_private_names(), fail))()


def with_values(kind):
    component = kind()
    vars(component).update(dict.fromkeys(list_private_names(), 7))
    return component


def build(make, total=Total):
    builder = TopologyBuilder("job")
    builder.set_spout("numbers", make(Numbers))
    builder.set_bolt("names", EnrichBolt(make(Names), on="n")).shuffle_grouping("numbers")
    builder.set_bolt("pass", make(Pass)).shuffle_grouping("names")
    builder.set_bolt("total", make(total)).fields_grouping("pass", ["name"])
    builder.set_bolt("keep", make(Keep)).shuffle_grouping("total")
    return builder.create_topology()


@pytest.mark.parametrize("make", [with_methods, with_values])
def test_a_job_runs_whatever_private_names_its_classes_have(make):
    WRITTEN.clear()
    topology = build(make)
    assert len(topology.warnings) == len(build(lambda kind: kind()).warnings)
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology)
        running.wait_drained(60)
        assert not running.errors()
    assert sorted(WRITTEN) == [(f"number {n}", n) for n in (1, 2, 3)]


@pytest.mark.parametrize("make", [with_methods, with_values])
def test_such_a_job_can_be_driven_and_serve_a_function(make):
    with drive_topology(build(make, Served)) as job:
        job.send("numbers", {"n": 2, "at": 2})
        assert job.call("read", {"name": "number 2"}) == 2


def test_a_class_that_serves_a_function_keeps_the_names_that_rainband_attaches():
    class Counting(Total):
        _served = 0

        def __init__(self):
            self._key_of_request = self._input_model = ValueError

        def execute(self, tup):
            self._served += 1
            super().execute(tup)

        @serve
        def read(self, request):
            return [self.total, self._served]

    with drive_topology(build(lambda kind: kind(), Counting)) as job:
        job.send("numbers", {"n": 2, "at": 2})
        assert job.call("read", {"name": "number 2"}) == [2, 1]


def test_a_stream_replaces_no_attribute_of_the_users_spout_or_sink():
    class Doubles(Numbers):
        def _element_of(self, n):
            return [2 * n, n]

        def next_tuple(self):
            self.emit(self._element_of(1), message_id=1)
            self.finish()

    class Labels(Sink):
        _option_hooks, _passed_options = "hooks", "options"

        def write(self, tups, batch):
            WRITTEN.extend((tup["n"], self._option_hooks, self._passed_options) for tup in tups)

    WRITTEN.clear()
    builder = StreamBuilder("job")
    numbers = builder.source(Doubles()).map(lambda row: row["n"])
    numbers.write(Labels(), fields=["n"], after_failure=print, after_failure_on=(OSError,))
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(60)
    assert WRITTEN == [(2, "hooks", "options")]


class Letters(Source):
    ends = True

    def open(self, partition, position):
        return self.make(LetterReader)


class LetterReader(Reader):
    def read(self, limit):
        self.position, self.ended = 1, True
        return [{"letter": "a"}]


class LetterQueue(LeasedQueue):
    is_taken = False

    def receive(self, limit, lease_s, wait_s):
        was_taken, self.is_taken = self.is_taken, True
        return [] if was_taken else [Message(id="1", receipt="1", body=b'{"letter": "a"}')]

    def delete(self, receipts):
        pass


def read_source(make):
    source = make(Letters)
    source.make = make
    return SourceSpout(source, outputs=["letter"])


def read_queue(make):
    return LeasedSpout(make(LetterQueue), outputs=["letter"])


@pytest.mark.parametrize("make", [with_methods, with_values])
@pytest.mark.parametrize("read", [read_source, read_queue])
def test_a_custom_connector_may_have_any_private_name(read, make):
    WRITTEN.clear()
    builder = TopologyBuilder("job")
    builder.set_spout("letters", read(make))
    builder.set_bolt("keep", Keep()).shuffle_grouping("letters")
    with LocalCluster() as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_until(lambda statistics: WRITTEN, 60)
        assert not running.errors()
    assert WRITTEN == [("a",)]


class Host:
    _memory_bytes = 1024


def test_a_value_in_the_state_may_have_the_name_by_which_long_lists_tell_their_size():
    assert 0 < memory_of(Host()) < 1024
