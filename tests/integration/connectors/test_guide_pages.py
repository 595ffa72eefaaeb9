"""The connector pages of the guide work as printed, with real servers. See also tests/stores/test_store_pages.py."""

import json
import os
import re
from contextlib import closing, contextmanager

import pytest
from servers import free_port
from servers.brokers import Mosquitto, Nats, RabbitMq, Redis
from servers.cassandra import Cassandra
from servers.hdfs import MiniHdfs
from servers.minio import Minio
from servers.mongodb import MongoDb
from servers.mysql import BinlogMariaDb
from servers.postgres import LogicalPostgres

from kit.connectors import serving, until
from kit.pages import GUIDE, ROOT, Reader, blocks_of, needs_a_server
from kit.search import InSearch, MockSearch
from kit.server_pages import follow, statement_of, text_of
from rainband import LocalCluster
from rainband.connectors.addresses import Address, Server
from rainband.connectors.nats.connection import NATS, NatsConnection

# In tests/stores, tests/shippers, test_sqs.py and tests/integration/test_models.py.
TESTED_ELSEWHERE = {"activemq", "clickhouse", "logs", "pubsub", "pulsar", "sqs", "conversation"}

running = contextmanager(serving)
long = pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1")


def test_each_page_that_needs_a_server_has_a_test():
    pages = {page.stem for page in GUIDE if needs_a_server(page)} - TESTED_ELSEWHERE
    assert {f"test_{name.replace('-', '_')}" for name in pages} <= globals().keys()


def test_kafka(broker, tmp_path):
    broker.create_topic("orders", 1)
    follow("kafka", tmp_path, "localhost:9092", broker.servers)


def test_decisions(broker, tmp_path):
    for topic in "payments", "features":
        broker.create_topic(f"guide-{topic}", 1)
    address = f"127.0.0.1:{free_port()}"
    text = text_of("../guide/decisions").replace("localhost:9092", broker.servers).replace("127.0.0.1:3774", address)
    text = text.replace("$ rainband up", f"$ rainband up -c topology.drpc.servers={address}")
    Reader(tmp_path).follow(re.sub(r'\("(payments|features)"', r'("guide-\1"', text))


def test_the_example_has_equal_features_training_rows_and_decisions(broker, tmp_path):
    import card_decisions

    for topic in "payments", "features":
        broker.create_topic(f"example-{topic}", 1)
    payments = card_decisions.make_payments(500)
    features, decisions = card_decisions.run_live(broker.servers, "example-", payments, asked=10)
    assert len(features) == 500
    assert features == card_decisions.run_training(tmp_path, payments)
    assert decisions == {number: features[number] for number in range(490, 500)}


def test_the_kafka_job_of_the_readme(broker, tmp_path):
    from confluent_kafka import Consumer, Producer, TopicPartition

    (job,) = [block.text for block in blocks_of((ROOT / "README.md").read_text()) if block.title == "sales.py"]
    for topic in "orders", "sales":
        broker.create_topic(f"readme-{topic}", 1)
    job = job.replace("localhost:9092", broker.servers).replace('Spout("', 'Spout("readme-')
    producer = Producer({"bootstrap.servers": broker.servers})
    for cents, at in (300, 10), (500, 40), (200, 70):
        producer.produce("readme-orders", json.dumps({"item": "tea", "cents": cents, "at": at}))
    assert producer.flush(30) == 0
    reader = Reader(tmp_path)
    (reader.folder / "sales.py").write_text(job.replace('Sink("', 'Sink("readme-'))
    done = reader.run("rainband local sales.py --bounded")
    assert done.returncode == 0, done.stderr

    with closing(Consumer({"bootstrap.servers": broker.servers, "group.id": "readme"})) as consumer:
        consumer.assign([TopicPartition("readme-sales", 0, 0)])
        rows = [json.loads(message.value()) for message in consumer.consume(2, timeout=30)]
    assert [(row["key"], row["start"], row["value"]) for row in rows] == [("tea", 0, 800), ("tea", 60, 200)]


def test_tracing(broker, tmp_path):
    from confluent_kafka import Consumer, Producer, TopicPartition

    trace_id, first_span_id = "ab" * 16, "cd" * 8
    for topic in "traced-orders", "traced-invoices":
        broker.create_topic(topic, 1)
    producer = Producer({"bootstrap.servers": broker.servers})
    for headers in {"traceparent": f"00-{trace_id}-{first_span_id}-01", "other": b"\xff", "empty": None}, None:
        producer.produce("traced-orders", '{"cents": 100}', headers=headers)
    assert producer.flush(30) == 0
    example = ROOT / "examples" / "traced_invoices.py"
    done = Reader(tmp_path).run(f"rainband local {example} --bounded -- {broker.servers} traced-orders traced-invoices")
    assert done.returncode == 0, done.stderr

    spans = map(json.loads, re.findall(r"^\{$.*?^\}$", done.stdout, re.MULTILINE | re.DOTALL))
    by_name = {span["name"]: span for span in spans if span["context"]["trace_id"] == f"0x{trace_id}"}
    assert by_name["add_tax"]["parent_id"] == f"0x{first_span_id}"
    assert by_name["add_total"]["parent_id"] == by_name["add_tax"]["context"]["span_id"]
    with closing(Consumer({"bootstrap.servers": broker.servers, "group.id": "tracing"})) as consumer:
        consumer.assign([TopicPartition("traced-invoices", 0, 0)])
        continued, new = sorted(consumer.consume(2, timeout=30), key=lambda message: -len(message.headers()))
    assert json.loads(continued.value()) == {"cents": 100, "tax": 20, "total": 120}
    last_span_id = by_name["add_total"]["context"]["span_id"].removeprefix("0x")
    traceparent = f"00-{trace_id}-{last_span_id}-01".encode()
    assert dict(continued.headers()) == {"traceparent": traceparent, "other": b"\xff", "empty": None}
    assert trace_id.encode() not in dict(new.headers())["traceparent"]


def test_backfill(broker, tmp_path):
    for topic in "sales", "prices":
        broker.create_topic(topic, 1, {"retention.ms": "-1"})
    follow("../recipes/backfill", tmp_path, "localhost:9092", broker.servers)


def test_postgres_changes(tmp_path):
    with running(LogicalPostgres) as server:
        follow("postgres-changes", tmp_path, "postgresql://localhost/shop", server.url)


def test_mysql_changes():
    """The page only shows how to submit its program, so this runs it."""
    with running(BinlogMariaDb) as database, running(MockSearch) as search, LocalCluster() as cluster:
        database.run("CREATE TABLE products (id INT PRIMARY KEY) SELECT 1 AS id, 'tea' AS name")
        program = statement_of("mysql-changes", "python").replace("http://localhost:9200", search.url)
        exec(program.replace("mysql://reader@localhost/shop", database.url), names := {})
        job = cluster.submit(names["topology"])
        index = InSearch(search)
        index.index = "products"
        until(lambda: index.documents() == {"1": {"id": 1, "name": "tea"}}, job.errors)
        database.run("TRUNCATE products", "INSERT INTO products VALUES (2, 'jam')")
        until(lambda: index.documents() == {"2": {"id": 2, "name": "jam"}}, job.errors)


def test_redis(tmp_path):
    with running(Redis) as server:
        follow("redis", tmp_path, "redis://localhost", server.url)


def test_mqtt(tmp_path):
    with running(Mosquitto) as server:
        follow("mqtt", tmp_path, "mqtt://localhost", server.url)


def test_nats(tmp_path):
    with running(Nats) as server:
        with closing(NatsConnection(Server(Address("test", NATS, server.url, ""), server.url), "")) as nats:
            nats.request("STREAM.CREATE.ORDERS", {"name": "ORDERS", "subjects": ["orders.>"]})
        follow("nats", tmp_path, "nats://localhost:4222", server.url)


def test_search(tmp_path):
    with running(MockSearch) as server:
        follow("search", tmp_path, "http://localhost:9200", server.url)


def test_mongodb(tmp_path):
    with running(MongoDb) as server:
        follow("mongodb", tmp_path, "mongodb://localhost", server.url)


@long
@pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")
def test_rabbitmq(tmp_path):
    pika = pytest.importorskip("pika")
    with running(RabbitMq) as server:
        with closing(pika.BlockingConnection(pika.URLParameters(server.url))) as connection:
            connection.channel().queue_declare("orders", durable=True)
        follow("rabbitmq", tmp_path, "amqp://localhost", server.url)


@long
def test_cassandra(tmp_path):
    pytest.importorskip("cassandra")
    with running(Cassandra) as server:
        server.session.execute(statement_of("cassandra", "cql"))
        follow("cassandra", tmp_path, "cassandra://localhost/shop", server.url)


def test_buckets(tmp_path):
    with running(Minio) as server:
        follow("buckets", tmp_path, "s3://lake", server.url, server.client_environment())
        assert list(server.directory.glob("data/*/trips/*.json*"))


@long
def test_hdfs(tmp_path):
    with running(MiniHdfs) as server:
        follow("hdfs", tmp_path, "webhdfs://rainband@namenode:9870", server.url)


@long
def test_kinesis(tmp_path):
    pytest.importorskip("moto")
    from kit.kinesis import KEYS, serving_kinesis

    with serving_kinesis() as kinesis:
        kinesis.create(name="orders")
        # With keys in the environment, boto3 does not ask the host's metadata service for any.
        login = {name.upper(): value for name, value in KEYS.items()} | {"AWS_EC2_METADATA_DISABLED": "true"}
        region = 'region="eu-west-1"'
        follow("kinesis", tmp_path, region, f'{region}, endpoint="{kinesis.endpoint}"', login)
