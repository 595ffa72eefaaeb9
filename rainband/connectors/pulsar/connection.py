"""A client of Pulsar, whose errors say what is wrong. pulsar-client's own are only codes, such as `ConnectError`."""

from __future__ import annotations

import atexit
import os
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any
from urllib.parse import unquote

from rainband import UsageError
from rainband.connectors.addresses import TIMEOUT_S, Server, System
from rainband.connectors.pulsar.greeting import NO_RESPONSE, REJECTED, greet

PULSAR = System("Pulsar", ("pulsar", "pulsar+ssl"), "pulsar", "pulsar")
PORT = 6650
TLS_PORT = 6651
LATEST_VERSION = -1
TOPIC = re.compile(r"(?:(?:persistent://)?[^/:\s]+/[^/:\s]+/)?[^/\s]+")
EXPLANATIONS = {
    "AuthenticationError": REJECTED,
    "AuthorizationError": "this role may not use {topic}, or its tenant or namespace does not exist",
    "ConsumerBusy": "another consumer holds the subscription to {topic}, or uses another subscription type",
    "ConnectError": "the connection is lost",
    "IncompatibleSchema": "{topic} does not accept the schema of this format",
    "InvalidTopicName": "{topic} is not a valid name",
    "ProducerBlockedQuotaExceededError": "the backlog of {topic} exceeds its quota",
    "ProducerBlockedQuotaExceededException": "the backlog of {topic} exceeds its quota",
    "Timeout": NO_RESPONSE,
    "TopicNotFound": "the topic {topic} or its namespace does not exist",
}


def checked_topic(who: str, topic: object) -> str:
    """Return the full name of a topic. Raises UsageError."""
    if not isinstance(topic, str) or not TOPIC.fullmatch(topic):
        fix = "Write NAME, or persistent://TENANT/NAMESPACE/NAME"
        raise UsageError(f"{who}: {topic!r:.80} is not the name of a persistent topic", fix)
    if "*" in topic or "," in topic:  # the broker would create a topic with that name
        raise UsageError(f"{who}: {topic!r:.80} is not the name of one topic", "Name each topic in full")
    path = topic.removeprefix("persistent://")
    return f"persistent://{path}" if "/" in path else f"persistent://public/default/{path}"


class Calls:
    """The calls of the client that are running. One that returns during the interpreter's exit aborts the process."""

    def __init__(self) -> None:
        self.changed = threading.Condition()
        self.connections: list[PulsarConnection] = []
        self.is_exiting = False
        atexit.register(self.end_all)

    @contextmanager
    def tracking(self, connection: PulsarConnection) -> Iterator[None]:
        with self.changed:
            if self.is_exiting:
                raise ConnectionError("the process is exiting")
            self.connections.append(connection)
        try:
            yield
        finally:
            with self.changed:
                self.connections.remove(connection)
                self.changed.notify()

    def end_all(self) -> None:
        with self.changed:
            self.is_exiting = True
            for connection in set(self.connections):
                connection.abandon()
            self.changed.wait_for(lambda: not self.connections, TIMEOUT_S)


CALLS = Calls()


class PulsarConnection:
    """Has the `client` of pulsar-client for a server. Everything raises ConnectionError."""

    def __init__(self, server: Server) -> None:
        import pulsar

        if server.parts.path.strip("/"):
            raise server.failure("its URL must not have a path. Write the topic as TENANT/NAMESPACE/NAME")
        self.server = server
        self.token = unquote(server.parts.password or server.parts.username or "")
        hosts = server.list_hosts(TLS_PORT if server.has_tls else PORT)
        self._check_hosts(hosts)
        places = ",".join([f"[{name}]:{port}" if ":" in name else f"{name}:{port}" for name, port in hosts])
        self.client = pulsar.Client(
            f"{server.parts.scheme}://{places}",
            authentication=self._choose_login(),
            operation_timeout_seconds=TIMEOUT_S,
            connection_timeout_ms=1000 * TIMEOUT_S,
            stats_interval_in_seconds=0,
            # By default it logs to the standard output. A Python logger can crash the interpreter as it exits.
            logger=pulsar.FileLogger(pulsar.LoggerLevel.Error, os.devnull),
            **self._tls_options(),
        )

    @contextmanager
    def calling(self, topic: str) -> Iterator[None]:
        """Surround each call of the client. It turns errors about `topic` into ConnectionError."""
        import pulsar

        try:
            with CALLS.tracking(self):
                yield
        except pulsar.PulsarException as error:
            raise self.failure(type(error).__name__, topic) from None

    def failure(self, code: str, topic: str) -> ConnectionError:
        """Return the error for one of the client's result codes."""
        return self.server.failure(EXPLANATIONS.get(code, f"{code} for {{topic}}").format(topic=topic))

    def list_partitions(self, topic: str) -> list[str]:
        """A topic without partitions is its own only one."""
        with self.calling(topic):
            return list(self.client.get_topic_partitions(topic))

    def fetch_schema(self, topic: str, version: int = LATEST_VERSION) -> tuple[str, str]:
        """Return the type of a topic's schema, such as "AVRO", and its definition."""
        import pulsar

        with self.calling(topic):
            try:
                schema = self.client._client.get_schema_info(topic, version)  # as the client's own schemas do
            except pulsar.TopicNotFound:
                if version != LATEST_VERSION:
                    raise self.server.failure(f"version {version} of the schema of {topic} has been deleted") from None
                return "BYTES", ""
        kind = schema.schema_type().name
        return kind, schema.schema() if kind == "AVRO" else ""

    def close(self) -> None:
        """Send the remaining acks, and wait for the broker's response."""
        with suppress(ConnectionError), self.calling(""):
            self.client.close()

    def abandon(self) -> None:
        """Close the sockets without waiting for the broker."""
        self.client.shutdown()

    def _check_hosts(self, hosts: list[tuple[str, int]]) -> None:
        failures = []
        for host in hosts:
            try:
                greet(self.server, host, self.token)
                return
            except ConnectionError as error:
                failures.append(error)
        raise next((error for error in failures if REJECTED in str(error)), failures[0])

    def _choose_login(self) -> Any:
        import pulsar

        tls = self.server.tls
        if self.token:
            return pulsar.AuthenticationToken(self.token)
        if "cert" in tls:
            return pulsar.AuthenticationTLS(tls["cert"], tls.get("key", tls["cert"]))
        return None

    def _tls_options(self) -> dict[str, object]:
        if not self.server.has_tls:
            return {}
        import ssl

        tls = self.server.tls
        return {
            "tls_trust_certs_file_path": tls.get("ca") or ssl.get_default_verify_paths().cafile,
            "tls_validate_hostname": True,
            "tls_certificate_file_path": tls.get("cert"),
            "tls_private_key_file_path": tls.get("key", tls.get("cert")),
        }
