"""Jobs keep running, with exact results, while passwords, certificates, schemas and limits change around them."""

import json
import shutil
from contextlib import closing
from pathlib import Path
from tempfile import mkdtemp

import psycopg
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition, admin
from servers import free_port
from servers.daemon import certificate
from servers.kafka import KafkaBroker
from servers.postgres import LogicalPostgres

from kit.connectors import QUICK, serving, until
from kit.logins import SECRET, Login, SecretFolder, SinkProbe, SpoutProbe, check_login
from kit.needs import started
from kit.notes import Note
from kit.registry import Registry
from kit.relay import Relay
from rainband import LocalCluster, TopologyBuilder
from rainband.connectors.freshness import Freshness
from rainband.formats import Avro
from rainband.sinks import KafkaSink, SqlSink
from rainband.sources import KafkaSpout, PostgresChanges
from rainband.sql import Query

LISTENER = """
listeners=SECURE://127.0.0.1:{secure},{listeners}
advertised.listeners=SECURE://127.0.0.1:{relay},PLAINTEXT://{servers}
listener.security.protocol.map=SECURE:SASL_SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
listener.name.secure.sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.secure.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.secure.ssl.keystore.type=PEM
listener.name.secure.ssl.keystore.location={keystore}
"""
QUICK_TIMEOUTS = {"transaction.timeout.ms": 10_000}


class SecureKafka:
    """A broker that the user `app` reaches at `servers`, with TLS and a password. Tests use its plain listener."""

    def __init__(self, directory):
        self.directory = directory
        self.broker = broker = KafkaBroker(directory)
        secure_port = free_port()
        self.relay = Relay(secure_port)
        self.servers = f"127.0.0.1:{self.relay.port}"
        self.ca = directory / "ca.pem"
        text = broker.settings.read_text()
        listeners = text.partition("\nlisteners=")[2].partition("\n")[0]
        ports = {"secure": secure_port, "relay": self.relay.port, "servers": broker.servers}
        broker.settings.write_text(text + LISTENER.format(listeners=listeners, keystore=self.new_keystore(), **ports))
        self.plain = {"bootstrap.servers": broker.servers, "log_level": 0}
        self.admin = admin.AdminClient(self.plain)
        self.settings = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "app"}
        self.settings["ssl.ca.location"] = str(self.ca)

    def new_keystore(self):
        """Also makes its certificate the only one that new clients trust."""
        cert, key = map(Path, certificate(mkdtemp(dir=self.directory)))
        keystore = cert.with_name("keystore.pem")
        keystore.write_text(key.read_text() + cert.read_text())
        shutil.copy(cert, self.ca)
        return keystore

    def set_password(self, password):
        scram = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_256, 4096)
        change = admin.UserScramCredentialUpsertion("app", scram, password.encode())
        self.admin.alter_user_scram_credentials([change])["app"].result()
        self.wait_for_login(password)

    def replace_certificate(self, password):
        self.configure("broker", "1", "listener.name.secure.ssl.keystore.location", self.new_keystore())
        self.wait_for_login(password)

    def wait_for_login(self, password):
        """The broker applies a change a moment after its controller has confirmed it."""
        secure = {"bootstrap.servers": self.servers, "sasl.password": password, "reconnect.backoff.max.ms": 100}
        admin.AdminClient(self.plain | self.settings | secure).list_topics(timeout=60)

    def configure(self, kind, name, setting, value):
        entry = admin.ConfigEntry(setting, str(value), incremental_operation=admin.AlterConfigOpType.SET)
        resource = admin.ConfigResource(kind, name, incremental_configs=[entry])
        self.admin.incremental_alter_configs([resource])[resource].result()

    def send(self, topic, rows):
        producer = Producer(self.plain)
        for number, text in rows:
            producer.produce(topic, json.dumps({"id": number, "text": text}))
        assert producer.flush(30) == 0

    def follow(self, topic, consumers):
        """Returns a function that gives the topic's committed rows so far."""
        consumer = Consumer(self.plain | {"group.id": "test", "enable.auto.commit": False})
        consumer.assign([TopicPartition(topic, 0, 0)])
        consumers.append(consumer)
        rows = []

        def arrived():
            rows.extend(tuple(json.loads(message.value()).values()) for message in consumer.consume(1000, 0))
            return rows

        return arrived


@pytest.fixture(scope="module")
def kafka(tmp_path_factory):
    server = started(lambda: SecureKafka(tmp_path_factory.mktemp("kafka")))
    with server.relay:
        server.broker.start()
        try:
            yield server
        finally:
            server.broker.kill()


@pytest.fixture(scope="module")
def database():
    yield from serving(LogicalPostgres)


def execute(database, statement, *values):
    with psycopg.connect(database.url, autocommit=True) as connection:
        cursor = connection.execute(statement, values or None)
        return cursor.fetchall() if cursor.description else None


def test_kafka_login_contract(kafka):
    for topic in "in", "out":
        kafka.broker.create_topic(topic, 1)
    where = {"servers": kafka.servers, "secret": SECRET}
    consumers = []
    arrived = kafka.follow("out", consumers)
    with closing(consumers[0]):
        check_login(
            Login(lambda password: f"sasl.password={password}", kafka.set_password, kafka.relay.cut),
            SpoutProbe(
                KafkaSpout("in", of=Note, settings=kafka.settings, **where), lambda rows: kafka.send("in", rows)
            ),
            SinkProbe(KafkaSink("out", settings=kafka.settings | QUICK_TIMEOUTS, **where), arrived),
        )


@pytest.mark.parametrize("password", ["in quotes", '"in quotes"'])
def test_a_kafka_password_is_read_without_its_outer_quotes(kafka, password):
    names = [f"{name}-{len(password)}" for name in ("from", "to")]
    for topic in names:
        kafka.broker.create_topic(topic, 1)
    kafka.set_password(password)
    kafka.send(names[0], [(1, "a")])
    options = {"servers": kafka.servers, "secret": "kafka", "settings": kafka.settings}
    builder = TopologyBuilder("quoted")
    builder.set_spout("from", KafkaSpout(names[0], of=Note, **options))
    builder.set_bolt("to", KafkaSink(names[1], **options)).shuffle_grouping("from")
    consumers = []
    arrived = kafka.follow(names[1], consumers)
    secrets = {"kafka": f"#sasl.password=old\nsasl.password='{password}'"}
    with closing(consumers[0]), LocalCluster(secrets=secrets) as cluster:
        cluster.submit(builder.create_topology())
        until(lambda: arrived() == [(1, "a")])


def register(registry, *states):
    state = {"type": "enum", "name": "State", "symbols": states}
    fields = [{"name": "id", "type": "int"}, {"name": "state", "type": state}, {"name": "text", "type": "string"}]
    schema = {"type": "record", "name": "Order", "fields": fields}
    registry.answer("/subjects/orders-value/versions", {"schema": json.dumps(schema)})


def wait_until_caches_are_stale():
    freshness = Freshness()
    until(lambda: freshness.is_stale)


def test_one_job_goes_through_all_changes_without_a_restart(kafka, database, tmp_path):
    """A table's changes go to Kafka as Avro, and from there into a table without a key, which would show repeats."""
    kafka.broker.create_topic("orders", 1)
    execute(database, "CREATE ROLE app LOGIN SUPERUSER")
    execute(database, "CREATE TABLE orders (id serial PRIMARY KEY, state text, text text)")
    execute(database, "CREATE TABLE copied (id int, state text, text text)")
    secrets = SecretFolder(tmp_path)

    def set_passwords(password):
        execute(database, f"ALTER ROLE app PASSWORD '{password}'")
        kafka.set_password(password)
        secrets.store("shop", f"postgresql://app:{password}@127.0.0.1:{database.port}/postgres")
        secrets.store("kafka", f"sasl.password={password}")

    def insert(count=50, state="NEW", size=10):
        execute(database, "INSERT INTO orders (state, text) SELECT %s, repeat('x', %s) FROM generate_series(1, %s)",
                state, size, count)  # fmt: skip

    def check_copy():
        rows = "SELECT id, state, length(text) FROM {} ORDER BY id".format
        wanted = execute(database, rows("orders"))
        until(lambda: execute(database, rows("copied")) == wanted, lambda: (running.errors(), running.dead_letters()))

    def replay_when_rejected(change):
        until(lambda: running.dead_letters().letters, running.errors)
        change()
        wait_until_caches_are_stale()
        running.replay_dead_letters()
        check_copy()
        until(lambda: not running.dead_letters().letters)

    set_passwords("one")
    with Registry() as registry, LocalCluster(processes=True, supervisors=1, slots=1, secrets=tmp_path) as cluster:
        register(registry, "NEW")
        fields = ["id", "state", "text"]
        topic = {"servers": kafka.servers, "secret": "kafka", "format": Avro(registry=registry.url)}
        builder = TopologyBuilder("shop", config=QUICK)
        builder.set_spout("changes", PostgresChanges("orders", secret="shop", outputs=fields))
        publish = KafkaSink("orders", omit=["op"], settings=kafka.settings | QUICK_TIMEOUTS, **topic)
        builder.set_bolt("publish", publish).global_grouping("changes")
        builder.set_spout("messages", KafkaSpout("orders", outputs=fields, settings=kafka.settings, **topic))
        builder.set_bolt("copy", SqlSink("copied", secret="shop")).global_grouping("messages")
        running = cluster.submit(builder.create_topology())
        insert()
        check_copy()
        (worker,) = running.statistics().workers

        insert()
        database.kill()
        database.start()
        insert()
        check_copy()

        set_passwords("two")
        insert()
        execute(database, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")
        kafka.relay.cut()
        insert()
        check_copy()

        kafka.replace_certificate("two")
        kafka.relay.cut()
        insert()
        check_copy()

        insert(1, state="REFUNDED")
        replay_when_rejected(lambda: register(registry, "NEW", "REFUNDED"))

        insert(1, size=3_000_000)
        replay_when_rejected(lambda: kafka.configure("topic", "orders", "max.message.bytes", 10_000_000))

        now = running.statistics()
        assert (now.restarts, [each.pid for each in now.workers]) == (0, [worker.pid])
        running.kill(wait_s=0, drop_state=True)


def python_mirror(database, table, key, column, **options):
    builder = TopologyBuilder(table, config=QUICK)
    builder.set_spout("users", PostgresChanges(table, url=database.url, outputs=[key, column]))
    sink = SqlSink(f"{table}_mirror", url=database.url, key=[key], delete_if={"op": "delete"}, **options)
    builder.set_bolt("mirror", sink).global_grouping("users")
    return builder.create_topology()


def sql_mirror(database, table, key, column):
    """Its column is always called `name`, and is read from `column`."""
    source_columns = "" if column == "name" else f", source_columns = {{'name': '{column}'}}"
    script = f"""
        CREATE TABLE users ({key} INT PRIMARY KEY, name TEXT)
        WITH (connector = 'postgres-changes', url = '{database.url}', table = '{table}'{source_columns});
        CREATE TABLE mirror ({key} INT PRIMARY KEY, name TEXT)
        WITH (connector = 'sql', url = '{database.url}', table = '{table}_mirror', owns_table = true);
        INSERT INTO mirror SELECT * FROM users
    """
    return Query(script).topology(table)


def create_users(database, table):
    execute(database, f"CREATE TABLE {table} (id int PRIMARY KEY, name text); INSERT INTO {table} VALUES (0, 'a')")
    execute(database, f"CREATE TABLE {table}_mirror (id int PRIMARY KEY, name text)")


def add_users(database, table, first, last):
    execute(database, f"INSERT INTO {table} SELECT n, 'b' FROM generate_series({first}, {last}) n")


def mirrored(database, table):
    return execute(database, f"SELECT * FROM {table}_mirror ORDER BY 1")


def rename(database, table, old, new):
    execute(database, f"ALTER TABLE {table} RENAME {old} TO {new}")


@pytest.mark.parametrize("make", [python_mirror, sql_mirror])
def test_a_renamed_column_is_an_outage_and_a_deploy_loses_nothing(database, make):
    table = make.__name__
    create_users(database, table)
    with LocalCluster() as cluster:
        running = cluster.submit(make(database, table, "id", "name"))
        until(lambda: mirrored(database, table), running.errors)
        running.deactivate()  # so that one read gets changes from before and after the rename
        add_users(database, table, 1, 20)
        rename(database, table, "name", "full_name")
        execute(database, f"DELETE FROM {table} WHERE id = 0")
        add_users(database, table, 21, 300)
        running.activate()
        until(lambda: "has no column 'name'" in str(running.statistics().health), running.errors)
        until(lambda: len(mirrored(database, table)) == 21, running.errors)
        assert running.statistics().dead_letters == 0
        if make is python_mirror:
            rename(database, f"{table}_mirror", "name", "full_name")
        running = cluster.submit(make(database, table, "id", "full_name"), replace=True)
        wanted = execute(database, f"SELECT * FROM {table} ORDER BY 1")
        until(lambda: mirrored(database, table) == wanted, running.errors)
        assert running.statistics().dead_letters == 0
        if make is python_mirror:
            assert "lack the new field full_name" in str(running.errors())
        running.kill(wait_s=0, drop_state=True)


def test_a_new_snapshot_warns_of_deleted_rows_unless_the_mirror_starts_over(database):
    create_users(database, "again")
    topology = python_mirror(database, "again", "id", "name", owns_table=True)
    with LocalCluster() as cluster:
        running = cluster.submit(topology)
        until(lambda: mirrored(database, "again"), running.errors)
        running.deactivate()
        execute(database, "UPDATE again SET id = 1")
        assert "new snapshot" not in str(running.errors())
        running = cluster.submit(topology, replace=True, drop_state=["users"])
        running.activate()
        until(lambda: "may stay in a mirror" in str(running.errors()), running.errors)
        running = cluster.submit(topology, replace=True, drop_state=["*"])
        until(lambda: mirrored(database, "again") == [(1, "a")], running.errors)
        running.kill(wait_s=0, drop_state=True)


def test_a_first_snapshot_after_a_deploy_gets_no_warning(database):
    create_users(database, "paused")
    topology = python_mirror(database, "paused", "id", "name")
    with LocalCluster() as cluster:
        cluster.submit(topology, active=False).wait_until(lambda now: now.checkpoints and now.checkpoints.completed, 60)
        running = cluster.submit(topology, replace=True)
        running.activate()
        until(lambda: mirrored(database, "paused"), running.errors)
        running.wait_until(lambda now: now.emitted, 60)
        assert "new snapshot" not in str(running.errors())
        running.kill(wait_s=0, drop_state=True)


def test_changes_from_before_a_rename_are_dead_letters_and_do_not_stop_the_deploy(database):
    create_users(database, "backlog")
    with LocalCluster() as cluster:
        running = cluster.submit(python_mirror(database, "backlog", "id", "name"))
        until(lambda: mirrored(database, "backlog"), running.errors)
        running.deactivate()
        execute(database, "DELETE FROM backlog WHERE id = 0")
        add_users(database, "backlog", 1, 11_000)  # more than a source looks ahead
        for table in "backlog", "backlog_mirror":
            rename(database, table, "id", "user_id")
        add_users(database, "backlog", 20_001, 20_010)
        running = cluster.submit(python_mirror(database, "backlog", "user_id", "name"), replace=True)
        running.activate()
        until(lambda: len(mirrored(database, "backlog")) == 11, running.errors)
        until(lambda: running.statistics().dead_letters == 11_001, running.errors)
        running.kill(wait_s=0, drop_state=True)
