"""Slips that would give wrong results with exit code 0, and the classes that only resemble them."""

import pytest

from kit.refusals import refusals_of
from rainband import (
    Bolt,
    InvalidTopology,
    JoinBolt,
    LocalCluster,
    Sliding,
    Spout,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    WindowedBolt,
    run_bolt,
)
from rainband.cli.submitting.guarantees import find_plain_bolts
from rainband.formats import Json
from rainband.sinks import FileSink
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder
from rainband.topology.checks.member_names import find_meant_member


class Quiet(StatefulBolt):
    def execute(self, tup):
        pass


class Minutes(WindowedBolt):
    window = Tumbling(60)
    lateness_s = 5

    def execute_window(self, window):
        pass


class Feed(Spout):
    outputs = ("row",)

    def next_tuple(self):
        self.finish()


def having(base, **members):
    return type("Job", (base,), {"__module__": __name__, **members})


def chain(*bolts, spout=None):
    builder = TopologyBuilder("job")
    builder.set_spout("0", spout or IterableSpout([1], outputs=["row"]))
    for number, bolt in enumerate(bolts, 1):
        builder.set_bolt(str(number), bolt).global_grouping(str(number - 1))
    return builder.create_topology()


def count_views(window, lateness_s, event_time):
    builder = StreamBuilder("job")
    builder.source([{"at": 1}], event_time="at").print()
    views = builder.source([{"page": "home", "at": 1}], event_time=event_time)
    views.key_by("page").window(window, lateness_s=lateness_s).count().print()
    return builder.create_topology()


def test_lateness_without_event_time_above_it_is_refused():
    (problem,) = refusals_of(count_views(Tumbling(60), 5, None))
    assert "no source above it has event_time" in problem
    assert not refusals_of(count_views(Tumbling(60), 5, "at"))
    assert not refusals_of(count_views(Tumbling(60), 0, None))
    assert refusals_of(chain(Minutes()))


def test_backdated_rows_need_lateness():
    class Backdate(Bolt):
        outputs = ("row",)

        def execute(self, tup):
            self.emit(tup.values, time=tup.time - 3)

    assert not chain(Backdate(), Minutes()).warnings


def test_a_sliding_window_with_gaps_must_name_its_step():
    (warning,) = count_views(Sliding(10, 60), 0, "at").warnings
    assert "leaves gaps" in warning
    assert not count_views(Sliding(10, every_s=60), 0, "at").warnings
    assert not count_views(Sliding(60, 10), 0, "at").warnings
    assert Sliding(10, 60) == Sliding(10, every_s=60)


@pytest.mark.parametrize(
    ("base", "name", "is_method", "meant"),
    [
        (StatefulBolt, "inorder", False, "in_order"),
        (StatefulBolt, "latness_s", False, "lateness_s"),
        (StatefulBolt, "ontimer", True, "on_timer"),
        (StatefulBolt, "timer", False, ""),
        (JoinBolt, "on_unmatched", True, "unmatched"),
        (JoinBolt, "unmatched", True, ""),
        (WindowedBolt, "early", True, ""),
        (Bolt, "max_retry", False, "max_retries"),
        (Bolt, "max_inflight", False, "max_in_flight"),
        (Bolt, "give_up_on", False, "gives_up_on"),
        (Bolt, "on_tick", True, "tick"),
        (Bolt, "on_emit", True, ""),
        (Bolt, "send", True, ""),
        (Bolt, "execute_row", True, ""),
        (Spout, "eventTime", False, "event_time"),
    ],
)
def test_the_member_that_was_meant(base, name, is_method, meant):
    assert find_meant_member(base(), name, is_method) == meant


def test_a_misspelled_member_that_nothing_reads():
    class InConstructor(Quiet):
        def __init__(self):
            self.inorder = True

    class ReadsIt(Quiet):
        max_retry = 3

        def execute(self, tup):
            print(self.max_retry)

    class Listener:
        def on_closed(self):
            pass

    class Watch(Feed, Listener):
        def on_closed(self):
            self.finish()

    for bolt in (having(Quiet, inorder=True)(), InConstructor()):
        (warning,) = chain(bolt).warnings
        assert "does not use inorder. Rename it to in_order" in warning
    for bolt in (ReadsIt(), having(Quiet, max_retry=State(0))(), having(Quiet, max_retry=3, max_retries=3)()):
        assert not chain(bolt).warnings
    assert not chain(spout=Watch()).warnings


def test_a_spout_that_returns_its_rows():
    class Returns(Feed):
        def next_tuple(self):
            return self.rows.pop(0)

    class Delegates(Feed):
        def next_tuple(self):
            return self.poller.poll(self)

    (warning,) = chain(spout=Returns()).warnings
    assert "next_tuple() returns a value" in warning
    assert not chain(spout=Delegates()).warnings


@pytest.mark.parametrize(
    ("folder", "format", "count"), [("out.csv", None, 1), ("out.csv", Json(), 0), ("out.v2", None, 0)]
)
def test_a_file_sink_whose_name_suggests_another_format(folder, format, count, tmp_path):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(chain(FileSink(tmp_path / folder, format=format)))
        running.wait_drained(60)
        assert sum("writes JSON lines" in error.error for error in running.errors()) == count
    assert len(list((tmp_path / folder).glob("*.json*"))) == 1


def test_outputs_as_a_set_or_as_one_string():
    (problem,) = refusals_of(chain(spout=IterableSpout([("roof", 21.5)], outputs={"sensor", "celsius"})))
    assert "outputs is a set" in problem
    with pytest.raises(InvalidTopology, match=r"write \['sensor', 'celsius'\]"):
        chain(spout=having(Feed, outputs="sensor, celsius")())


def test_a_metric_is_no_attribute_that_a_crash_loses():
    class Counts(Bolt):
        def prepare(self, context):
            self.rows = context.counter("rows")

        def execute(self, tup):
            self.rows.add()

    class Remembers(Counts):
        def execute(self, tup):
            self.last = tup

    assert find_plain_bolts(chain(Counts())) == []
    assert find_plain_bolts(chain(having(Counts, gives_up_on=(KeyError,))())) == []
    assert find_plain_bolts(chain(Remembers())) == find_plain_bolts(chain(having(Counts, seen=set())())) == ["1"]


def test_a_failed_test_run_warns_of_no_internal_attribute(caplog):
    class Fails(StatefulBolt):
        max_retries = 0

        def execute(self, tup):
            raise KeyError("typo")

    with pytest.raises(KeyError):
        run_bolt(Fails(), [[1]])
    assert "_rainband" not in caplog.text
