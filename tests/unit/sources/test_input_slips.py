"""The refusal of times without a year, and the warning for a job that reads its own output."""

import pytest

from kit.refusals import refusals_of
from rainband import EventTime
from rainband.formats import Csv
from rainband.sinks import FileSink, KafkaSink
from rainband.sources import FileSpout, KafkaSpout
from rainband.streams import StreamBuilder


def warnings_of(source, sink, **options):
    builder = StreamBuilder("job")
    builder.source(source, **options).write(sink)
    return builder.create_topology().warnings


@pytest.mark.parametrize(("format", "count"), [("%b %d %H:%M:%S", 1), ("%%Y %j", 1), ("%d/%m/%y", 0), ("%c", 0)])
def test_a_time_format_needs_a_year(format, count):
    event_time = EventTime("at", format=format, zone="UTC")
    for source, options in [
        (FileSpout("log", outputs=["at"], check=False, event_time=event_time), {}),
        (FileSpout("log", outputs=["at"], check=False, format=Csv(time_format=format)), {}),
        ([{"at": ""}], {"event_time": event_time}),
    ]:
        builder = StreamBuilder("job")
        builder.source(source, **options).print()
        assert ["has no year" in problem for problem in refusals_of(builder.create_topology())] == [True] * count


@pytest.mark.parametrize(
    ("pattern", "folder", "count"),
    [
        ("events", "events/clean", 1),
        ("events/", "./events", 1),
        ("events/*", "events/clean", 1),
        ("events/**/*.jsonl", "events/a/b", 1),
        ("events/*.jsonl", "events", 1),
        ("s3://lake/events", "s3://lake/events/clean", 1),
        ("events", "events-clean", 0),
        ("events", "events/_clean", 0),
        ("events/raw", "events", 0),
        ("events/*.csv", "events", 0),
        ("events/*.jsonl", "events/clean", 0),
        ("s3://lake/events", "s3://pond/events", 0),
        ("abfss://raw@shop.dfs.core.windows.net/events", "abfss://clean@shop.dfs.core.windows.net/events", 0),
    ],
)
def test_a_followed_folder_that_includes_the_sink(pattern, folder, count):
    warnings = warnings_of(FileSpout(pattern, outputs=["id"], follow=True, check=False), FileSink(folder))
    assert [f"also reads the folder {folder.removeprefix('./')}," in warning for warning in warnings] == [True] * count
    assert not warnings_of(FileSpout(pattern, outputs=["id"], check=False), FileSink(folder))


@pytest.mark.parametrize(
    ("topic", "servers", "count"),
    [("^orders-.*", "B:9092", 1), ("^orders-.*", "c:9092", 0), ("^orders-eu", "a:9092", 0), ("orders-ok", "a:9092", 0)],
)
def test_a_topic_pattern_that_matches_the_sink(topic, servers, count):
    pytest.importorskip("confluent_kafka")
    spout = KafkaSpout(topic, servers="a:9092,b:9092", outputs=["id"])
    warnings = warnings_of(spout, KafkaSink("orders-ok", servers=servers))
    assert ["also reads the topic orders-ok" in warning for warning in warnings] == [True] * count
