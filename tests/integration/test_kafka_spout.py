"""KafkaSpout against a real broker, and the formats of messages."""

import json
import shutil
import time
from contextlib import closing
from math import inf
from typing import ClassVar
from uuid import uuid4

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from google.protobuf.descriptor_pb2 import EnumValueDescriptorProto
from servers.kafka import CLUSTER, KafkaBroker

from kit import notes, queries, waiting
from kit.connectors import read_bounded, until
from kit.items import EVENTS, check_items
from kit.reading import check_divided_in_order, check_first_window, count_in_windows, keeping, kept
from kit.registry import Registry
from rainband import Bolt, LocalCluster, State, StatefulBolt, Tumbling
from rainband.connectors.kafka.connection import committed_offsets
from rainband.connectors.kafka.source import offsets as watching
from rainband.connectors.kafka.source.offsets import EARLIEST, Subscription, Watcher
from rainband.formats import Avro, Json, Protobuf
from rainband.formats.schema.codecs import message_encoder
from rainband.sinks import KafkaSink
from rainband.sources import IterableSpout, KafkaSpout
from rainband.streams import StreamBuilder
from rainband.testing import check_source

FIELDS = [{"name": "name", "type": "string"}, {"name": "number", "type": "int"}]
SCHEMA = {"type": "record", "name": "Item", "fields": FIELDS}
JSON_SCHEMA = {"title": "Item", "properties": {"number": {"type": "integer", "maximum": 100}}}


class Topic:
    def __init__(self, broker, partitions=1, prefix=""):
        self.name, self.servers = f"{prefix}{uuid4().hex}", broker.servers
        self.settings = {"bootstrap.servers": broker.servers, "log_level": 0}
        self.broker, self.admin = broker, AdminClient(self.settings)
        broker.create_topic(self.name, partitions)

    def send(self, values, **how):
        producer = Producer(self.settings)
        for value in values:
            producer.produce(self.name, json.dumps({"n": value}) if isinstance(value, int) else value, **how)
        assert producer.flush(30) == 0

    def recreate(self):
        self.admin.delete_topics([self.name])[self.name].result()
        until(lambda: self.name not in self.admin.list_topics(timeout=60).topics)  # only the controller has answered
        self.broker.create_topic(self.name, 1)

    def spout(self, outputs=("n",), **how):
        return KafkaSpout(self.name, servers=self.servers, outputs=outputs, **how)


@pytest.fixture
def cluster():
    with LocalCluster(check_values=False) as cluster:
        yield cluster


def numbers_after(running, count):
    running.wait_until(lambda now: now.workers_running and len(kept(running)) >= count and not now.pending, 60)
    return [row[0] for row in kept(running)]


def test_it_conforms_with_a_pattern_of_topics(broker):
    for topic in Topic(broker, 2, "many-"), Topic(broker, 2, "many-"):
        topic.send(range(10), partition=0)
        topic.send([10, b"{", None], partition=1)

    def add_row():
        topic.send([11], partition=1)
        return [11]

    spout = KafkaSpout("^many-", servers=broker.servers, outputs=["n"])
    check_source(spout, [[n] for n in range(11)] * 2, bad=2, add_row=add_row)


class Decoding(KafkaSpout):
    def decode(self, message):
        return [json.loads(message.value())["n"]]


@pytest.mark.parametrize("kind", [KafkaSpout, Decoding])
def test_a_function_of_the_row_replaces_the_timestamps(broker, cluster, kind):
    topic = Topic(broker)
    topic.send([1, 2])
    builder = StreamBuilder("dated")
    spout = kind(topic.name, servers=topic.servers, outputs=["n"], event_time=lambda row: row["n"] * 60)
    builder.source(spout).map(lambda row: row.time).to("written", waiting.Written())
    waiting.WRITTEN.clear()
    cluster.submit(builder.create_topology()).wait_until(lambda _: len(waiting.written()) == 2, 60)
    assert waiting.written() == [(60,), (120,)]


def open_transaction(topic, value):
    producer = Producer(topic.settings | {"transactional.id": uuid4().hex, "transaction.timeout.ms": 600_000})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic.name, json.dumps(value), partition=0)
    assert producer.flush(30) == 0
    return producer


def count_in_stream(topic, window_s=5):
    builder = StreamBuilder("counts")
    spout = topic.spout(["at"], event_time="at")
    spout.idle_s = 2
    windows = builder.source(spout).key_by(lambda row: 0).window(Tumbling(window_s), lateness_s=0).count()
    windows.map(lambda result: result.value).to("written", waiting.Written())
    return builder.create_topology()


def count_in_sql(topic, idle_s=2):
    from rainband.sql import Query

    return Query(f"""
        CREATE TABLE orders ("at" TIMESTAMP, WATERMARK FOR "at" AS "at") WITH (
            connector = 'kafka', topic = '{topic.name}', servers = '{topic.servers}', idle_s = {idle_s});
        SELECT count(*) FROM TUMBLE(orders, "at", INTERVAL 5 SECOND)
        GROUP BY window_start, window_end""").topology()


@pytest.mark.parametrize(("make", "partitions"), [(count_in_stream, 1), (count_in_sql, 2)])
def test_rows_behind_an_open_transaction_are_not_late(broker, cluster, make, partitions):
    def row_at(second):
        return json.dumps({"at": f"2026-03-04T10:00:{second:02}Z"})

    topic = Topic(broker, partitions)
    topic.send([row_at(1)], partition=0)
    producer = open_transaction(topic, json.loads(row_at(2)))
    topic.send([row_at(3)], partition=0)
    topic.send([row_at(4), row_at(30)], partition=partitions - 1)
    running = cluster.submit(make(topic))

    def findings():
        return " ".join([finding.text for finding in running.statistics().health.findings])

    until(lambda: f"partition {topic.name}-0, which is behind an open transaction" in findings(), findings)
    producer.abort_transaction(30)
    until(lambda: running.statistics().acked == 4 and "transaction" not in findings(), running.statistics)
    assert running.statistics().late == 0


def test_partitions_that_end_in_transaction_markers_become_idle(broker, cluster):
    topic = Topic(broker, 3)
    producer = open_transaction(topic, {"at": 1})
    for partition in 1, 2:
        producer.produce(topic.name, json.dumps({"at": 1}), partition=partition)
    producer.commit_transaction(30)
    waiting.WRITTEN.clear()
    cluster.submit(count_in_stream(topic, window_s=2)).wait_until(lambda _: waiting.written(), 60)
    assert waiting.written() == [(3,)]


def test_one_number_divides_the_partitions_and_keeps_each_in_order(broker, cluster):
    topic = Topic(broker, 3)
    for partition in range(3):
        topic.send([json.dumps({"id": number}) for number in range(partition, 90, 3)], partition=partition)
    check_divided_in_order(cluster, topic.spout(["id"]), keys=3, count=90)


def test_a_task_from_one_number_holds_no_watermark_without_a_partition(broker, cluster):
    topic = Topic(broker)
    topic.send(range(30))
    check_first_window(cluster, topic.spout(event_time="n"))


def test_the_spare_task_of_a_query_holds_no_watermark(broker, cluster):
    topic = Topic(broker)
    topic.send([json.dumps({"at": f"2026-01-01 00:00:{second:02}"}) for second in range(30)])
    topology = count_in_sql(topic, idle_s=3600).with_config({"topology.parallelism": 2})
    assert topology.plan.components["orders"].tasks == 2
    cluster.submit(topology).wait_until(lambda now: now.components["result"].executed, 60)


def test_a_task_from_the_code_holds_the_watermark_and_is_named(broker, cluster):
    topic = Topic(broker)
    topic.send(range(30))
    running = cluster.submit(count_in_windows(topic.spout(event_time="n"), parallelism=2))
    now = running.wait_until(lambda now: now.emitted >= 30 and running.errors(), 60)
    assert not now.components["closed"].executed
    (notice,) = running.errors()
    assert f"task {notice.task} has no file or partition, so windows and timers wait 3600 s" in notice.error


def test_the_table_of_a_lookup_has_caught_up_before_an_open_transaction(broker, cluster):
    topic = Topic(broker)
    topic.send([1])
    producer = open_transaction(topic, {"n": 2})
    builder = StreamBuilder("lookup")
    joined = builder.source([1, 2]).key_by(int).latest_join(builder.source(topic.spout()).key_by("n"))
    joined.map(lambda pair: pair.right is not None).to("written", waiting.Written())
    waiting.WRITTEN.clear()
    cluster.submit(builder.create_topology()).wait_until(lambda _: len(waiting.written()) == 2, 60)
    assert sorted(waiting.written()) == [(False,), (True,)]
    producer.abort_transaction(30)


@pytest.mark.parametrize("event_time", [None, "at", lambda row: row["at"] + 0])
def test_a_tombstone_removes_its_key_from_the_table_of_a_lookup(broker, cluster, event_time):
    topic = Topic(broker)
    for number in range(3):
        topic.send([json.dumps({"n": number, "at": 100})], key=str(number))
    topic.send([None], key="1")
    builder = StreamBuilder("lookup")
    spout = topic.spout(["n", "at"], event_time=event_time)
    spout.idle_s = 3600  # so only its lag can say that it has caught up
    table = builder.source(spout).key_by("n")
    joined = builder.source(range(3)).key_by(int).latest_join(table)
    joined.map(lambda pair: pair.right is not None).to("written", waiting.Written())
    waiting.WRITTEN.clear()
    running = cluster.submit(builder.create_topology())
    running.wait_until(lambda _: len(waiting.written()) == 3, 60)
    assert waiting.written() == [(True,), (False,), (True,)]


def test_metadata_and_tombstones(broker, cluster):
    topic = Topic(broker)
    topic.send([1, None], key=b"k", headers={"h": b"v"}, timestamp=1500)
    names = ["key", "headers", "topic", "partition", "offset", "timestamp"]
    running = cluster.submit(keeping(topic.spout(metadata=names, tombstones=True)))
    numbers_after(running, 2)
    assert kept(running) == [(n, b"k", [("h", b"v")], topic.name, 0, at, 1.5) for at, n in enumerate([1, None])]


def test_it_takes_over_from_a_group_and_commits(broker, cluster):
    topic = Topic(broker)
    topic.send(range(5))
    with closing(Consumer({**topic.settings, "group.id": "shop"})) as other:
        committed_offsets(other, [TopicPartition(topic.name, 0)], 60)  # waits for the coordinator
        other.commit(offsets=[TopicPartition(topic.name, 0, 3)], asynchronous=False)
        running = cluster.submit(keeping(topic.spout(group="shop", start="committed")))
        assert numbers_after(running, 2) == [3, 4]
        running.wait_until(lambda _: other.committed([TopicPartition(topic.name, 0)], 60)[0].offset == 5, 60)


def test_a_bounded_run_ends_at_the_present_offsets_and_commits_nothing(broker):
    topic = Topic(broker, partitions=3)
    producer = Producer({**topic.settings, "transactional.id": topic.name})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic.name, '{"n": -1}', partition=1)  # this partition ends with a marker, and the last is empty
    producer.commit_transaction(60)
    topic.send(range(3000), partition=0)
    spout = topic.spout(group=topic.name, settings={"enable.auto.commit": True})
    assert sorted(read_bounded(spout, lambda: topic.send([9999] * 30))) == [(n,) for n in range(-1, 3000)]
    with closing(Consumer({**topic.settings, "group.id": topic.name})) as other:
        assert committed_offsets(other, [TopicPartition(topic.name, 0)], 60)[0].offset < 0


def test_deleted_messages_and_recreated_topics_are_reported(broker, cluster, tmp_path):
    topic, saved = Topic(broker), tmp_path / "saved"
    topology = keeping(topic.spout(settings={"auto.offset.reset": "latest"}))
    topic.send([0])
    running = cluster.submit(topology)
    numbers_after(running, 1)
    running.kill(wait_s=0, savepoint=saved)
    topic.send([1, 2, 3])
    for deletion in topic.admin.delete_records([TopicPartition(topic.name, 0, 3)]).values():
        deletion.result()
    running = cluster.submit(topology, start_from=saved)
    assert numbers_after(running, 2) == [0, 3]
    topic.recreate()
    topic.send([4])
    assert numbers_after(running, 3) == [0, 3, 4]
    running.wait_until(lambda now: now.components["rows"].counters == {"gaps": 2, "rows_missed": 2}, 60)
    running.kill(wait_s=0, savepoint=saved)
    topic.recreate()
    topic.send([5, 6])
    running = cluster.submit(topology, start_from=saved)
    assert numbers_after(running, 5) == [0, 3, 4, 5, 6]
    running.wait_until(lambda _: any("recreated" in error.error for error in running.errors()), 60)


def test_a_broker_that_was_restored_or_replaced_is_noticed_after_a_reconnect(broker, cluster, tmp_path):
    own, data = KafkaBroker(tmp_path), tmp_path / "data"
    own.start()
    try:
        topic = Topic(own)
        topic.send([0, 1])
        shutil.copytree(data, tmp_path / "backup")
        topic.send([2, 3])
        running = cluster.submit(keeping(topic.spout()))
        numbers_after(running, 4)
        own.kill()
        shutil.rmtree(data)
        (tmp_path / "backup").rename(data)
        own.start()
        own.create_topic(topic.name, 1)  # waits for it
        topic.send([4, 5, 6])
        assert numbers_after(running, 7) == list(range(7))
        until(lambda: any("truncated at offset 2" in error.error for error in running.errors()), running.errors)
    finally:
        own.kill()


def test_offsets_of_another_cluster_are_refused_until_they_are_dropped(broker, cluster, tmp_path, monkeypatch):
    topic, saved = Topic(broker), tmp_path / "saved"
    topic.send([0])
    with monkeypatch.context() as patch:
        patch.setattr(Watcher, "cluster", property(lambda _: "earlier", lambda *_: None), raising=False)
        running = cluster.submit(keeping(topic.spout()))
        numbers_after(running, 1)
        running.kill(wait_s=0, savepoint=saved)
    topic.send([1])
    running = cluster.submit(keeping(topic.spout()), start_from=saved)
    running.wait_until(lambda now: f"is the cluster {CLUSTER}" in str(now.health), 60)
    assert kept(running) == [(0,)]
    running = cluster.submit(keeping(topic.spout()), replace=True, drop_state=["rows"])
    assert numbers_after(running, 3) == [0, 0, 1]


class Older(KafkaSpout):
    """Has attributes with the names of newer arguments."""

    outputs = ("n", "at", "offsets")
    format = group = metadata = of = source = "its own"

    def decode(self, message):
        return [*super().decode(message)[:1], self.written_at, list(self.position().values())]


def test_a_subclass_decodes_for_itself(broker, cluster):
    topic = Topic(broker)
    topic.send(['{"n": 1, "at": 0, "offsets": 0}', None], timestamp=2000)
    running = cluster.submit(keeping(Older(topic.name, servers=broker.servers)))
    numbers_after(running, 1)
    assert (kept(running), running.statistics().dead_letters) == ([(1, 2.0, [0])], 0)


@pytest.mark.parametrize("code", ["NOT_LEADER_FOR_PARTITION", "FENCED_LEADER_EPOCH", "_TRANSPORT"])
def test_a_leader_that_is_not_ready_is_a_problem_only_if_that_lasts(code):
    is_ready, problems = [False] * 10 + [True, False], []

    def look():
        if not is_ready.pop(0):
            raise KafkaException(KafkaError(getattr(KafkaError, code)))

    settings = {"bootstrap.servers": "", "group.id": "shop", "log_level": 0}
    watcher = Watcher(settings.copy, Subscription(["orders"], None, EARLIEST, 1), (), bool)
    watcher._look, watcher.stopped.wait = look, lambda seconds: problems.append(watcher.problem) or not is_ready
    watcher.looks = int(code == "_TRANSPORT")  # before the first answer, it means a wrong address
    watcher.run()
    assert [looks for looks, problem in enumerate(problems) if problem] == [10]


@pytest.mark.parametrize(("code", "renewals"), [(KafkaError.LEADER_NOT_AVAILABLE, 0), (KafkaError._TRANSPORT, 2)])
def test_the_watcher_renews_its_clients_only_after_a_failed_connection(code, renewals):
    def look():
        raise KafkaException(KafkaError(code))

    settings = {"bootstrap.servers": "", "group.id": "shop", "log_level": 0}
    is_stopped = iter([False, False, False, True])
    watcher = Watcher(settings.copy, Subscription(["orders"], None, EARLIEST, 1), (), bool)
    watcher._look, watcher.stopped.wait = look, lambda seconds: next(is_stopped)
    watcher.run()
    assert watcher.renewals == renewals


def test_a_healthy_topic_goes_on_while_one_with_a_renamed_field_waits(broker, cluster):
    healthy, renamed = Topic(broker), Topic(broker)
    renamed.send([0])
    running = cluster.submit(keeping(KafkaSpout([healthy.name, renamed.name], servers=broker.servers, outputs=["n"])))
    assert numbers_after(running, 1) == [0]
    renamed.send([b'{"number": 1}'] * 300)
    running.wait_until(lambda now: "holding its position" in str(now.health), 60)
    healthy.send([2])
    assert numbers_after(running, 2) == [0, 2]
    assert running.statistics().dead_letters <= 100


def test_a_missing_topic_is_named(broker, cluster):
    running = cluster.submit(keeping(KafkaSpout("ordres", servers=broker.servers, outputs=["n"])))
    running.wait_until(lambda now: "topic 'ordres'" in str(now.health), 60)


@pytest.mark.parametrize(
    "make",
    [
        lambda url: Avro(SCHEMA),
        lambda url: Avro(SCHEMA, registry=url),
        lambda url: Protobuf(EnumValueDescriptorProto),
        lambda url: Protobuf(EnumValueDescriptorProto, registry=url),
        lambda url: Json(schema=JSON_SCHEMA, registry=url),
    ],
)
def test_messages_with_schemas_in_both_directions(broker, cluster, make):
    topic = Topic(broker)
    with Registry() as registry:
        encode = message_encoder(make(registry.url), topic.name)
        with pytest.raises(ValueError):
            encode({"name": "tea", "number": 2**40})
        topic.send([b"\0\0\0\0\x63garbage", encode({"name": "tea", "number": 7})])
        running = cluster.submit(keeping(topic.spout(["number", "name"], format=make(registry.url))))
        running.wait_until(lambda now: (now.acked, now.dead_letters) == (1, 1), 60)
        assert kept(running) == [(7, "tea")]


def test_a_registry_that_is_down_makes_no_dead_letters(broker, cluster):
    topic = Topic(broker)
    with Registry() as registry:
        for format in Avro(SCHEMA, registry=registry.url), Avro(registry=registry.url):
            topic.send([message_encoder(format, topic.name)({"name": "tea", "number": 7})])
        registry.is_down = True
        running = cluster.submit(keeping(topic.spout(["number"], format=format)))
        running.wait_until(lambda now: "schema registry" in str(now.health), 60)
        registry.is_down = False
        assert (numbers_after(running, 2), running.statistics().dead_letters) == ([7, 7], 0)


def test_the_registry_gets_its_secret(broker):
    topic, format = Topic(broker), Avro(SCHEMA, secret="registry")
    with Registry(login="ann:pw") as registry:
        secrets = {"registry": registry.url.replace("//", "//ann:pw@")}
        source = IterableSpout([("tea", 7)], outputs=["name", "number"])
        with LocalCluster(secrets=secrets) as cluster:
            writing = cluster.submit(keeping(source, bolt=KafkaSink(topic.name, servers=broker.servers, format=format)))
            writing.wait_drained(60)
            writing.kill()
            assert numbers_after(cluster.submit(keeping(topic.spout(["number"], format=format))), 1) == [7]


class Note(Bolt):
    seen: ClassVar = []

    def execute(self, tup):
        self.seen.append((tup["n"], tup.task))


class StatefulNote(StatefulBolt):
    unused = State(0)

    def execute(self, tup):
        Note.seen.append((tup["n"], tup.task))


@pytest.mark.parametrize("bolt", [Note, StatefulNote])
def test_positions_move_when_spreading_changes(broker, cluster, bolt):
    topics = [Topic(broker) for _ in range(3)]
    for turn, spreads in enumerate([False, True, False]):
        Note.seen.clear()
        spout = KafkaSpout([each.name for each in topics], servers=broker.servers, outputs=["n"], spread_topics=spreads)
        running = cluster.submit(keeping(spout, tasks=3, bolt=bolt()), replace=True)
        for topic in topics:
            topic.send([turn])
        running.wait_until(lambda now, turn=turn: [n for n, _ in Note.seen].count(turn) == 3 and not now.pending, 60)
        assert (len(Note.seen), len(set(Note.seen))) == (3, 3 if spreads else 1)


def read_until_drained(cluster, spout, meanwhile=lambda running: None, tasks=1):
    running = cluster.submit(keeping(spout, tasks))
    meanwhile(running)
    until(lambda: running.statistics().drained, running.errors)
    numbers = sorted(row[0] for row in kept(running))
    running.kill(wait_s=0, drop_state=True)
    return numbers


def test_two_ranges_of_time_meet_without_a_gap_or_an_overlap(broker, cluster):
    topic, hour_ago = Topic(broker, 3), int(time.time()) - 3600  # the third partition stays empty
    for number, second in enumerate([0, 10, 20, 15, 30]):
        topic.send([number], partition=0, timestamp=(hour_ago + second) * 1000)
    topic.send([5], partition=1, timestamp=(hour_ago + 12) * 1000)
    assert read_until_drained(cluster, topic.spout(start=hour_ago + 5, end=hour_ago + 20), tasks=2) == [1, 5]
    assert read_until_drained(cluster, topic.spout(start=hour_ago + 20, end=hour_ago + 99)) == [2, 3, 4]


def test_an_end_in_the_future_is_waited_for_also_across_a_kill(broker, cluster, monkeypatch):
    monkeypatch.setattr(watching, "END_GRACE_S", inf)  # until the test lets the end pass
    topic, end = Topic(broker, 2), int(time.time()) - 60
    before, after = (end - 1) * 1000, end * 1000

    def send_around_the_end(running):
        topic.send([0], partition=0, timestamp=before)
        topic.send([8], partition=0, timestamp=after)
        topic.send([9], partition=0, timestamp=before)
        assert numbers_after(running, 1) == [0]
        cluster.kill_worker("rows")
        topic.send([1], partition=1, timestamp=before)
        assert sorted(numbers_after(running, 2)) == [0, 1]
        assert not running.statistics().drained
        monkeypatch.setattr(watching, "END_GRACE_S", 0)

    assert read_until_drained(cluster, topic.spout(end=end), send_around_the_end) == [0, 1]


def test_a_query_finishes_at_the_end_and_closes_its_last_window(broker, cluster):
    topic, hour_ago = Topic(broker), int(time.time()) - 3600
    for number in range(5):
        topic.send([json.dumps({"t": f"2026-01-01 00:00:0{number}"})], timestamp=(hour_ago + number) * 1000)
    script = f"""
        CREATE TABLE a (t TIMESTAMP, WATERMARK FOR t AS t - INTERVAL 1 SECOND)
        WITH (connector = 'kafka', servers = '{broker.servers}', topic = '{topic.name}', end = {hour_ago + 3});
        SELECT count(*) FROM TUMBLE(a, t, INTERVAL 1 MINUTE) GROUP BY window_start
    """
    queries.WRITTEN.clear()
    running = cluster.submit(queries.topology_of(script))
    until(lambda: running.statistics().drained, running.errors)
    assert queries.written() == [(3,)]


def test_a_deploy_continues_behind_an_end_and_reports_that_it_ignores_start(broker, cluster):
    topic, hour_ago = Topic(broker), int(time.time()) - 3600
    for number in range(6):
        topic.send([number], timestamp=(hour_ago + number) * 1000)
    running = cluster.submit(keeping(topic.spout(end=hour_ago + 3)))
    until(lambda: running.statistics().drained, running.errors)
    running = cluster.submit(keeping(topic.spout(start="latest")), replace=True)
    assert numbers_after(running, 6) == list(range(6))
    assert "start=latest is ignored" in str(running.errors())


@pytest.mark.parametrize("has_state", [True, False])
def test_items_survive_a_kill(broker, cluster, tmp_path, has_state):
    topic = Topic(broker)
    spout = topic.spout((), of=notes.Note, format=EVENTS, metadata=["offset"])
    check_items(cluster, tmp_path, spout, lambda body: topic.send([body, None]), has_state, replays=True)
    assert [row[0] for row in read_bounded(spout)] == list(range(1201))
