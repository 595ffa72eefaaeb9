"""What KafkaSpout decides without a broker."""

import pytest

from kit.queries import topology_of
from kit.reading import keeping
from rainband.sinks import PrintSink
from rainband.sources import KafkaSpout
from rainband.streams import StreamBuilder


def spout(topic="orders", **options):
    return KafkaSpout(topic, servers="", outputs=["n"], **options)


@pytest.mark.parametrize(
    ("name", "value", "options", "advice"),
    [
        ("auto.offset.reset", "largest", {}, 'start="latest"'),
        ("auto.offset.reset", "latest", {"start": "committed", "group": "g"}, "start="),
        ("auto.offset.reset", "latest", {"start": "latest"}, None),
        ("auto.offset.reset", "earliest", {}, None),
        ("group.id", "g", {"start": "committed"}, "group="),
        ("group.id", "g", {"group": "other"}, "group="),
        ("group.id", "g", {"group": "g"}, None),
        ("enable.partition.eof", False, {}, "remove it"),
    ],
)
def test_an_overruled_setting_is_a_warning(name, value, options, advice):
    warnings = keeping(spout(settings={name: value}, **options)).warnings
    assert [name in text and advice in text for text in warnings] == ([True] if advice else [])


@pytest.mark.slow
def test_streams_and_sql_warn_too():
    settings, builder = {"group.id": "g"}, StreamBuilder("orders")
    builder.source(spout(settings=settings)).map(str).write(PrintSink())
    script = f"CREATE TABLE t (n INT) WITH (connector = 'kafka', servers = '', settings = {settings}); FROM t"
    for topology in builder.create_topology(), topology_of(script):
        assert "group.id" in str(topology.warnings)


@pytest.mark.parametrize(("topic", "names"), [(["d", "a", "x", "q"], "daxq"), ("^t", ["t1", "t2", "t3", "t4"])])
def test_topics_are_spread_only_on_request(topic, names):
    for spreads, tasks in (False, {0}), (True, {0, 1, 2, 3}):
        source = spout(topic, spread_topics=spreads).make_source()
        assert {source.task_of(f"{name}-0", 4) for name in names} == tasks
