"""The public API takes a timedelta wherever it takes seconds, and stores only numbers."""

import inspect
import pickle
from datetime import timedelta
from importlib import import_module

import pytest

from rainband import (
    Bolt,
    Config,
    InvalidConfig,
    InvalidTopology,
    JoinBolt,
    LocalCluster,
    RetryLater,
    Sessions,
    Sliding,
    State,
    TopologyBuilder,
    Tumbling,
    WindowedBolt,
    run_bolt,
)
from rainband.core.durations import describe_duration, double_delay
from rainband.sinks import FileSink, HttpSink, RedisSink
from rainband.sources import FileSpout, IterableSpout, MqttSpout, SocketSpout, SqlSpout, SqsSpout
from rainband.streams import StreamBuilder

LIBRARIES = "aggregates drpc formats joins patterns sinks sources sql storm streams tables testing windows".split()
MINUTE = timedelta(minutes=1)
# Their constructors are declared for type checkers only, and the test of the stored form covers them.
WINDOWS = {"Tumbling", "Sliding", "Sessions"}
# Only the engine and the libraries call these, with times that they have measured or converted.
CALLED_BY_RAINBAND = {"WindowedStream.__init__", "WindowOperator.add_to_session", "Feed.note_collected"}
CALLED_BY_RAINBAND |= {"LeasedQueue.receive", "LeasedQueue.extend"}


def public_objects():
    for module in map(import_module, ["rainband", *[f"rainband.{name}" for name in LIBRARIES]]):
        yield from [getattr(module, name) for name in module.__all__]


def public_functions():
    for value in public_objects():
        members = inspect.getmembers(value) if inspect.isclass(value) else [("", value)]
        for name, member in members:
            function = getattr(member, "__func__", member)
            if inspect.isfunction(function) and (name == "__init__" or not name.startswith("_")):
                yield function


@pytest.mark.slow
def test_every_parameter_in_seconds_takes_a_timedelta():
    checked, wrong = 0, []
    for function in set(public_functions()):
        if function.__qualname__ in CALLED_BY_RAINBAND or function.__qualname__.partition(".")[0] in WINDOWS:
            continue
        for name, parameter in inspect.signature(function).parameters.items():
            if name.endswith("_s") or name == "seconds":
                checked += 1
                source = inspect.getsource(function)
                is_declared = "Seconds" in parameter.annotation or "timedelta" in parameter.annotation
                is_converted = f"in_seconds({name})" in source or f"cls({name})" in source
                if not (is_declared and is_converted):
                    wrong.append(f"{function.__qualname__}({name})")
    assert checked > 60
    assert wrong == []


@pytest.mark.slow
def test_every_attribute_in_seconds_takes_a_timedelta():
    classes = [value for value in public_objects() if inspect.isclass(value) and value.__name__ not in WINDOWS]
    declared = {
        f"{base.__name__}.{name}": str(annotation)
        for kind in classes
        for base in kind.__mro__
        for name, annotation in inspect.get_annotations(base).items()
        if name.endswith("_s") and not name.startswith("_")
    }
    assert "StatefulBolt.lateness_s" in declared
    assert [name for name, annotation in declared.items() if "Seconds" not in annotation] == []


@pytest.mark.parametrize(
    "make",
    [
        Tumbling,
        Sessions,
        lambda duration: Sliding(duration * 2, duration),
        lambda duration: State(0, ttl_s=duration),
        RetryLater,
        lambda duration: FileSink("out/", roll_s=duration),
        lambda duration: HttpSink("http://127.0.0.1/", timeout_s=duration),
        lambda duration: RedisSink("item", url="redis://127.0.0.1", key=["id"], ttl_s=duration),
        lambda duration: FileSpout("in.csv", outputs=["a"], follow=True, settle_s=duration),
        lambda duration: MqttSpout("topic", url="mqtt://127.0.0.1", outputs=["a"], session_s=duration),
        lambda duration: SocketSpout("127.0.0.1", 1, timeout_s=duration),
        lambda duration: SqlSpout("SELECT 1", url="sqlite://", outputs=["id"], growing="id", poll_s=duration),
        lambda duration: SqsSpout("orders", outputs=["id"], lease_s=duration),
    ],
)
def test_the_stored_form_is_that_of_the_number(make):
    assert pickle.dumps(make(MINUTE)) == pickle.dumps(make(60))


def test_the_steps_of_streams_have_the_plan_of_the_number():
    def topology(minute):
        builder = StreamBuilder("shop")
        rows = builder.source([{"item": "tea", "at": 1}], event_time="at")
        items = rows.key_by("item")
        items.first(ttl_s=minute)
        items.window(Tumbling(minute), lateness_s=minute).count()
        items.join(items, (-minute, minute), lateness_s=minute)
        items.asof_join(items, lateness_s=minute)
        rows.map_batches(list, wait_s=minute)
        rows.enrich(dict.fromkeys, on="item", cache_s=minute, cache_miss_s=minute)
        return builder.create_topology()

    assert topology(MINUTE).digest() == topology(60).digest()


class PerMinute(WindowedBolt):
    outputs = ("views",)
    window, lateness_s = Tumbling(MINUTE), timedelta(seconds=30)

    def execute_window(self, window):
        self.emit([len(window.tuples)])


class Pairs(JoinBolt):
    left, right = "left", "right"
    within_s, lateness_s = (timedelta(0), MINUTE), timedelta(milliseconds=500)
    patience_s = MINUTE

    def match(self, left, right):
        pass


def test_attributes_of_bolts_are_converted_but_not_those_of_the_user():
    assert list(run_bolt(PerMinute(), [[0], [70], [50]], fields=["at"], event_time="at")) == [(2,), (1,)]
    builder, bolt = TopologyBuilder("pairs"), Pairs()
    for side in ("left", "right"):
        spout = IterableSpout([{"at": 1}], event_time="at")
        spout.idle_s = spout.retry_delay_s = MINUTE
        builder.set_spout(side, spout)
    builder.set_bolt("pairs", bolt).global_grouping("left").global_grouping("right")
    topology = builder.create_topology()
    stored = topology.load("pairs")
    assert (stored.within_s, stored.lateness_s, stored.patience_s) == ((0, 60), 0.5, MINUTE)
    assert topology.plan.components["pairs"].lateness_s == 0.5
    assert (topology.load("left").idle_s, topology.load("left").retry_delay_s) == (60, 60)
    assert vars(bolt) == {}


def test_a_bolt_may_have_its_own_attribute_with_the_name_of_an_option_of_joins():
    class Own(Bolt):
        within_s = MINUTE

        def execute(self, tup):
            assert self.within_s == MINUTE

    assert list(run_bolt(Own(), [[1]], fields=["n"])) == []


def test_settings_take_a_timedelta_in_their_own_unit():
    config = Config({"topology.message.timeout.secs": MINUTE, "topology.batch.timeout.ms": timedelta(seconds=0.25)})
    assert (config["topology.message.timeout.secs"], config["topology.batch.timeout.ms"]) == (60.0, 250.0)
    with pytest.raises(InvalidConfig, match=r"topology\.workers"):
        Config({"topology.workers": MINUTE})


def test_a_timedelta_is_checked_like_its_number():
    with pytest.raises(InvalidTopology, match="size_s must be a positive number, not -60"):
        Tumbling(-MINUTE)


def test_the_virtual_clock_advances_by_a_timedelta():
    with LocalCluster(virtual_clock=True) as cluster:
        began = cluster.now
        cluster.advance(MINUTE)
        assert cluster.now == pytest.approx(began + 60)


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(-1, "0 s"), (0.44, "0.4 s"), (5, "5 s"), (59.9, "60 s"), (245, "4 min"), (11220, "3.1 h"), (259200, "3 days")],
)
def test_a_duration_in_words(seconds, text):
    assert describe_duration(seconds) == text


def test_a_delay_doubles_within_its_limits():
    assert [double_delay(1, 60, times=times) for times in (0, 1, 5, 6, 10**6)] == [1, 2, 32, 60, 60]
    assert double_delay(0, 60, min_s=0.5) == 0.5
