"""Sources with a backlog, on real servers, that can say which of their rows they have forgotten.

Each row is `{"n": number}`. `spout` fills a source before the job starts, and returns the code of its spout. `feed`
sends rows once the job runs. `name` is that of the job, and also of its queue, group, slot or table.
"""

import asyncio
import contextlib
import json
import time
import urllib.request
import warnings
from collections import defaultdict

from servers import brokers, free_port
from servers.daemon import PASSWORD
from servers.kafka import CACHE, KafkaBroker
from servers.postgres import LogicalPostgres

from kit.needs import missing, started
from rainband.connectors.kafka.connection import committed_offsets

QUEUED = 3000
PUSHED = 200
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def wait_for(condition, what, timeout_s=180):
    until = time.monotonic() + timeout_s
    while not (value := condition()):
        assert time.monotonic() < until, f"no {what} after {timeout_s} s"
        time.sleep(0.1)
    return value


def message(n):
    return json.dumps({"n": n}).encode()


class OwnSpout:
    """A user's spout whose `ack` notes the row."""

    can_wait = True  # its senders can, so it gets its backlog before the others

    def start(self, stack, folder):
        pass

    def spout(self, job):
        return "Own()"

    def feed(self, job):
        pass

    def confirmed(self, job):
        return job.noted("own.acked")


class Webhook(OwnSpout):
    can_wait = False

    def spout(self, job):
        self.port = free_port()
        return f"WebhookSpout({self.port}, outputs=['n'])"

    def feed(self, job):
        body = json.dumps([{"n": n} for n in range(PUSHED)]).encode()

        def post():
            with contextlib.suppress(OSError), OPENER.open(f"http://127.0.0.1:{self.port}/", body, 120) as response:
                return response.status == 200

        wait_for(post, "response")

    def confirmed(self, job):
        return set(range(PUSHED))


class Served(OwnSpout):
    def start(self, stack, folder):
        self.server = started(self.make_server)
        stack.callback(self.server.close)
        self.server.start()
        self.url = self.server.url


class Rabbit(Served):
    make_server = brokers.RabbitMq

    @contextlib.contextmanager
    def channel(self):
        import pika

        def connect():
            with contextlib.suppress(pika.exceptions.AMQPError), warnings.catch_warnings():
                warnings.simplefilter("ignore", DeprecationWarning)  # older releases of pika have no other class
                return pika.BlockingConnection(pika.URLParameters(self.url))

        with wait_for(connect, "connection") as connection:
            yield connection.channel()

    def fill(self, queue, rows):
        with self.channel() as channel:
            channel.queue_declare(queue, durable=True)
            for n in range(rows):
                channel.basic_publish("", queue, message(n))
            wait_for(lambda: channel.queue_declare(queue, passive=True).method.message_count == rows, "full queue")

    def spout(self, job):
        self.fill(job.name, QUEUED)
        return f"RabbitSpout({job.name!r}, url={self.url!r}, outputs=['n'])"

    def confirmed(self, job, rows=QUEUED):
        """The broker returns unacknowledged messages before it forgets their consumer."""
        with self.channel() as channel:
            wait_for(lambda: not channel.queue_declare(job.name, passive=True).method.consumer_count, "end of consumer")
            return set(range(rows - channel.queue_declare(job.name, passive=True).method.message_count))


class Kafka(OwnSpout):
    def start(self, stack, folder):
        from confluent_kafka import Producer

        if not (CACHE / "jars").is_dir():
            missing("there is no Kafka")
        self.broker = started(lambda: KafkaBroker(folder))
        stack.callback(self.broker.kill)
        self.broker.start()
        self.broker.create_topic("orders", 1)
        self.settings = {"bootstrap.servers": self.broker.servers, "log_level": 0}
        producer = Producer(self.settings)
        for n in range(QUEUED):
            producer.produce("orders", message(n))
        producer.flush()
        self.offset("nobody")  # the broker creates its topic for offsets

    def spout(self, job):
        options = f"servers={self.broker.servers!r}, group={job.name!r}, start='committed'"
        return f"KafkaSpout('orders', {options}, outputs=['n'])"

    def offset(self, group):
        from confluent_kafka import Consumer, TopicPartition

        with contextlib.closing(Consumer({**self.settings, "group.id": group})) as consumer:
            return committed_offsets(consumer, [TopicPartition("orders", 0)], timeout=120)[0].offset

    def confirmed(self, job):
        return set(range(self.offset(job.name)))


class Mqtt(Served):
    make_server = brokers.Mosquitto
    can_wait = False

    def start(self, stack, folder):
        super().start(stack, folder)
        self.redelivered = defaultdict(set)

    def spout(self, job):
        with self.client(job.name, set()) as client:  # so that the session keeps what comes before the spout
            subscribed = []
            client.on_subscribe = lambda *answer: subscribed.append(answer)
            client.subscribe(job.name, qos=1)
            wait_for(lambda: subscribed, "subscription")
        return f"MqttSpout({job.name!r}, url={self.url!r}, client_id={job.name!r}, outputs=['n'])"

    @contextlib.contextmanager
    def client(self, name, received):
        from paho.mqtt import client as mqtt
        from paho.mqtt.packettypes import PacketTypes
        from paho.mqtt.properties import Properties

        session = Properties(PacketTypes.CONNECT)
        session.SessionExpiryInterval = 3600
        client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name, protocol=mqtt.MQTTv5)
        client.username_pw_set("rainband", PASSWORD)
        client.on_message = lambda _, __, delivery: received.add(json.loads(delivery.payload)["n"])
        client.connect("127.0.0.1", self.server.port, clean_start=False, properties=session)
        client.loop_start()
        try:
            yield client
        finally:
            client.disconnect()
            client.loop_stop()

    def feed(self, job):
        with self.client(f"{job.name}-sender", set()) as client:
            for sent in [client.publish(job.name, message(n), qos=1) for n in range(PUSHED)]:
                sent.wait_for_publish(120)

    def confirmed(self, job):
        """This takes the unconfirmed messages from the broker, so they are remembered for the next call."""
        redelivered = self.redelivered[job.name]
        redelivered.discard(PUSHED)
        with self.client(job.name, redelivered) as client:
            client.publish(job.name, message(PUSHED), qos=1)  # it arrives behind all others
            wait_for(lambda: PUSHED in redelivered, "last message")
        return set(range(PUSHED)) - redelivered


class Postgres(Served):
    make_server = LogicalPostgres

    def connect(self):
        import psycopg

        return psycopg.connect(self.url, autocommit=True)

    def spout(self, job):
        with self.connect() as database:
            earlier = "FROM pg_replication_slots WHERE slot_name <> %s AND NOT active"
            database.execute(f"SELECT pg_drop_replication_slot(slot_name) {earlier}", [job.name])
            database.execute(f"CREATE TABLE IF NOT EXISTS {job.name} (n int PRIMARY KEY)")
        return f"PostgresChanges({job.name!r}, url={self.url!r}, slot={job.name!r}, snapshot=False, outputs=['n'])"

    def feed(self, job):
        """Small transactions come first, because the slot advances only to the end of one."""
        self.commits = {}
        ends = [*range(10, 200, 10), *range(200, QUEUED + 1, 200)]
        with self.connect() as database:
            slot = "SELECT 1 FROM pg_replication_slots WHERE slot_name = %s AND confirmed_flush_lsn IS NOT NULL"
            wait_for(lambda: database.execute(slot, [job.name]).fetchone(), "slot")
            for start, end in zip([0, *ends], ends, strict=False):
                database.execute(f"INSERT INTO {job.name} SELECT generate_series({start}, {end - 1})")
                self.commits[end] = database.execute("SELECT pg_current_wal_insert_lsn() - '0/0'").fetchone()[0]

    def confirmed(self, job):
        with self.connect() as database:
            slot = "SELECT confirmed_flush_lsn - '0/0' FROM pg_replication_slots WHERE slot_name = %s AND NOT active"
            [position] = wait_for(lambda: database.execute(slot, [job.name]).fetchone(), "free slot")
        return set(range(max([rows for rows, end in self.commits.items() if end <= position], default=0)))


class Redis(Served):
    make_server = brokers.Redis

    def start(self, stack, folder):
        import redis

        super().start(stack, folder)
        self.client = stack.enter_context(redis.Redis.from_url(self.url))
        with self.client.pipeline() as pipeline:
            for n in range(QUEUED):
                pipeline.xadd("orders", {"n": n})
            pipeline.execute()

    def spout(self, job):
        return f"RedisStreamSpout('orders', url={self.url!r}, outputs=['n'])"

    def confirmed(self, job):
        return set(range(QUEUED - self.client.xlen("orders")))


class Nats(Served):
    make_server = brokers.Nats

    def start(self, stack, folder):
        async def fill(streams):
            await streams.add_stream(name="orders", subjects=["orders"])
            await asyncio.gather(*[streams.publish("orders", message(n), timeout=120) for n in range(QUEUED)])

        super().start(stack, folder)
        self.ask(fill)

    def ask(self, question):
        import nats

        async def ask():
            connection = await nats.connect(f"nats://127.0.0.1:{self.server.port}", user="rainband", password=PASSWORD)
            try:
                return await question(connection.jetstream(timeout=60))
            finally:
                await connection.close()

        return asyncio.run(ask())

    def spout(self, job):
        return f"NatsSpout('orders', url={self.url!r}, outputs=['n'])"

    def confirmed(self, job):
        return set(range(QUEUED - self.ask(lambda streams: streams.stream_info("orders")).state.messages))


SOURCES = {
    "own": OwnSpout,
    "webhook": Webhook,
    "rabbit": Rabbit,
    "kafka": Kafka,
    "mqtt": Mqtt,
    "postgres": Postgres,
    "redis": Redis,
    "nats": Nats,
}
