"""A wrong keyword is a TypeError that names the user's call, and suggests what to write."""

import inspect

import pytest

from rainband import (
    Bolt,
    Days,
    InvalidTopology,
    Sliding,
    State,
    TopologyBuilder,
    Tumbling,
    complete_topology,
    drive_topology,
    run_bolt,
    run_topology,
    sinks,
    sources,
    tables,
)
from rainband.aggregates import Count, Sum
from rainband.formats import Csv
from rainband.sinks import PrintSink, SqlSink
from rainband.sources import IterableSpout, KafkaSpout
from rainband.streams import KeyedStream, Stream, StreamBuilder, WindowedStream


def stream():
    return StreamBuilder("shop").source([{"item": "tea", "at": 1}], event_time="at")


def keyed():
    return stream().key_by("item")


def windowed():
    return keyed().window(Tumbling(60), lateness_s=0)


def message_of(call, *arguments, **keywords):
    with pytest.raises(TypeError) as raised:
        call(*arguments, **keywords)
    return str(raised.value)


@pytest.mark.parametrize(
    ("call", "arguments", "keyword", "advice"),
    [
        (KafkaSpout, ["orders"], "bootstrap_servers", "Did you mean 'servers'?"),
        (KafkaSpout, ["orders"], "auto.offset.reset", "Did you mean 'start'?"),
        (KafkaSpout, ["orders"], "sasl_mechanism", "Pass it in settings"),
        (KafkaSpout, ["orders"], "parallelism", "such as set_spout()"),
        (KafkaSpout, ["orders"], "max_retries", "It is an attribute: set .max_retries"),
        (KafkaSpout, ["orders"], "max_poll_interval_ms", "Pass it in settings"),
        (sources.FileSpout, ["orders"], "outage_hold_s", "It is an attribute: set .outage_hold_s"),
        (sources.FileSpout, ["orders"], "timestamp", "Did you mean 'event_time'?"),
        (sources.DeltaSpout, ["orders"], "timestamp", "Did you mean 'as_of'?"),
        (StreamBuilder("shop").source, [[]], "outage_hold_s", "as in spout.outage_hold_s = 60"),
        (TopologyBuilder("shop").set_spout, ["orders", None], "idle_s", "as in spout.idle_s = 60"),
        (StreamBuilder("shop").run, [], "duration", "Did you mean 'for_s'?"),
        (SqlSink, ["orders"], "password", "the name of a secret"),
        (SqlSink, ["orders"], "if_exists", "Its keywords are delete_if, key,"),
        (sources.KinesisSpout, ["orders"], "region_name", "Did you mean 'region'?"),
        (Csv, [], "sep", "Did you mean 'delimiter'?"),
        (State, [0], "ttl", "Did you mean 'ttl_s'?"),
        (Days, [], "timezone", "Did you mean 'zone'?"),
        (Tumbling, [60], "grace_ms", "Pass lateness_s to window()"),
        (Sliding, [60], "offset", "Did you mean 'every_s' or 'offset_s'?"),
        (stream().window, [Tumbling(60)], "grace_ms", "Did you mean 'lateness_s'? It is in seconds"),
        (stream().map, [str], "concurrency", "Did you mean 'max_in_flight'?"),
        (stream().map, [], "func", "Pass f by position"),
        (stream().map_batches, [list], "batch_size", "Did you mean 'size'?"),
        (keyed().map, [str], "stateful", "map_with_state"),
        (keyed().write, [PrintSink()], "nmae", "Did you mean 'name'?"),
        (windowed().top, [3], "paralellism", "Did you mean 'parallelism'?"),
        (TopologyBuilder("shop").set_bolt, ["count", Count()], "parallelismHint", "Did you mean 'parallelism'?"),
        (StreamBuilder, ["shop"], "num_workers", "config={'topology.workers': 2}"),
        (run_bolt, [Count(), []], "key_by", "Did you mean 'key'?"),
        (run_topology, [None], "inputs", "Did you mean 'sources'?"),
        (complete_topology, [None], "timeout", "Did you mean 'timeout_s'?"),
        (drive_topology, [], "topolgy", "Did you mean 'topology'?"),
    ],
)
def test_the_suggestion(call, arguments, keyword, advice):
    message = message_of(call, *arguments, **{keyword: 1})
    assert message.startswith(f"{call.__name__}() got an unexpected keyword argument {keyword!r}. ")
    assert advice in message


def test_every_connector_and_table_explains_a_wrong_keyword():
    kinds = [getattr(package, name) for package in (sources, sinks, tables) for name in package.__all__]
    connectors = [kind for kind in kinds if kind.__name__.endswith(("Spout", "Changes", "Sink", "Table"))]
    assert len(connectors) > 45
    for kind in [kind for kind in connectors if kind.__init__ is not object.__init__]:
        assert message_of(kind, zzz=1).startswith(f"{kind.__name__}() got an unexpected keyword argument 'zzz'. Its")


@pytest.mark.parametrize("kind", [Stream, KeyedStream, WindowedStream, StreamBuilder, TopologyBuilder])
def test_every_method_explains_a_wrong_keyword(kind):
    methods = [method for name, method in vars(kind).items() if inspect.isfunction(method) and name[0] != "_"]
    assert all(hasattr(method, "__wrapped__") for method in methods)


def test_a_wrong_number_of_arguments_names_the_public_class_and_its_parameters():
    assert message_of(Sum, "a", "b").startswith("Sum() takes only field by position")
    message = message_of(SqlSink, "sqlite:///shop.db", "orders")
    assert message.startswith("SqlSink() takes only table by position. Pass anything else by name: delete_if, key,")


@pytest.mark.parametrize(
    ("keyword", "advice"),
    [("anchors", "derive from ManualBolt"), ("stream_id", "Did you mean 'stream'?"), ("zzz", "stream, time, values")],
)
def test_a_wrong_keyword_of_emit(keyword, advice):
    class Echo(Bolt):
        outputs = ("item",)

        def execute(self, tup):
            self.emit(tup.values, **{keyword: 1})

    with pytest.raises(TypeError) as raised:
        run_bolt(Echo(), [["tea"]])
    assert str(raised.value) == f"emit() got an unexpected keyword argument {keyword!r}"
    assert advice in raised.value.__notes__[0]


@pytest.mark.parametrize(
    ("fields", "advice"),
    [("orders", "the component comes first: write ('orders', ['item'])"), (["item"], "the name of one component")],
)
def test_a_list_in_place_of_the_component_of_a_grouping(fields, advice):
    builder = TopologyBuilder("shop")
    builder.set_spout("orders", IterableSpout(["tea"], outputs=["item"]))
    builder.set_bolt("count", Count()).fields_grouping(["item"], fields)
    with pytest.raises(InvalidTopology) as raised:
        builder.create_topology()
    assert advice in str(raised.value)


def test_other_type_errors_are_unchanged():
    def discount(stream, share):
        return stream

    class Orders(KafkaSpout):
        def __init__(self, day):
            super().__init__("orders", brokers="kafka:9092")

    assert "discount() got an unexpected keyword argument 'rate'" in message_of(stream().pipe, discount, rate=1)
    assert "Orders.__init__() missing" in message_of(Orders)
    assert message_of(Orders, "monday").startswith("KafkaSpout() got an unexpected keyword argument 'brokers'. Did")


def test_signatures_are_unchanged():
    assert list(inspect.signature(Sliding).parameters) == ["size_s", "every_s", "offset_s"]
    assert list(inspect.signature(KafkaSpout).parameters)[:2] == ["topic", "servers"]


def test_errors_name_the_line_of_the_users_call():
    builder = TopologyBuilder("shop")
    with pytest.raises(InvalidTopology, match=r"test_keywords\.py:\d+"):
        builder.set_spout("orders", IterableSpout)
    assert stream().map(str).steps[0].site.startswith(__file__)
