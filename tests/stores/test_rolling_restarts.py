"""Each node of a cluster is stopped cleanly and started again, while rows keep flowing."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pika
import pymongo
import pytest
from confluent_kafka import KafkaException, admin
from servers.daemon import LOGIN

from kit.failover import RoundTripProbe, without_loss
from kit.notes import Note
from kit.relay import Relay
from kit.store_clusters import kafka_cluster, mongo_cluster, nats_cluster, rabbit_cluster, retry, stop_cleanly
from rainband.connectors.addresses import Address, Server
from rainband.connectors.nats.connection import NATS, NatsConnection
from rainband.sinks import KafkaSink, MongoSink, NatsSink, RabbitSink
from rainband.sources import KafkaSpout, MongoChanges, NatsSpout, RabbitSpout


@pytest.fixture(autouse=True)
def time_for_elections(monkeypatch):
    monkeypatch.setattr("kit.connectors.WAIT_S", 180)


def check_rolling_restart(nodes, probe, await_node, stop=stop_cleanly, stays_healthy=False):
    """Rows must also pass while a node is down. With `stays_healthy`, `health` must never fail."""
    failures = set()
    with without_loss(probe) as job, ThreadPoolExecutor(1) as operator:

        def look_at_health():
            findings = job.running.statistics().health.findings
            failures.update([finding.text for finding in findings if finding.verdict.value == "failing"])

        def under_load(action, *arguments):
            outcome = operator.submit(action, *arguments)
            while not outcome.done():
                job.send_more()
                look_at_health()
                time.sleep(0.5)
            outcome.result()
            job.send_more()
            job.wait_until(lambda: look_at_health() or not job.missing())

        for node in nodes:
            under_load(stop, node)
            under_load(node.start)
            under_load(await_node, node)
        assert not (stays_healthy and failures), f"{failures}\n{job.errors()}"


def hosts_of(nodes):
    return ",".join([f"127.0.0.1:{node.port}" for node in nodes])


def test_kafka(tmp_path):
    with kafka_cluster(tmp_path) as brokers:
        servers = hosts_of(brokers)
        client = admin.AdminClient({"bootstrap.servers": servers, "log_level": 0})
        retry(lambda: len(client.list_topics(timeout=5).brokers) == 3, KafkaException)
        client.create_topics([admin.NewTopic("notes", 3, 3)])["notes"].result()

        def is_in_sync():
            time.sleep(0.5)
            topics = client.list_topics(timeout=5).topics.values()
            return {len(partition.isrs) for topic in topics for partition in topic.partitions.values()} == {3}

        retry(is_in_sync, KafkaException)
        spout = KafkaSpout("notes", servers=servers, of=Note, group="shop")
        probe = RoundTripProbe(KafkaSink("notes", servers=servers, key=["id"]), spout)
        check_rolling_restart(brokers, probe, lambda _: retry(is_in_sync, KafkaException), stays_healthy=True)


def test_nats():
    with nats_cluster() as nodes:
        url = f"nats://{LOGIN}@{hosts_of(nodes)}"

        def request(operation, body=None):
            with closing(NatsConnection(Server(Address("test", NATS, url, ""), url), "")) as nats:
                return nats.request(operation, body)

        def is_in_sync():
            replicas = request("STREAM.INFO.notes")["cluster"].get("replicas", ())
            return [replica["current"] for replica in replicas] == [True, True]

        retry(lambda: request("STREAM.CREATE.notes", {"name": "notes", "num_replicas": 3}), ConnectionError)
        probe = RoundTripProbe(NatsSink("notes", url=url), NatsSpout("notes", url=url, of=Note))
        check_rolling_restart(nodes, probe, lambda _: retry(is_in_sync, ConnectionError))


@pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")
def test_rabbitmq():
    with rabbit_cluster() as nodes, Relay(nodes[0].port) as balancer:

        def declare(node, passive=True):
            with pika.BlockingConnection(pika.URLParameters(node.url)) as connection:
                connection.channel().queue_declare("notes", passive, durable=True, arguments={"x-queue-type": "quorum"})

        def stop(node):
            balancer.target_port = nodes[(nodes.index(node) + 1) % 3].port
            stop_cleanly(node)

        declare(nodes[0], passive=False)
        url = balancer.reroute(nodes[0].url)
        probe = RoundTripProbe(RabbitSink("notes", url=url), RabbitSpout("notes", url=url, of=Note), exactly_once=False)
        check_rolling_restart(nodes, probe, declare, stop)


def test_mongodb():
    with mongo_cluster() as nodes:
        url = f"mongodb://{hosts_of(nodes)}/shop?replicaSet=trial"
        with pymongo.MongoClient(url) as client:
            client.shop.create_collection("notes")
        probe = RoundTripProbe(MongoSink("notes", url=url), MongoChanges("notes", url=url, of=Note))
        check_rolling_restart(nodes, probe, lambda node: retry(node.is_ready, pymongo.errors.PyMongoError))
