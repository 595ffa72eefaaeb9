"""A row that has waited through a deploy is rejected if it lacks a column that the new sink needs."""

import json
from types import SimpleNamespace

import pytest

from rainband import Batch, FailTuple, LocalCluster, Tuple
from rainband.formats import Json, MessageEncoder
from rainband.sinks import FileSink, KafkaSink, KinesisSink, NatsSink, SqsSink
from rainband.streams import StreamBuilder
from rainband.topology.rows.whole_rows import WHOLE_ROW, refitted, spread_out

REASON = "the sink needs the column 'shop', but the row has only ['n']"


def build(sink, rows, make_row):
    builder = StreamBuilder("orders")
    builder.source(range(rows), name="numbers").map(make_row, name="rows").write(sink, name="out")
    return builder.create_topology()


def old_row(n):
    return {"n": n}


def new_row(n):
    return {"n": n, "shop": None if n == 5 else "north"}


def read_numbers(folder, pattern):
    lines = [line for path in folder.glob(pattern) for line in path.read_text().splitlines()]
    return sorted([json.loads(line)["n"] for line in lines])


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, seed=1) as made:
        yield made


def submit_waiting_rows(cluster, folder, rows=3):
    """Leave rows waiting in the sink, because a file is in the place of its folder."""
    folder.touch()
    running = cluster.submit(build(FileSink(folder), rows, old_row))
    running.wait_until(lambda now: now.components["out"].retrying == rows, 60)


@pytest.mark.slow
def test_waiting_rows_without_a_new_partition_field_are_dead_lettered_and_can_be_replayed(cluster, tmp_path):
    submit_waiting_rows(cluster, tmp_path / "blocked")
    folder = tmp_path / "out"
    running = cluster.submit(build(FileSink(folder, partition_by=["shop"]), 6, new_row), replace=True)
    running.wait_drained(600)
    letters = running.dead_letters().letters
    assert sorted([letter.values[WHOLE_ROW]["n"] for letter in letters]) == [0, 1, 2]
    assert all(REASON in letter.error for letter in letters)
    assert read_numbers(folder, "shop=north/*.jsonl") == [3, 4]
    assert read_numbers(folder, "shop=__*/*.jsonl") == [5], "None is a value"

    running.replay_dead_letters()
    cluster.advance(30)
    assert read_numbers(folder, "**/*.jsonl") == [3, 4, 5]

    running = cluster.submit(build(FileSink(folder), 6, new_row), replace=True)
    running.replay_dead_letters()
    running.wait_drained(600)
    assert read_numbers(folder, "**/*.jsonl") == [0, 1, 2, 3, 4, 5]


@pytest.mark.slow
def test_many_such_rows_are_kept_until_a_valid_row_shows_that_the_sink_works(cluster, tmp_path):
    submit_waiting_rows(cluster, tmp_path / "blocked", rows=200)
    folder = tmp_path / "out"
    running = cluster.submit(build(FileSink(folder, partition_by=["shop"]), 200, new_row), replace=True)
    cluster.advance(30)
    assert any(REASON in error.error for error in running.errors())
    assert read_numbers(folder, "**/*.jsonl") == []

    running = cluster.submit(build(FileSink(folder, partition_by=["shop"]), 201, new_row), replace=True)
    running.wait_drained(600)
    assert running.dead_letters().kept == 200
    assert read_numbers(folder, "**/*.jsonl") == [200]


def test_rows_that_were_written_before_the_deploy_are_not_dead_lettered(cluster, tmp_path):
    cluster.submit(build(FileSink(tmp_path), 3, old_row))
    running = cluster.submit(build(FileSink(tmp_path, partition_by=["shop"]), 6, new_row), replace=True)
    running.wait_drained(600)
    dead = [letter.values[WHOLE_ROW]["n"] for letter in running.dead_letters().letters]
    assert sorted([*dead, *read_numbers(tmp_path, "**/*.jsonl")]) == [0, 1, 2, 3, 4, 5]


def restored_rows():
    """Return a row without the column `shop` and one with it, as they are after a deploy that made the sink need it."""
    fields = ("shop", WHOLE_ROW)
    rows = [old_row(0), new_row(1)]
    return [Tuple.of(refitted([row], [WHOLE_ROW], (None, row), fields), fields) for row in rows]


def assert_first_is_rejected(sink, tups):
    with pytest.raises(FailTuple) as raised:
        sink.write(tups, Batch("out-1"))
    assert raised.value.tups == (tups[0],)
    assert REASON in raised.value.reasons[tups[0]]


@pytest.mark.parametrize("options", [{"key": ["shop"]}, {"headers": ["shop"]}, {"topic_field": "shop"}])
def test_kafka_rejects_a_restored_row_without_its_key_header_or_topic(monkeypatch, options):
    writer = SimpleNamespace(writer="out", write=lambda tups, batch, encode: encode(tups))
    for name in "transactions.TopicWriter", "direct.DirectWriter":
        monkeypatch.setattr(f"rainband.connectors.kafka.sink.{name}", lambda *given: writer)
    sink = KafkaSink("out", servers="127.0.0.1:9", **options)
    sink.prepare(SimpleNamespace())
    assert_first_is_rejected(sink, restored_rows())


@pytest.mark.parametrize(
    "make_sink",
    [
        lambda: SqsSink("out", region="eu-west-1", endpoint="http://127.0.0.1:9", key=["shop"]),
        lambda: KinesisSink("out", region="eu-west-1", endpoint="http://127.0.0.1:9", key=["shop"]),
        lambda: NatsSink("orders.{shop}", url="nats://127.0.0.1:9"),
    ],
    ids=["sqs", "kinesis", "nats"],
)
def test_other_message_sinks_reject_it_before_they_send(make_sink):
    sink = make_sink()
    # Instead of `prepare`, which would make a client.
    sink.encoder = MessageEncoder(Json(), "out", ["shop"], None)
    sink.failed_batch = ""
    sink.record_bytes_max = 1000
    assert_first_is_rejected(sink, spread_out(restored_rows()))
