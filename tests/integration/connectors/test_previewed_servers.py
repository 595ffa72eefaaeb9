"""A preview reads real servers, and leaves them exactly as it found them. RabbitMQ is in `test_rabbitmq`."""

import json

import pytest
import redis
import sqlalchemy
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from servers.brokers import Redis
from servers.mariadb import MariaDb

from kit.connectors import serving
from rainband.topology.secrets import Secrets
from rainband.ui.editor.previews.previewer import Previewer
from rainband.ui.editor.records import PreviewOrder

ROWS = [{"id": n, "word": f"w{n}"} for n in range(1200)]
FLOW = """CREATE TABLE given {} WITH ({});
CREATE TABLE written WITH ({}); INSERT INTO written SELECT id, word FROM given;"""


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr("rainband.ui.editor.previews.samples.READ_S", 60.0)


@pytest.fixture
def redis_server():
    yield from serving(Redis)


@pytest.fixture
def mariadb():
    yield from serving(MariaDb)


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


def described(connector, url, options):
    text = f"CREATE TABLE t WITH (connector = '{connector}', url = '{url}', {options});"
    *_, (_, step) = Previewer(Secrets()).steps(PreviewOrder(text))
    return step


def test_keys_and_exact_types_come_from_postgres(postgres):
    engine = sqlalchemy.create_engine(postgres.url, isolation_level="AUTOCOMMIT", poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection:
        connection.exec_driver_sql("""
            CREATE SCHEMA typed;
            CREATE TABLE typed.lines (
                n smallint, id uuid, price numeric(12,2), free numeric, zip char(5), at timestamp, due timestamptz,
                sizes int[], extra jsonb, host inet, raw bytea, share real, wait interval,
                twice int GENERATED ALWAYS AS (2 * n) STORED, PRIMARY KEY (id, n));
            INSERT INTO typed.lines VALUES (
                1, gen_random_uuid(), 10.10, 1.5, '01234', now(), now(), '{1,2}', '{"a": 1}', '::1', 'x', 0.5, '1h');
            CREATE TABLE typed.terms (id int PRIMARY KEY, ends timestamptz);
            INSERT INTO typed.terms VALUES (1, 'infinity'), (2, now());
            CREATE TABLE typed.loose (id int, code text NOT NULL);
            CREATE TABLE typed.coded (id int PRIMARY KEY, code text NOT NULL UNIQUE);
            ALTER TABLE typed.coded REPLICA IDENTITY USING INDEX coded_code_key""")
    kinds = "SMALLINT UUID DECIMAL(12,2) DECIMAL(38,9) VARCHAR TIMESTAMP TIMESTAMPTZ INTEGER[] JSON VARCHAR BLOB DOUBLE"
    for connector, generated in (("postgres-changes", []), ("postgres", ["INTEGER"])):
        step = described(connector, postgres.url, "table = 'typed.lines'")
        assert (step.error, step.bad, step.count, step.key) == (None, (), 1, ("id", "n"))
        assert list(step.types) == [*kinds.split(), "INTERVAL", *generated]
    query = "query = 'SELECT price, free, price / 3 AS third FROM typed.lines'"
    assert described("sql", postgres.url, query).types == ("DECIMAL(12,2)", "DECIMAL(38,9)", "DECIMAL(38,16)")
    assert described("postgres-changes", postgres.url, "table = 'typed.coded'").key == ("code",)
    terms = described("postgres-changes", postgres.url, "table = 'typed.terms'")
    assert (terms.error, terms.key, terms.count + len(terms.bad)) == (None, ("id",), 2)
    loose = described("postgres-changes", postgres.url, "table = 'typed.loose', snapshot = false")
    assert (loose.columns, loose.key, loose.is_guessed) == (("id", "code", "op"), (), True)


def test_keys_and_exact_types_come_from_mariadb(mariadb):
    engine = sqlalchemy.create_engine(mariadb.url, isolation_level="AUTOCOMMIT", poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection:
        columns = "n INT, id BIGINT UNSIGNED, price DECIMAL(12,2), share DOUBLE, sold DATETIME, size ENUM('s', 'l')"
        connection.exec_driver_sql(f"CREATE TABLE sales ({columns}, PRIMARY KEY (id, n))")
        connection.exec_driver_sql("INSERT INTO sales VALUES (1, 18446744073709551615, 10.10, 0.5, now(), 's')")
    step = described("postgres", mariadb.url, "table = 'sales'")
    assert (step.error, step.bad, step.count, step.key) == (None, (), 1, ("id", "n"))
    assert step.types == ("INTEGER", "UBIGINT", "DECIMAL(12,2)", "DOUBLE", "TIMESTAMP", "VARCHAR")
    assert described("sql", mariadb.url, "query = 'SELECT price FROM sales'").types[0].endswith(",2)")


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
