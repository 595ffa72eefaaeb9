import json
import os
import signal
import struct
import subprocess
from contextlib import contextmanager

import pika
import pytest
from servers import free_port
from servers.brokers import MESSAGE_BYTES_MAX, RabbitMq
from servers.daemon import program

from kit.connectors import check_failing, check_query, one_more, piped, reading, serving, survive, until
from kit.failover import RoundTripProbe, check_failover
from kit.items import EVENTS, check_items
from kit.logins import SECRET, Login, SinkProbe, SpoutProbe, check_login
from kit.notes import Note, notes
from kit.queries import topology_of
from kit.reading import keeping, kept
from kit.relay import Relay
from kit.sinks import FAULTS_S, prepared, tuples, writing
from rainband import Batch, Bolt, FailTuple, LocalCluster, Sink, TopologyBuilder
from rainband.sinks import RabbitSink
from rainband.sources import RabbitSpout
from rainband.testing import check_sink, check_source
from rainband.topology.secrets import Secrets
from rainband.ui.editor.previews.previewer import Previewer
from rainband.ui.editor.records import PreviewOrder

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


@pytest.fixture(scope="module")
def server():
    yield from serving(RabbitMq)


@contextmanager
def channel_of(server):
    with pika.BlockingConnection(pika.URLParameters(server.url)) as connection:
        yield connection.channel()


class Queue:
    def __init__(self, server, name, arguments=None):
        self.server, self.name, self.taken, self.ids = server, name, [], []
        with channel_of(server) as channel:
            channel.queue_delete(name)
            channel.queue_declare(name, durable=True, arguments=arguments)

    def send(self, rows):
        with writing(RabbitSink(self.name, url=self.server.url)) as write:
            assert not write("id text", rows)

    def rows(self):
        with channel_of(self.server) as channel:
            for _, properties, body in iter(lambda: channel.basic_get(self.name, auto_ack=True), (None, None, None)):
                self.taken.append(tuple(json.loads(body).values()))
                self.ids.append(properties.message_id)
        return self.taken


def test_conformance_over_tls(server):
    queue = Queue(server, "in")
    queue.send([*notes(0, 30), ("x", "bad")])
    how, secrets = {"secret": "rabbit", "tls": {"ca": server.cert}}, {"rabbit": server.tls_url + "//"}
    check_source(RabbitSpout("in", of=Note, **how), notes(0, 30), bad=1, secrets=secrets, add_row=one_more(queue.send))
    queue, large = Queue(server, "out"), "x" * MESSAGE_BYTES_MAX
    check_sink(
        RabbitSink("out", **how), queue.rows, exactly_once=False, refused=large, secrets=secrets, faults_s=FAULTS_S
    )
    assert len(set(queue.ids)) == len(set(queue.taken)) < len(queue.taken)


def test_nothing_is_lost_although_worker_and_server_die(server, cluster):
    topology = piped("rabbit", RabbitSpout("in", url=server.url, of=Note), RabbitSink("out", url=server.url))
    survive(cluster, server, topology, Queue(server, "in").send, Queue(server, "out").rows)


def test_a_preview_asks_for_pasted_rows_and_leaves_the_queues_alone(server):
    Queue(server, "given").send(notes(0, 1))
    written, where = Queue(server, "written"), f"WITH (connector = 'rabbitmq', url = '{server.url}')"
    text = f"CREATE TABLE given {where}; CREATE TABLE written {where}; INSERT INTO written SELECT * FROM given"
    unpasted, pasted = [
        {name: step for name, step in Previewer(Secrets()).steps(PreviewOrder(text, samples)) if step}
        for samples in ({}, {"given": [{"id": 7}]})
    ]
    assert (unpasted["given"].needs_rows, pasted["written"].rows) == (True, [[7]])
    with channel_of(server) as channel:
        method, _, body = channel.basic_get("given")
    assert (method.redelivered, json.loads(body)["id"], written.rows()) == (False, 0, [])


def test_only_what_is_committed_is_acknowledged(server):
    Queue(server, "in").send(notes(0, 3))
    spout = RabbitSpout("in", url=server.url, of=Note, metadata=["redelivered", "routing_key"])
    with reading(spout) as first:
        first.take(3)
        first.reader.commit(1)
    for _ in range(2):
        with reading(spout, 3) as second:
            assert second.take(2) == [(*row, True, "in") for row in notes(1, 3)]
            second.reader.commit(3)  # of the first connection


def test_a_full_prefetch_hurries_checkpoints_and_a_deploy_doubles_nothing(server):
    queue = Queue(server, "in")
    queue.send(notes(0, 101))
    spout = RabbitSpout("in", url=server.url, of=Note, prefetch=10)
    topology = keeping(spout, config={"topology.checkpoint.interval.secs": 600})
    with LocalCluster() as cluster:
        running = cluster.submit(topology)
        until(lambda: len(kept(running)) == 101)
        running = cluster.submit(topology, replace=True)
        queue.send(last := notes(101, 102))
        until(lambda: kept(running)[-1:] == last)
        assert kept(running) == notes(0, 102)


BAD_IDS = range(5, 35)
WRITTEN = []


class Check(Bolt):
    outputs = ("id",)

    def __init__(self, bad_ids):
        self.bad_ids = bad_ids

    def execute(self, tup):
        if tup["id"] in self.bad_ids:
            raise ValueError("no such customer")
        self.emit([tup["id"]])


class Ledger(Sink):
    def __init__(self, bad_ids):
        self.bad_ids = bad_ids

    def write(self, tups, batch):
        if refused := [tup for tup in tups if tup["id"] in self.bad_ids]:
            raise FailTuple("no such customer", tups=refused)
        WRITTEN.extend([tup["id"] for tup in tups])


@pytest.mark.parametrize("failing", ["check", "ledger"])
def test_rows_that_are_retried_do_not_use_up_the_prefetch_of_a_local_run(server, failing):
    WRITTEN.clear()
    Queue(server, "in").send(notes(0, 60))
    builder = TopologyBuilder("retried", config={"topology.workers": 2})
    builder.set_spout("in", RabbitSpout("in", url=server.url, of=Note, prefetch=4))
    builder.set_bolt("check", Check(BAD_IDS if failing == "check" else ())).shuffle_grouping("in")
    builder.set_bolt("ledger", Ledger(BAD_IDS if failing == "ledger" else ())).shuffle_grouping("check")
    with LocalCluster(raise_errors=False) as cluster:
        running = cluster.submit(builder.create_topology())
        until(lambda: sorted(WRITTEN) == [n for n in range(60) if n not in BAD_IDS], running.errors)


def garbage_between_notes(server, arguments):
    """A queue with a good row, 130 bad ones, and another good one, and a spout whose `prefetch` covers few of them."""
    queue = Queue(server, "in", arguments)
    queue.send([*notes(0, 1), *[("x", "bad")] * 130, *notes(1, 2)])
    spout = RabbitSpout("in", url=server.url, of=Note, prefetch=10)
    return queue, keeping(spout, config={"topology.source.bad.records.max": 20})


@pytest.mark.parametrize("kind", ["classic", "quorum"])
def test_the_look_ahead_reaches_beyond_the_prefetch(server, kind):
    queue, topology = garbage_between_notes(server, {"x-queue-type": kind})
    with LocalCluster(raise_errors=False) as cluster:
        running = cluster.submit(topology)
        until(lambda: kept(running) == notes(0, 2), running.errors)
        queue.send([("x", "bad")] * 50)
        running.wait_until(lambda now: "holding its position" in str(now.health), 60)
        queue.send(notes(2, 3))
        until(lambda: kept(running) == notes(0, 3), running.errors)
        running.wait_until(lambda now: now.dead_letters == 180, 60)


def test_a_query_looks_beyond_the_prefetch(server):
    garbage_between_notes(server, {})
    options = f"connector = 'rabbitmq', url = '{server.url}', queue = 'in', prefetch = 40, batch_s = 0.05"
    written = Queue(server, "out")
    text = f"""
        CREATE TABLE given (id BIGINT, text TEXT) WITH ({options});
        CREATE TABLE out WITH (connector = 'rabbitmq', url = '{server.url}');
        INSERT INTO out SELECT * FROM given
    """
    with LocalCluster(raise_errors=False) as cluster:
        running = cluster.submit(topology_of(text), config={"topology.source.bad.records.max": 20})
        until(lambda: written.rows() == notes(0, 2), running.errors)


def test_a_queue_that_refuses_the_look_ahead_is_asked_only_once(server):
    Queue(server, "in", {"x-queue-type": "quorum", "x-single-active-consumer": True}).send(notes(0, 3))
    with reading(RabbitSpout("in", url=server.url, of=Note, prefetch=2)) as queue:
        queue.take(2)
        with pytest.raises(ConnectionError, match=r"basic\.get"):
            queue.reader.look_ahead(10)
        queue.reader.look_ahead(10)


def test_a_message_above_the_default_limit_of_the_client(server, monkeypatch):
    monkeypatch.setattr(pika.connection.Parameters, "DEFAULT_MAX_INBOUND_MESSAGE_BODY_SIZE", 10, raising=False)
    Queue(server, "in").send(notes(0, 2))
    with reading(RabbitSpout("in", url=server.url, of=Note)) as queue:
        assert queue.take(2) == notes(0, 2)


def test_a_sink_says_why_it_waits_for_a_broker_with_an_alarm(server):
    Queue(server, "out")
    sink = prepared(RabbitSink("out", url=server.url))
    said = sink.context.outages
    sink.write(tuples("id text", notes(0, 1)), Batch("w-1"))
    assert not any(said)
    sink.sender.rabbit.is_blocked = True  # a real alarm needs rabbitmqctl, which takes seconds
    sink.write(tuples("id text", notes(1, 2)), Batch("w-2"))
    assert ("short of memory" in next(filter(None, said)), said[-1]) == (True, None)
    sink.cleanup()


def test_a_stream_is_reported_because_it_does_not_redeliver(server):
    queue = Queue(server, "log", {"x-queue-type": "stream"})
    with reading(RabbitSpout("log", url=server.url, of=Note)) as stream:
        until(lambda: queue.send(notes(0, 1)) or stream.read())
    assert "log seems to be a stream" in str(stream.errors[0])


def test_a_deleted_queue_is_an_outage(server):
    Queue(server, "in")
    with reading(RabbitSpout("in", url=server.url, of=Note)) as queue:
        Queue(server, "in")
        with pytest.raises(ConnectionError, match="in was deleted"):
            queue.take(1)


def test_a_full_queue_gets_the_rest_later(server):
    queue = Queue(server, "out", {"x-max-length": 3, "x-overflow": "reject-publish"})
    sink, tups = prepared(RabbitSink("out", url=server.url)), tuples("id text", notes(0, 5))
    with pytest.raises(ConnectionError, match="queue is full"):
        sink.write(tups, Batch("w-1"))
    queue.rows()
    sink.write(tups, Batch("w-1"))
    sink.cleanup()
    assert queue.rows() == notes(0, 5)


def test_a_row_that_an_empty_queue_rejects_is_refused(server):
    queue = Queue(server, "out", {"x-max-length-bytes": 500, "x-overflow": "reject-publish"})
    sink, tups = prepared(RabbitSink("out", url=server.url)), tuples("id text", [(0, "x" * 2000)])
    for _ in range(3):
        with pytest.raises(ConnectionError, match="queue is full"):
            sink.write([*tups, *tuples("id text", notes(1, 2))], Batch("w-1"))
        queue.rows()
    with pytest.raises(FailTuple) as refusal:
        sink.write(tups, Batch("w-1"))
    sink.cleanup()
    assert (list(refusal.value.reasons), refusal.value.rest_is_written) == (tups, True)


def test_a_full_queue_gives_the_others_of_its_exchange_one_repeat_for_each_try(server):
    full, other = Queue(server, "full", {"x-max-length": 3, "x-overflow": "reject-publish"}), Queue(server, "other")
    with channel_of(server) as channel:
        for queue in full, other:
            channel.queue_bind(queue.name, "amq.fanout")
    sink, tups = prepared(RabbitSink(exchange="amq.fanout", url=server.url)), tuples("id text", notes(0, 20))
    for _ in range(4):
        with pytest.raises(ConnectionError, match="queue is full"):
            sink.write(tups, Batch("w-1"))
    assert len(other.rows()) == 20 + 3


def test_heartbeats_keep_an_idle_sink_and_end_its_wait_for_a_broker_that_has_vanished(server):
    Queue(server, "out")
    sink = prepared(RabbitSink("out", url=f"{server.url}/?heartbeat=1"))
    sink.write(tuples("id text", notes(0, 1)), Batch("w-1"))
    rabbit = sink.sender.rabbit
    sent = rabbit.connection.frames_sent
    until(lambda: rabbit.connection.frames_sent > sent)
    rabbit.is_blocked = True
    server.process.send_signal(signal.SIGSTOP)
    try:
        os.waitpid(server.process.pid, os.WUNTRACED)  # until all its threads have stopped, it can still confirm
        with pytest.raises(ConnectionError):
            sink.write(tuples("id text", notes(1, 2)), Batch("w-2"))
    finally:
        server.process.send_signal(signal.SIGCONT)
        sink.cleanup()


def test_headers_that_the_client_cannot_decode_block_nothing_and_lose_nothing(server, monkeypatch):
    queue, nested = Queue(server, "in"), b"V"
    for _ in range(40):
        nested = b"A" + struct.pack(">I", len(nested)) + nested
    milliseconds = b"T" + struct.pack(">Q", 1772618400000)
    with channel_of(server) as channel, monkeypatch.context() as patch:
        channel.confirm_delivery()
        for number, value in enumerate([nested, milliseconds]):  # as other clients can write them
            patch.setattr(pika.data, "encode_table", lambda pieces, _, value=value: _table(pieces, b"\x01x" + value))
            channel.basic_publish("", "in", f'{{"id": {number}, "text": "a"}}', pika.BasicProperties(headers={"x": 1}))
            patch.undo()
    queue.send([(2, "a")])
    with reading(RabbitSpout("in", url=server.url, of=Note)) as plain:
        assert plain.take(3) == [(0, "a"), (1, "a"), (2, "a")]
    with reading(RabbitSpout("in", url=server.url, of=Note, metadata=["headers"])) as detailed:
        bad, *rest = detailed.take(3)
    assert ("metadata cannot be read" in str(bad), rest) == (True, [(1, "a", {"x": 1772618400000}), (2, "a", {})])


def _table(pieces, content):
    pieces.append(struct.pack(">I", len(content)) + content)
    return len(pieces[-1])


def test_messages_that_no_queue_takes(server):
    queue = Queue(server, "to.a")
    with writing(RabbitSink("to.{text}", url=server.url)) as write:
        assert write("id text", [(1, "a"), (2, "b")]) == {2: "no queue is bound to its routing key 'to.b'"}
    assert queue.rows() == [(1, "a")]
    for how, why in [({"queue": "typo"}, "no queue receives"), ({"exchange": "typo"}, "no exchange 'typo'")]:
        with writing(RabbitSink(url=server.url, **how)) as write, pytest.raises(ConnectionError, match=why):
            write("id text", notes(0, 2))


def test_mistakes(server):
    check_failing(
        (RabbitSpout("in", url=f"amqp://127.0.0.1:{free_port()}", of=Note), "Connection refused"),
        (RabbitSpout("in", url=server.url.replace("ret", ""), of=Note), "Login was refused"),
        (RabbitSpout("in", url=server.tls_url, of=Note), "certificate verify failed"),
        (RabbitSpout("in", url=server.tls_url.replace("amqps", "amqp"), of=Note), "whether it uses TLS"),
        (RabbitSpout("in", url=server.url + "/typo", of=Note), "vhost typo not found"),
        (RabbitSpout("typo", url=server.url, of=Note), "no queue 'typo'"),
    )


def test_in_sql(server):
    Queue(server, "a").send(notes(0, 3))
    out, rest = Queue(server, "b"), f"(id INT, text TEXT) WITH (connector = 'rabbitmq', url = '{server.url}')"
    script = f"CREATE TABLE a {rest}; CREATE TABLE b {rest}; INSERT INTO b FROM a WHERE id > 0"
    check_query(script, lambda: out.rows() == notes(1, 3))


def test_login_contract(server):
    def set_password(password):
        calls = (
            'catch {0}:add_user(<<"app">>, <<"x">>, <<"test">>), {0}:change_password(<<"app">>, <<"{1}">>, <<"test">>),'
            '{0}:set_permissions(<<"app">>, <<"/">>, <<".*">>, <<".*">>, <<".*">>, <<"test">>).'
        ).format("rabbit_auth_backend_internal", password)
        argv = [program("rabbitmqctl", "rabbitmq-server"), "eval", calls]
        subprocess.run(argv, env=server.environment, check=True, capture_output=True)

    incoming, outgoing = Queue(server, "login-in"), Queue(server, "login-out")
    with Relay(server.port) as relay:
        check_login(
            Login(lambda password: f"amqp://app:{password}@127.0.0.1:{relay.port}", set_password, relay.cut),
            SpoutProbe(RabbitSpout("login-in", secret=SECRET, of=Note), incoming.send, exactly_once=False),
            SinkProbe(RabbitSink("login-out", secret=SECRET), outgoing.rows, exactly_once=False),
        )


def test_failover_contract(server):
    Queue(server, "moving")
    with Relay(server.port) as relay:
        url = f"{relay.reroute(server.url)}/%2F?heartbeat=2"
        spout = RabbitSpout("moving", url=url, of=Note)
        check_failover(relay, RoundTripProbe(RabbitSink("moving", url=url), spout, exactly_once=False))


@pytest.mark.parametrize("has_state", [True, False])
def test_items_survive_a_kill(server, shared_cluster, tmp_path, has_state):
    spout = RabbitSpout(Queue(server, "items").name, url=server.url, of=Note, format=EVENTS)
    with channel_of(server) as channel:
        check_items(shared_cluster, tmp_path, spout, lambda body: channel.basic_publish("", "items", body), has_state)
