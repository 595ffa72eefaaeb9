"""A preview reads real servers, and leaves them exactly as it found them. RabbitMQ is in `test_rabbitmq`."""

import json

import pytest
import redis
import sqlalchemy
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from servers.brokers import Redis

from kit.connectors import serving
from rainband.editor.previews import Previewer
from rainband.editor.records import PreviewOrder
from rainband.topology.secrets import Secrets

ROWS = [{"id": n, "word": f"w{n}"} for n in range(1200)]
FLOW = """CREATE TABLE given {} WITH ({});
CREATE TABLE written WITH ({}); INSERT INTO written SELECT id, word FROM given;"""


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr("rainband.editor.samples.READ_S", 60.0)


@pytest.fixture
def redis_server():
    yield from serving(Redis)


def preview(source, sink, columns="", secrets=None):
    steps = Previewer(Secrets(secrets)).steps(PreviewOrder(FLOW.format(columns, source, sink)))
    return {name: step for name, step in steps if step}


def check_sample(steps):
    assert [step.error for step in steps.values()] == [None, None]
    assert steps["written"].rows == [list(row.values()) for row in ROWS[:1000]]


def test_kafka(broker):
    settings = {"bootstrap.servers": broker.servers, "log_level": 0}
    admin, producer = AdminClient(settings), Producer(settings)
    broker.create_topic("previewed", 1)
    for row in ROWS:
        producer.produce("previewed", json.dumps(row))
    assert producer.flush(60) == 0

    def state():
        groups = admin.list_consumer_groups().result(60).valid
        # A broker creates its own topic for offsets when its first consumer ever connects.
        return set(admin.list_topics(timeout=60).topics) - {"__consumer_offsets"}, {group.group_id for group in groups}

    before, where = state(), f"connector = 'kafka', servers = '{broker.servers}'"
    check_sample(preview(f"{where}, topic = 'previewed', group = 'previewing'", where))
    assert preview(f"{where}, topic = 'absent'", where, "(id INT, word TEXT)")["written"].rows == []
    assert state() == before


def test_postgres(postgres):
    engine = sqlalchemy.create_engine(postgres.url, isolation_level="AUTOCOMMIT", poolclass=sqlalchemy.NullPool)
    catalogs = {"pg_class": "relname", "pg_replication_slots": "slot_name", "pg_publication": "pubname"}
    with engine.connect() as connection:
        run = connection.exec_driver_sql
        run("CREATE TABLE previewed AS SELECT id, 'w' || id AS word FROM generate_series(0, 1199) AS id")
        run("ALTER TABLE previewed ADD PRIMARY KEY (id)")

        def state():
            names = [run(f"SELECT {name} FROM {catalog} ORDER BY 1").all() for catalog, name in catalogs.items()]
            return names, run("SELECT * FROM previewed ORDER BY id").all()

        before, secrets, sink = state(), {"db": postgres.url}, "connector = 'postgres', secret = 'db'"
        for source in ("postgres', table = 'previewed", "postgres-changes', table = 'previewed"):
            check_sample(preview(f"connector = '{source}', secret = 'db'", sink, secrets=secrets))
        polled = "connector = 'sql', secret = 'db', query = 'SELECT * FROM previewed', growing = 'id'"
        check_sample(preview(polled, sink, secrets=secrets))
        taking = "connector = 'sql', secret = 'db', query = 'DELETE FROM previewed RETURNING *'"
        preview(taking, sink, "(id INT, word TEXT)", secrets)
        assert state() == before


def test_redis(redis_server):
    with redis.Redis.from_url(redis_server.url, protocol=2) as client:
        with client.pipeline() as pipeline:
            for row in ROWS:
                pipeline.xadd("given", row)
            pipeline.execute()
        before, where = client.dump("given"), f"connector = 'redis', url = '{redis_server.url}'"
        check_sample(preview(where, where))
        assert preview(f"{where}, stream = 'absent'", where, "(id INT, word TEXT)")["written"].rows == []
        assert (client.keys(), client.dump("given")) == ([b"given"], before)
