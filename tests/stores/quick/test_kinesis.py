"""KinesisSpout and KinesisSink, against a mock."""

import json
import re
from collections import Counter
from datetime import UTC, datetime, timedelta
from hashlib import md5
from itertools import count
from random import Random

import pytest

from kit.connectors import reading, until
from kit.kinesis import SECRETS, THROTTLED, by_key, serving_kinesis, spout_of
from kit.notes import Note, notes
from kit.reading import check_divided_in_order, keeping, kept
from kit.sinks import FAULTS_S, tuples
from rainband import Batch, FailTuple, LocalCluster, TopologyContext, UsageError
from rainband.connectors.kinesis import connection
from rainband.connectors.kinesis.sink import KEY_CHARACTERS, RECORD_KIB, REQUEST_RECORDS
from rainband.connectors.kinesis.source.reader import PAGES_RECORDS
from rainband.sinks import KinesisSink
from rainband.sources import KinesisSpout
from rainband.sources.contract import Impasse
from rainband.testing import check_sink, check_source


@pytest.fixture(scope="module")
def server():
    with serving_kinesis() as kinesis:
        yield kinesis


@pytest.fixture
def kinesis(server):
    server.reset()
    return server


def prepared_sink(kinesis, name, **how):
    sink, plan = KinesisSink(name, **kinesis.where, **how), keeping(spout_of(kinesis, name)).plan
    sink.prepare(TopologyContext(plan, plan.tasks["rows"].start, secrets=SECRETS))
    return sink


def test_each_key_keeps_its_order_through_splits_and_merges(kinesis):
    name = kinesis.create(2)
    for step, reshard in enumerate([kinesis.split, lambda name: kinesis.merge(name, 1), lambda name: None]):
        kinesis.send(name, notes(30 * step, 30 * step + 30))
        reshard(name)
    with LocalCluster(secrets=SECRETS) as cluster:
        running = cluster.submit(keeping(spout_of(kinesis, name), tasks=3))
        until(lambda: len(kept(running)) == 90, running.errors)
        kinesis.merge(name)
        kinesis.send(name, notes(90, 120))
        until(lambda: len(kept(running)) >= 120, running.errors)
        assert by_key(kept(running)) == by_key(notes(0, 120))
        assert not running.errors()


def test_one_number_divides_the_shards_and_keeps_each_key_in_order(kinesis):
    name = kinesis.create(2)
    kinesis.send(name, notes(0, 60))
    kinesis.split(name)
    kinesis.send(name, notes(60, 120))
    with LocalCluster(secrets=SECRETS) as cluster:
        spout = KinesisSpout(name, outputs=["id"], poll_s=0.25, **kinesis.where)
        check_divided_in_order(cluster, spout, keys=7, count=120)


def aggregate(rows, keys=("even", "odd"), hash_key=None):
    def field(number, data):
        assert len(data) < 128
        return bytes([number << 3 | 2, len(data)]) + data

    message = b"".join([field(1, key.encode()) for key in keys])
    if hash_key is not None:
        message += field(2, str(hash_key).encode())
    for index, (number, text) in enumerate(rows):
        indexes = [8, index % len(keys)] if hash_key is None else [8, index % len(keys), 16, 0]
        message += field(3, bytes(indexes) + field(3, json.dumps({"id": number, "text": text}).encode()))
    return b"\xf3\x89\x9a\xc2" + message + md5(message, usedforsecurity=False).digest()


@pytest.mark.parametrize(("keep_misplaced", "numbers"), [(False, [2, 3, 6, 7]), (True, list(range(10)))])
def test_an_aggregate_with_a_key_of_another_shard_is_dropped(kinesis, keep_misplaced, numbers):
    name = kinesis.create()
    kinesis.split(name)
    low, high = "a", "b"  # by the half in which their MD5 lies
    for start, keys, hash_key in [(0, [low, high], None), (2, [low], None), (4, [low], 2**128 - 1), (6, [high], 0)]:
        kinesis.stream(name).put_record(low, "", aggregate(notes(start, start + 2), keys, hash_key))
    kinesis.stream(name).put_record(low, "", aggregate(notes(8, 10), [high]))
    with LocalCluster(secrets=SECRETS) as cluster:
        running = cluster.submit(keeping(spout_of(kinesis, name, keep_misplaced=keep_misplaced)))
        until(lambda: len(kept(running)) >= len(numbers), running.errors)
        assert sorted([number for number, _ in kept(running)]) == numbers
        if not keep_misplaced:
            assert "set keep_misplaced" in str(until(running.errors))


def test_no_aggregate_is_dropped_once_the_stream_ignores_keys(kinesis, monkeypatch):
    name = kinesis.create(2)
    kinesis.stream(name).put_record("a", "", aggregate(notes(0, 2), ["b"]))
    with reading(spout_of(kinesis, name), secrets=SECRETS) as reader:
        summary = reader.source.stream.describe() | {"RecordDistributionStrategy": "AUTO"}
        monkeypatch.setattr(connection.KinesisStream, "describe", lambda stream: summary)
        reader.source.context.now = count(datetime.now(UTC).timestamp(), 5).__next__
        with pytest.raises(Impasse, match="ignores partition keys"):
            reader.read()
    with reading(spout_of(kinesis, name, keep_misplaced=True), reader.reader.position, SECRETS) as reader:
        assert reader.take(2) == notes(0, 2)


def test_limits_and_codes_are_those_of_the_service_model(kinesis):
    shape = kinesis.client.meta.service_model.shape_for
    assert shape("PutRecordsRequestEntryList").metadata["max"] == REQUEST_RECORDS
    assert shape("PartitionKey").metadata["max"] == KEY_CHARACTERS
    assert shape("MaxRecordSizeInKiB").metadata["min"] == RECORD_KIB
    assert shape("GetRecordsInputLimit").metadata["max"] == PAGES_RECORDS
    assert "AUTO" in shape("StreamDescriptionSummary").members["RecordDistributionStrategy"].enum
    assert connection.PASSING - {""} <= {error.name for error in kinesis.client.meta.service_model.error_shapes}


def test_the_source_conforms_also_inside_aggregated_records(kinesis):
    name = kinesis.create()
    kinesis.send(name, [*notes(0, 2), ("x", "bad")])
    for data in (aggregate(notes(2, 12)), aggregate(notes(50, 52))[:-1] + b"?"):
        kinesis.stream(name).put_record("key", "", data)
    check_source(spout_of(kinesis, name), notes(0, 12), bad=2, secrets=SECRETS)
    with reading(spout_of(kinesis, name, metadata=["partition_key", "sequence_number"]), secrets=SECRETS) as reader:
        assert [row[2:] for row in reader.take(5)[3:]] == [("even", "4"), ("odd", "4")]
        assert reader.reader.lag() == 9


def test_it_waits_out_throttling_and_renews_an_iterator(kinesis):
    name = kinesis.create()
    kinesis.send(name, notes(0, 3))
    with reading(spout_of(kinesis, name), secrets=SECRETS) as reader:
        reader.source.context.now = count(datetime.now(UTC).timestamp(), 5).__next__
        assert reader.take(3) == notes(0, 3)
        kinesis.send(name, notes(3, 5))
        kinesis.read_errors += ["ExpiredIteratorException", *[THROTTLED] * 6]
        assert reader.read() == reader.read() == []
        assert (reader.reader.has_unread, reader.reader.outage_reason) == (True, "")
        until(lambda: not reader.read() and THROTTLED in reader.reader.outage_reason)
        assert reader.take(2) == notes(3, 5)
        assert (reader.reader.outage_reason, reader.reader.lag(), reader.errors) == ("", 0, [])


@pytest.mark.parametrize(("hours", "gaps"), [(23, 0), (25, 1)])
def test_a_position_beyond_the_retention_period_is_a_gap(kinesis, hours, gaps):
    name = kinesis.create()
    kinesis.send(name, notes(0, 3))
    position = ("1", 0, (datetime.now(UTC) - timedelta(hours=hours)).timestamp(), False)
    with reading(spout_of(kinesis, name), position, secrets=SECRETS) as reader:
        assert reader.take(2) == notes(1, 3)
        assert reader.count("gaps") == gaps


def test_the_sink_conforms(kinesis):
    name = kinesis.create(2)
    sink, how = KinesisSink(name, key=["text"], **kinesis.where), {"exactly_once": False, "secrets": SECRETS}
    notes = check_sink(sink, lambda: kinesis.rows(name), refused="x" * 2**20, faults_s=FAULTS_S, **how)
    assert [note for note in notes if "raise faults_s" not in note] == []


def test_partial_failures_keep_the_order_of_each_key_and_repeat_nothing(kinesis, monkeypatch):
    monkeypatch.setattr("rainband.connectors.kinesis.sink.PAUSES_S", (0, 0, 0))
    name, random = kinesis.create(2), Random(1)
    rows = [(number, number % 7) for number in range(70)]
    sink = prepared_sink(kinesis, name, key=["text"])
    kinesis.refuses = lambda record: len(kinesis.requests) > 4 or random.random() < 0.3
    with pytest.raises(ConnectionError, match=f"is not accepting records: {THROTTLED}"):
        sink.write(tuples("id text", rows), Batch("w-1"))
    kinesis.refuses = lambda record: random.random() < 0.3
    sink.write(tuples("id text", rows), Batch("w-1"))
    sink.cleanup()
    assert by_key(kinesis.rows(name)) == by_key(rows)


def test_requests_and_records_stay_within_the_limits(kinesis):
    name = kinesis.create(2)
    sink = prepared_sink(kinesis, name)
    rows = [*[(number, "x" * 1_000_000) for number in range(6)], *notes(6, 1100)]
    batch = tuples("id text", [*rows, (-1, "x" * 2**20)])
    with pytest.raises(FailTuple) as refusal:
        sink.write(batch, Batch("w-1"))
    assert refusal.value.tups == (batch[-1],)
    sink.write(batch[:-1], Batch("w-1"))
    sink.cleanup()
    assert Counter(kinesis.rows(name)) == Counter(rows)
    assert list(map(len, kinesis.requests)) == [5, 500, 500, 95]
    assert all(shard.records for shard in kinesis.open_shards(name))


def test_mistakes_are_named(kinesis):
    for wrong, error in [
        ({"stream": "a b"}, "name or the ARN"),
        ({"start": "2026-03-01"}, "with a time zone"),
        ({"poll_s": 0}, "poll_s is 0"),
        ({"endpoint": "http://me:s3cret@127.0.0.1"}, "^[^3]*without a password"),
    ]:
        with pytest.raises(UsageError, match=error):
            KinesisSpout(**{"stream": "orders", "of": Note, **kinesis.where, **wrong})
    with pytest.raises(UsageError, match="has no access key"), reading(spout_of(kinesis, "s"), secrets={"aws": "s3"}):
        pass
    with LocalCluster(secrets=SECRETS) as cluster:
        running = cluster.submit(keeping(spout_of(kinesis, "typo")))
        until(lambda: re.search("the Kinesis stream typo.*not found", str(running.statistics().health)), running.errors)


def test_a_raised_size_limit_is_learned_before_a_row_is_rejected(kinesis, monkeypatch):
    monkeypatch.setattr("rainband.connectors.freshness.FRESH_S", 0)
    name, summary = kinesis.create(), {"MaxRecordSizeInKiB": 1}
    sink, rows = prepared_sink(kinesis, name), [(1, "x" * 2000)]
    monkeypatch.setattr(sink.stream, "describe", lambda: summary)
    with pytest.raises(FailTuple):
        sink.write(tuples("id text", rows), Batch("w-1"))
    summary["MaxRecordSizeInKiB"] = 2
    sink.write(tuples("id text", rows), Batch("w-2"))
    sink.cleanup()
    assert kinesis.rows(name) == rows
