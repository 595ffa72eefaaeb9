"""Slips of a first stateful job that lose results without an error, and their harmless neighbours."""

from dataclasses import dataclass, field

import pytest

from rainband import LocalCluster, State, StatefulBolt, TopologyBuilder, Tumbling, WindowedBolt, run_bolt
from rainband.sources import IterableSpout
from rainband.state.runtime_warnings import Contents
from rainband.streams import StreamBuilder, run_stream


class Totals(StatefulBolt):
    recent = []
    FREE = ["gift"]

    def __init__(self):
        self.total, self.limit, self.last, self.client = 0, 4, None, None
        self.by_user, self.calls = {"ann": 0}, 0

    def prepare(self, context):
        self.calls = 0
        self.cache = {}

    def execute(self, tup):
        self.total += min(tup["cents"], self.limit)
        self.recent.append(tup["cents"])
        self.last, self.client = tup["cents"], object()
        self.by_user["ann"] += 1
        self.calls += 1
        self.cache[tup["user"]] = tup["user"] in self.FREE


class WithState(Totals):
    spent = State(0)


class Silenced(Totals):
    ignore_warnings = ("plain-attribute",)


@dataclass
class Seen(StatefulBolt):
    users: set = field(default_factory=set)

    def execute(self, tup):
        self.users.add(tup["user"])


@pytest.mark.parametrize(
    ("bolt", "names"),
    [(Totals, {"total", "recent", "last", "by_user"}), (Seen, {"users"}), (WithState, set()), (Silenced, set())],
)
def test_a_bolt_without_state_is_told_of_the_attributes_that_it_changes(bolt, names):
    errors = run_bolt(bolt(), [{"user": "ann", "cents": 3}], key=["user"]).errors
    assert {error.error.partition(" is a plain attribute")[0] for error in errors} == {f"self.{name}" for name in names}


def test_the_warning_does_not_wait_for_a_checkpoint():
    builder = TopologyBuilder("job", config={"topology.checkpoint.interval.secs": 3600})
    builder.set_spout("users", IterableSpout(["ann"], outputs=["user"]))
    builder.set_bolt("seen", Seen()).fields_grouping("users", ["user"])
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(60)
        assert [error.error.partition(" is ")[0] for error in running.errors()] == ["self.users"]


class Minutes(WindowedBolt):
    outputs = ("count",)
    window = Tumbling(60)

    def execute_window(self, window):
        return [len(window.tuples)]


class Helped(Minutes):
    def send(self, count):
        self.emit([count])

    def execute_window(self, window):
        self.send(len(window.tuples))
        return True


class Early(Minutes):
    def execute_window(self, window):
        if not window.tuples:
            return None
        return self.emit([len(window.tuples)])


class Inherited(Helped):
    def execute_window(self, window):
        super().execute_window(window)
        return True


class Largest(Minutes):
    def execute_window(self, window):
        return max(tup["user"] for tup in window.tuples)


class Stored(Minutes):
    outputs = ()

    def execute_window(self, window):
        return print(window)


class Alarm(StatefulBolt):
    outputs = ("user",)

    def execute(self, tup):
        self.emit([tup["user"]])

    def on_timer(self, at, name):
        return [self.key[0]]


@pytest.mark.parametrize(
    ("bolt", "callbacks"),
    [
        (Minutes, ["execute_window"]),
        (Largest, ["execute_window"]),
        (Alarm, ["on_timer"]),
        *[(bolt, []) for bolt in (Helped, Early, Inherited, Stored)],
    ],
)
def test_a_returned_result_gets_a_warning(bolt, callbacks):
    builder = TopologyBuilder("job")
    builder.set_spout("users", IterableSpout(["ann"], outputs=["user"]))
    builder.set_bolt("b", bolt()).fields_grouping("users", ["user"])
    warnings = [text for text in builder.create_topology().warnings if "returned-value" in text]
    assert [text.partition("()")[0] for text in warnings] == [f"bolt 'b': {name}" for name in callbacks]


def test_run_stream_warns_of_late_rows_unless_it_returns_them(caplog):
    builder = StreamBuilder("ratings")
    ratings = builder.source(IterableSpout([], outputs=["user", "at"], event_time="at"), name="ratings")
    counts = ratings.key_by("user").window(Tumbling(60), lateness_s=0).count(name="counts")
    given = {"ratings": [("ann", 500), ("ben", 0)]}
    assert len(run_stream(builder.stream("counts", stream="late"), given)) == 1
    assert caplog.messages == []
    assert len(run_stream(counts, given)) == 1
    assert caplog.messages == ["1 row arrived too late for `counts`. Sort the input, or raise lateness_s to 500"]


def test_a_collection_that_changes_during_the_look_counts_as_changed():
    class Busy(dict):
        def values(self):
            values = iter(super().values())
            if self:
                self["late"] = 1  # as the thread of a blocking bolt may do
            return values

    assert Contents(Busy()).differ_from(Busy(early=1))
