"""The client of each system, and a server that offers it only clear text."""

import socket
import threading
from contextlib import closing, suppress
from importlib import import_module

import pytest

from rainband.connectors.activemq.connection import StompConnection
from rainband.connectors.addresses import MQTT, POSTGRES, RABBITMQ, REDIS, STOMP, Address, Server
from rainband.connectors.cassandra.connection import CASSANDRA, CassandraConnection
from rainband.connectors.clickhouse.connection import CLICKHOUSE, ClickHouseConnection
from rainband.connectors.database.connection import engine_of
from rainband.connectors.database.mysql_connection import MySqlAddress
from rainband.connectors.mongodb.connection import MongoAddress
from rainband.connectors.mqtt.connection import VERSIONS, MqttConnection
from rainband.connectors.nats.connection import NATS, NatsConnection
from rainband.connectors.pulsar.connection import PULSAR, PulsarConnection
from rainband.connectors.rabbitmq.connection import RabbitConnection
from rainband.connectors.redis.connection import RedisConnection
from rainband.connectors.search.connection import SEARCH, SearchConnection

TLS_HANDSHAKE = b"\x16\x03"
POSTGRES_SSL_REQUEST = (8).to_bytes(4) + (80877103).to_bytes(4)
NATS_GREETING = b'INFO {"max_payload": 1000, "auth_required": true}\r\n'
# Protocol 10, whose capabilities lack TLS.
MYSQL_HANDSHAKE = b"\x0a8.0.0\0\1\0\0\0" + b"12345678\0\xff\xf7\x2d\2\0\x0f\0\x15" + bytes(10) + b"123456789012\0\0"
MYSQL_GREETING = len(MYSQL_HANDSHAKE).to_bytes(4, "little") + MYSQL_HANDSHAKE


class PlainServer:
    """Sends `greeting`, and keeps the first thing that each client says. It declines PostgreSQL's request for TLS."""

    def __init__(self, greeting=b""):
        self.greeting = greeting
        self.heard = []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.thread = threading.Thread(target=self._serve)
        self.thread.start()

    def _serve(self):
        with suppress(OSError):
            while True:
                with self.listener.accept()[0] as client, suppress(ConnectionError):
                    client.sendall(self.greeting)
                    data = client.recv(4096)
                    if data == POSTGRES_SSL_REQUEST:
                        client.sendall(b"N")
                        data = client.recv(4096)
                    self.heard.append(data)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.thread.join()
        self.listener.close()


def server_at(system, url):
    return Server(Address("Test", system, url, ""), url)


def use_mqtt(url):
    with closing(MqttConnection(server_at(MQTT, url), VERSIONS["5"], "test", keeps_session=False)) as mqtt:
        mqtt.connect()


def use_redis(url):
    with closing(RedisConnection(server_at(REDIS, url))) as redis:
        redis.run(("PING",))


def use_search(url):
    with closing(SearchConnection(server_at(SEARCH, url), {})) as search:
        search.request("GET", "/")


def use_mongodb(url):
    with closing(MongoAddress("Test", f"{url}?serverSelectionTimeoutMS=300", "").connect(None)) as mongodb:
        mongodb.run({"ping": 1})


def use_mysql_log(url):
    address = MySqlAddress("Test", url, "", None)
    address.connect(Server(address, url))


def use_postgres_log(url):
    import_module("rainband.connectors.postgres.catalog").connect(server_at(POSTGRES, url))


def use_sql(url):
    engine_of("Test", url).connect()


CLIENTS = {
    "stomp": ("stomp", "stomp{}://{}", lambda url: StompConnection(server_at(STOMP, url))),
    "stomp over nio": ("stomp", "stomp+nio{}://{}", lambda url: StompConnection(server_at(STOMP, url))),
    "pulsar": ("pulsar", "pulsar{}://{}", lambda url: PulsarConnection(server_at(PULSAR, url))),
    "mqtt": ("paho", "mqtt{}://{}", use_mqtt),
    "rabbitmq": ("pika", "amqp{}://{}", lambda url: RabbitConnection(server_at(RABBITMQ, url))),
    "redis": ("redis", "redis{}://{}", use_redis),
    "sentinel": ("redis", "redis+sentinel{}://{}/shop", use_redis),
    "nats": ("nats", "nats{}://{}", lambda url: NatsConnection(server_at(NATS, url), "").close()),
    "search": ("httpx", "http{}://{}", use_search),
    "clickhouse": (
        "clickhouse_connect",
        "clickhouse{}://{}",
        lambda url: ClickHouseConnection(server_at(CLICKHOUSE, url), "orders"),
    ),
    "cassandra": (
        "cassandra",
        "cassandra{}://{}/shop",
        lambda url: CassandraConnection(server_at(CASSANDRA, url), "t"),
    ),
    "mongodb": ("pymongo", "mongodb{}://{}/shop", use_mongodb),
    "mysql log": ("pymysql", "mysql{}://{}/shop", use_mysql_log),
    "mysql": ("pymysql", "mysql+pymysql{}://{}/shop", use_sql),
    "postgres log": ("psycopg", "postgres{}://{}/shop", use_postgres_log),
    "postgres": ("psycopg", "postgresql+psycopg{}://{}/shop", use_sql),
}
NOT_IN_CI = ("stomp", "stomp over nio", "pulsar", "clickhouse")  # their libraries come with tests/stores


def listen_to(name, suffix):
    """Return what a client says to a server without TLS."""
    module, template, use = CLIENTS[name]
    pytest.importorskip(module)
    greetings = {"nats": NATS_GREETING, "pymysql": MYSQL_GREETING}
    with (
        closing(PlainServer(greetings.get(module, b""))) as server,
        suppress(Exception),
    ):  # each client has its own error
        use(template.format(suffix, f"shop:s3cret@127.0.0.1:{server.port}"))
    assert server.heard
    return [data for data in server.heard if data]


def check_nothing_is_sent_in_the_clear(name):
    assert any(not data.startswith(TLS_HANDSHAKE) for data in listen_to(name, ""))
    for suffix in "+ssl", "+tls":
        assert all(data.startswith(TLS_HANDSHAKE) for data in listen_to(name, suffix))
