"""The contract in `kit.logins`, for the stores."""

import json
from contextlib import closing, contextmanager

import clickhouse_connect
import deltalake
import pymongo
import s3fs
from pyiceberg.catalog import load_catalog
from servers.cassandra import Cassandra
from servers.clickhouse import ClickHouse
from servers.minio import BUCKET, USER, Minio
from servers.mongodb import MongoDb

from kit.kinesis import REGION, serving_kinesis
from kit.logins import SECRET, Login, SinkProbe, SpoutProbe, TableProbe, check_login
from kit.needs import started
from kit.notes import Note
from kit.relay import Relay
from rainband.sinks import CassandraSink, ClickHouseSink, DeltaSink, IcebergSink, KinesisSink, MongoSink
from rainband.sources import FileSpout, KinesisSpout, MongoChanges
from rainband.tables import CassandraTable, ClickHouseTable, MongoTable


@contextmanager
def running(kind):
    with closing(started(kind)) as server:
        server.start()
        yield server


def pairs(rows):
    return [(row["id"], row["text"]) for row in rows]


def test_mongodb():
    with running(MongoDb) as server, pymongo.MongoClient(server.url) as client, Relay(server.port) as relay:
        shop = client.shop

        def inserter(name):
            shop.create_collection(name)
            return lambda rows: shop[name].insert_many([{"id": number, "text": text} for number, text in rows])

        shop.command("createUser", "app", pwd="unused", roles=[])
        login = Login(
            secret_for=lambda password: f"mongodb://app:{password}@127.0.0.1:{relay.port}/shop?directConnection=true",
            set_password=lambda password: shop.command("updateUser", "app", pwd=password),
            cut=relay.cut,
        )
        check_login(
            login,
            SpoutProbe(MongoChanges("captured", secret=SECRET, of=Note), inserter("captured")),
            TableProbe(MongoTable("looked_up", key="id", secret=SECRET), inserter("looked_up")),
            SinkProbe(MongoSink("written", secret=SECRET), lambda: pairs(shop.written.find())),
        )


def test_cassandra():
    with running(Cassandra) as server, Relay(server.port) as relay:
        execute = server.session.execute

        def store(rows):
            for row in rows:
                execute("INSERT INTO looked_up (id, text) VALUES (%s, %s)", row)

        for table in "looked_up", "written":
            execute(f"CREATE TABLE {table} (id int PRIMARY KEY, text text)")
        passwords = []

        def set_password(password):
            """Cassandra limits how often a password changes, and caches the old one. So each has its own role."""
            if passwords:
                execute(f"DROP ROLE app{len(passwords)}")
            passwords.append(password)
            execute(f"CREATE ROLE app{len(passwords)} WITH LOGIN = true AND PASSWORD = '{password}'")

        def secret_for(password):
            return f"cassandra://app{len(passwords)}:{password}@127.0.0.1:{relay.port}/shop"

        def written():
            return list(map(tuple, execute("SELECT id, text FROM written")))

        check_login(
            Login(secret_for, set_password, relay.cut),
            TableProbe(CassandraTable("looked_up", key="id", secret=SECRET), store),
            SinkProbe(CassandraSink("written", key=["id"], secret=SECRET), written),
        )


def test_clickhouse():
    with running(ClickHouse) as server:
        for table in "looked_up", "written":
            engine = "MergeTree ORDER BY id SETTINGS non_replicated_deduplication_window = 100"
            server.client.command(f"CREATE TABLE {table} (id Int32, text String) ENGINE = {engine}")

        def set_password(password):
            (server.directory / "password").write_text(password)
            login = {"username": "rainband", "password": password, "database": "shop"}
            server.client = clickhouse_connect.get_client(host="127.0.0.1", port=server.port, compress=False, **login)

        def secret_for(password):
            return f"clickhouse://rainband:{password}@127.0.0.1:{server.port}/shop"

        def store(rows):
            server.client.insert("looked_up", rows)

        def written():
            return server.client.query("SELECT id, text FROM written").result_rows

        check_login(
            Login(secret_for, set_password, cut=lambda: None),  # each request logs in
            TableProbe(ClickHouseTable("looked_up", key="id", secret=SECRET), store),
            SinkProbe(ClickHouseSink("written", secret=SECRET), written),
        )


def test_kinesis():
    with serving_kinesis() as kinesis:
        incoming, outgoing = kinesis.create(), kinesis.create()
        keys = []
        server = kinesis.server._server
        moto = server.app

        def checking_keys(request, respond):
            """moto takes any key."""
            if f"Credential={keys[-1]}/" in request["HTTP_AUTHORIZATION"]:
                return moto(request, respond)
            respond("400 Bad Request", [])
            return [b'{"__type": "UnrecognizedClientException", "message": "The security token is invalid"}']

        server.app = checking_keys
        where = {"region": REGION, "endpoint": kinesis.endpoint, "secret": SECRET}
        check_login(
            Login(lambda key: f"aws_access_key_id={key}\naws_secret_access_key=x", keys.append, cut=lambda: None),
            SpoutProbe(
                KinesisSpout(incoming, of=Note, poll_s=0.25, **where), lambda rows: kinesis.send(incoming, rows)
            ),
            SinkProbe(KinesisSink(outgoing, **where), lambda: kinesis.rows(outgoing), exactly_once=False),
        )


def test_object_store(tmp_path):
    with closing(started(Minio)) as server:
        endpoint = f"http://127.0.0.1:{server.port}"
        delta = {
            "AWS_ENDPOINT_URL": endpoint,
            "AWS_ALLOW_HTTP": "true",
            "AWS_REGION": REGION,
            "AWS_ACCESS_KEY_ID": USER,
        }
        iceberg = {"s3.endpoint": endpoint, "s3.region": REGION, "s3.access-key-id": USER}
        catalog = {"url": f"sqlite:///{tmp_path}/catalog.db", "warehouse": f"{server.url}/iceberg", "catalog": "shop"}

        def set_password(password):
            server.kill()
            server.password = password
            server.start()

        def check_setting(name, probe):
            check_login(Login(lambda password: f"{name}={password}", set_password, cut=lambda: None), probe)

        def upload(rows):
            files = s3fs.S3FileSystem(endpoint_url=endpoint, key=USER, secret=server.password)
            lines = [json.dumps({"id": number, "text": text}) + "\n" for number, text in rows]
            files.pipe(f"{BUCKET}/in/{rows[0][0]}.jsonl", "".join(lines).encode())

        def in_delta():
            options = delta | {"AWS_SECRET_ACCESS_KEY": server.password}
            if not deltalake.DeltaTable.is_deltatable(f"{server.url}/delta", options):
                return []
            table = deltalake.DeltaTable(f"{server.url}/delta", storage_options=options)
            return pairs(table.to_pyarrow_table(engine="datafusion").to_pylist())

        def in_iceberg():
            options = iceberg | {"s3.secret-access-key": server.password}
            with load_catalog("shop", uri=catalog["url"], **options) as tables:
                if not tables.table_exists("shop.notes"):
                    return []
                return pairs(tables.load_table("shop.notes").scan().to_arrow().to_pylist())

        settings = {"endpoint_url": endpoint, "key": USER}
        spout = FileSpout(f"{server.url}/in/*.jsonl", follow=True, of=Note, settings=settings, secret=SECRET)
        check_setting("secret", SpoutProbe(spout, upload))
        sink = DeltaSink(f"{server.url}/delta", settings=delta, secret=SECRET, commit_s=0.5)
        check_setting("AWS_SECRET_ACCESS_KEY", SinkProbe(sink, in_delta))
        assert in_iceberg() == []  # which creates the catalog, so that the sink does not race for that
        sink = IcebergSink("shop.notes", settings=iceberg, secret=SECRET, commit_s=0.5, **catalog)
        check_setting("s3.secret-access-key", SinkProbe(sink, in_iceberg))
