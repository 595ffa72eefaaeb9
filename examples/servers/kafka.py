"""A Kafka broker in KRaft mode: one process, no ZooKeeper. Maven fetches its jars on the first use, into ~/.cache."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

from servers import Unavailable, free_port
from servers.maven import SERVERS, fetch_jars

VERSION = "4.1.0"
CACHE = SERVERS / f"kafka-{VERSION}"
JAVA = [
    "java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto",
    "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",  # it starts sooner
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
]  # fmt: skip
CLUSTER = "cmFpbmJhbmQtZXhhbXBsZQ"
# Without unlimited retention, the broker would delete messages with old timestamps, first 30 s after its start.
SETTINGS = """process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
advertised.listeners=PLAINTEXT://127.0.0.1:{port}
controller.listener.names=CONTROLLER
log.dirs={data}
log.cleaner.enable=false
log.retention.ms=-1
initial.broker.registration.timeout.ms=300000
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
"""


@cache
def class_path() -> str:
    """Where the broker's classes are. Raises Unavailable."""
    return fetch_jars(CACHE, f"org.apache.kafka:kafka_2.13:{VERSION}", "org.slf4j:slf4j-simple:1.7.36")


@cache
def formatted() -> Path:
    """An empty storage. Formatting takes as long as starting a broker, and the result is always the same."""
    storage = CACHE / "formatted"
    if not storage.is_dir():
        classes = class_path()
        made, settings = CACHE / f"formatted-{os.getpid()}", CACHE / f"settings-{os.getpid()}"
        settings.write_text(SETTINGS.format(port=9092, controller=9093, data=made))
        argv = [*JAVA, "-cp", classes, "kafka.tools.StorageTool", "format", "-t", CLUSTER, "-c", str(settings)]
        subprocess.run(argv, check=True, capture_output=True)
        settings.unlink()
        with contextlib.suppress(OSError):
            made.rename(storage)
    return storage


class KafkaBroker:
    """A broker on loopback with its data in `directory`. After `kill` it can be started again."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.port = free_port()
        self.servers = f"127.0.0.1:{self.port}"
        self.process: subprocess.Popen[bytes] | None = None
        self.settings = directory / "server.properties"
        self.settings.write_text(SETTINGS.format(port=self.port, controller=free_port(), data=directory / "data"))
        shutil.copytree(formatted(), directory / "data")

    def start(self) -> None:
        """Start it; clients that connect earlier wait for it."""
        with open(self.directory / "broker.log", "ab") as log:
            argv = [*JAVA, "-cp", class_path(), "kafka.Kafka", str(self.settings)]
            self.process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def create_topic(self, name: str, partitions: int, config: dict[str, str] | None = None) -> None:
        """Make a topic once the broker answers, and wait until it takes messages. Raises Unavailable."""
        from confluent_kafka import KafkaException, TopicPartition, admin

        topics: Any = admin
        client = topics.AdminClient({"bootstrap.servers": self.servers, "log_level": 0})
        ends = {TopicPartition(name, number): topics.OffsetSpec.latest() for number in range(partitions)}
        while True:
            try:
                if name in client.list_topics(timeout=5).topics:
                    # It is listed before it is ready, and messages that are sent again may lose their order.
                    for end in client.list_offsets(ends, request_timeout=5).values():
                        end.result()
                    return
                client.create_topics([topics.NewTopic(name, partitions, 1, config=config or {})])[name].result()
            except KafkaException as error:
                if self.process is None or self.process.poll() is not None:
                    raise Unavailable(f"{error}: {(self.directory / 'broker.log').read_text()[-400:]}") from None

    def kill(self) -> None:
        """kill -9; what it has taken is on its disk."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None
