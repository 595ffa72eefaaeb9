"""The sources of sources.zip. For each, it has a savepoint after the numbers of FIRST, and the pickled spout.

Each function below makes what its source reads, with FIRST in it, in the current directory or on a new server. It
yields the spout, a function that adds numbers, and the secret `server`.
"""

import gzip
import json
import os
import pickle
import shutil
import socket
import struct
import subprocess
import tempfile
import time
from contextlib import chdir, closing, contextmanager
from pathlib import Path
from urllib.parse import unquote, urlsplit
from urllib.request import ProxyHandler, build_opener

import sqlalchemy
from servers import free_port
from servers.brokers import Mosquitto, RabbitMq, Redis
from servers.kafka import KafkaBroker
from servers.mariadb import MariaDb
from servers.postgres import LogicalPostgres

import rainband as rb
from rainband import sources

FIRST, SECOND = range(5), range(5, 10)
HOW = {"secret": "server", "outputs": ["n"]}


class Keep(rb.StatefulBolt):
    numbers = rb.ListState()

    def execute(self, tup):
        self.numbers.append(int(tup["n"]))


def keeping(spout):
    builder = rb.TopologyBuilder("sample", config={"topology.checkpoint.interval.secs": 0.2})
    builder.set_spout("rows", spout)
    builder.set_bolt("keep", Keep()).global_grouping("rows")
    return builder.create_topology()


def kept(running):
    return list(running.state("keep").get("numbers", []))


def messages(numbers):
    return [json.dumps({"n": n}) for n in numbers]


def append(path, lines, opener=open):
    with opener(path, "at") as file:
        file.writelines(f"{line}\n" for line in lines)


@contextmanager
def serving(kind):
    with closing(kind()) as server:
        server.start()
        yield server


@contextmanager
def followed_file():
    if not os.path.exists("rows.jsonl"):
        append("rows.jsonl", messages(FIRST))
    yield sources.FileSpout("rows.jsonl", follow=True), lambda numbers: append("rows.jsonl", messages(numbers)), ""


@contextmanager
def folder_of_files():
    import pyarrow.parquet

    def write_parquet(numbers):
        pyarrow.parquet.write_table(pyarrow.table({"n": list(numbers)}), f"folder/{numbers[0]}.parquet")

    def send(numbers):
        append("folder/rows.csv", numbers[:2])
        write_parquet(numbers[2:])

    if not os.path.exists("folder"):
        os.mkdir("folder")
        append("folder/rows.csv", ["n", *FIRST[:2]])
        append("folder/rows.jsonl.gz", messages(FIRST[2:4]), gzip.open)
        write_parquet(FIRST[4:])
    yield sources.FileSpout("folder", outputs=["n"]), send, ""


def listed():
    return Path("items").read_text().split()


@contextmanager
def iterable():
    if not os.path.exists("items"):
        append("items", FIRST)
    yield sources.IterableSpout(listed, outputs=["n"], repeatable=True), lambda numbers: append("items", numbers), ""


@contextmanager
def table(url, time_type="TIMESTAMP"):
    """Yields a function that runs a statement, and one that adds numbers."""
    engine = sqlalchemy.create_engine(url, isolation_level="AUTOCOMMIT")
    with engine.connect() as connection:
        run = connection.exec_driver_sql

        def send(numbers):
            run("INSERT INTO numbers VALUES " + ", ".join(f"({n}, '2024-03-01 10:00:0{n // 2}')" for n in numbers))

        run(f"CREATE TABLE numbers (n INTEGER PRIMARY KEY, changed {time_type})")
        send(FIRST)
        yield run, send
    engine.dispose()


def growing():
    return sources.SqlSpout("SELECT * FROM numbers", growing="changed", poll_s=0.1, **HOW)


@contextmanager
def sqlite_once():
    with tempfile.TemporaryDirectory() as folder, table(url := f"sqlite:///{folder}/numbers.db") as (_, send):
        yield sources.SqlSpout("SELECT * FROM numbers ORDER BY n", **HOW), send, url


@contextmanager
def sqlite_growing():
    with tempfile.TemporaryDirectory() as folder, table(url := f"sqlite:///{folder}/numbers.db") as (_, send):
        yield growing(), send, url


@contextmanager
def postgres_growing():
    with serving(LogicalPostgres) as server, table(server.url, "TIMESTAMPTZ") as (_, send):
        yield growing(), send, server.url


@contextmanager
def mariadb_growing():
    with serving(MariaDb) as server, table(server.url, "DATETIME") as (_, send):
        yield growing(), send, server.url


class SampledPostgres(LogicalPostgres):
    """A position names its server by the system identifier, so each new server gets that of the samples."""

    def __init__(self):
        super().__init__()
        with Path(self.directory, "data", "global", "pg_control").open("r+b") as control:
            control.write(struct.pack("=Q", 7723642101170904969))
        reset = [self.programs / "pg_resetwal", "--force", f"{self.directory}/data"]  # it mends the checksum
        subprocess.run(reset, user=self.user, check=True, capture_output=True, cwd="/")


@contextmanager
def postgres_changes():
    """The first table of a new server always has the same oid. The stored position lies between the two jumps."""

    def jump_to(place):
        while run(f"SELECT pg_current_wal_lsn() < '{place}'").scalar():
            run("SELECT pg_logical_emit_message(true, 'jump', ''), pg_switch_wal()")

    def send_later(numbers):
        jump_to("0/6000000")
        send(numbers)

    with serving(SampledPostgres) as server, table(server.url) as (run, send):
        run("CREATE PUBLICATION sample FOR TABLE numbers")
        run("SELECT pg_create_logical_replication_slot('sample', 'pgoutput')")
        jump_to("0/4000000")
        yield sources.PostgresChanges("numbers", slot="sample", **HOW), send_later, server.url


@contextmanager
def kafka():
    """A position has the id of its topic, so the sample keeps the broker's log."""
    from confluent_kafka import Producer

    def send(numbers):
        producer = Producer({"bootstrap.servers": broker.servers, "log_level": 0, "enable.idempotence": True})
        for n, message in zip(numbers, messages(numbers), strict=True):
            producer.produce("numbers", message, partition=n % 2)
        assert producer.flush(120) == 0

    with tempfile.TemporaryDirectory() as folder:
        broker, is_new = KafkaBroker(Path(folder)), not os.path.exists("kafka")
        if not is_new:
            shutil.rmtree(f"{folder}/data")
            shutil.copytree("kafka", f"{folder}/data")
        broker.start()
        try:
            broker.create_topic("numbers", 2)
            if is_new:
                send(FIRST)
            yield sources.KafkaSpout("numbers", servers="broker", **HOW), send, f"bootstrap.servers={broker.servers}"
            if is_new:
                broker.process.terminate()
                broker.process.wait()
                shutil.copytree(f"{folder}/data", "kafka", ignore=shutil.ignore_patterns("*index", ".lock"))
        finally:
            broker.kill()


@contextmanager
def redis():
    from redis import Redis as Client

    def send(numbers):
        for n in numbers:
            client.xadd("numbers", {"n": n}, id=f"{n + 1}-0")

    with serving(Redis) as server, Client.from_url(server.url) as client:
        send(FIRST)
        yield sources.RedisStreamSpout("numbers", **HOW), send, server.url


# Queues forget what was acknowledged, so they get FIRST only when the sample is made.


@contextmanager
def rabbitmq():
    import pika

    def send(numbers):
        for message in messages(numbers):
            channel.basic_publish("", "numbers", message)

    with serving(RabbitMq) as server, pika.BlockingConnection(pika.URLParameters(server.url)) as connection:
        channel = connection.channel()
        channel.queue_declare("numbers", durable=True)
        yield sources.RabbitSpout("numbers", **HOW), send, server.url


@contextmanager
def mqtt():
    from paho.mqtt import client as paho
    from paho.mqtt.publish import multiple

    def send(numbers):
        sent = [("numbers", message, 1, False) for message in messages(numbers)]
        multiple(sent, "127.0.0.1", server.port, auth=login)

    with serving(Mosquitto) as server:
        login = {"username": "rainband", "password": unquote(urlsplit(server.url).password)}
        session = paho.Client(paho.CallbackAPIVersion.VERSION2, "sample", clean_session=False)
        session.username_pw_set(**login)
        session.on_connect = lambda *_: session.subscribe("numbers", qos=1)
        session.on_subscribe = lambda *_: session.disconnect()
        session.connect("127.0.0.1", server.port)
        session.loop_forever()
        yield sources.MqttSpout("numbers", client_id="sample", version="3.1.1", **HOW), send, server.url


@contextmanager
def webhook():
    """Its port is another one each time, so its pickle is of no use."""

    def send(numbers):
        build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}", "\n".join(messages(numbers)).encode()).close()

    port = free_port()
    yield sources.WebhookSpout(port, outputs=["n"]), send, ""


LOCAL = (followed_file, folder_of_files, iterable, sqlite_once, sqlite_growing)
SERVED = (postgres_growing, mariadb_growing, postgres_changes, kafka, redis)
QUEUES = (rabbitmq, mqtt, webhook)


def write_sample(source):
    with source() as (spout, send, secret), rb.LocalCluster(secrets={"server": secret}) as cluster:
        Path(f"{source.__name__}.spout").write_bytes(pickle.dumps(spout))
        running = cluster.submit(keeping(spout))
        time.sleep(5)
        if source in QUEUES:
            send(FIRST)
        running.wait_until(lambda _: sorted(kept(running)) == list(FIRST), 120)
        running.savepoint(f"{source.__name__}.savepoint")


def write_samples(work, target):
    socket.gethostname = lambda: "sample"  # which a position in PostgreSQL's log names
    (folder := work / "sample").mkdir()
    with chdir(folder):
        for source in (*LOCAL, *SERVED, *QUEUES):
            write_sample(source)
        shutil.make_archive(str(target / "sources"), "zip", folder)
