"""A session with a cluster of Cassandra, by cassandra-driver."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import islice
from typing import Any
from urllib.parse import parse_qsl, unquote

from rainband import UsageError
from rainband.connectors.addresses import TIMEOUT_S, Server, System

CASSANDRA = System("Cassandra", ("cassandra", "cassandras"), "cassandra", "cassandra")
PORT = 9042
REQUESTS_AT_ONCE = 64
PART_REQUESTS = 2000  # after an error, the driver still sends the rest of a part
REQUEST_TIMEOUT_S = 30

Request = tuple[Any, Sequence[Any]]
"""A prepared statement and its values."""


def quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


class CassandraConnection:
    """For the table `name`, which may begin with its keyspace. Raises ConnectionError or UsageError.

    All statements ask a quorum, so that each read sees the writes before it.
    """

    def __init__(self, server: Server, name: str) -> None:
        keyspace, _, name = name.rpartition(".")
        keyspace = keyspace or unquote(server.parts.path.strip("/"))
        if not keyspace:
            raise UsageError(f"the table '{name}' has no keyspace", "End the URL with /KEYSPACE")
        self.server = server
        self.keyspace, self._table = keyspace, name
        self.name = f"{quoted(keyspace)}.{quoted(name)}"
        self.cluster = _cluster_of(server)
        with self.failing():
            self.session = self.cluster.connect()

    @property
    def tables(self) -> Mapping[str, Any]:
        """The driver's descriptions of the tables in the keyspace."""
        return getattr(self.cluster.metadata.keyspaces.get(self.keyspace), "tables", {})

    @property
    def table(self) -> Any:
        if (table := self.tables.get(self._table)) is None:
            raise UsageError(f"{self.server.name} has no table {self.name}", "Create it")
        return table

    @contextmanager
    def failing(self) -> Iterator[None]:
        """Turns the driver's errors, which have no common class, into a ConnectionError."""
        try:
            yield
        except Exception as error:
            raise self.failure(error) from None

    def failure(self, error: Exception) -> ConnectionError:
        by_node = getattr(error, "errors", None)
        return self.server.failure(next(iter(by_node.values())) if by_node and isinstance(by_node, dict) else error)

    def run(self, statement: str, *values: object) -> list[Any]:
        """The rows of a statement with `%s` for each value."""
        with self.failing():
            return list(self.session.execute(statement, values))

    def prepare(self, statement: str) -> Any:
        with self.failing():
            return self.session.prepare(statement)

    def results(self, requests: Iterator[Request], at_once: int = REQUESTS_AT_ONCE) -> Iterator[Any]:
        """Runs many requests at once. Gives the rows of each, or its error."""
        from cassandra.concurrent import execute_concurrent

        while part := list(islice(requests, PART_REQUESTS)):
            for _, result in execute_concurrent(self.session, part, at_once, False, results_generator=True):
                yield result

    def check_columns(self, names: Sequence[str]) -> None:
        if unknown := [name for name in names if name not in self.table.columns]:
            known = ", ".join(self.table.columns)
            raise UsageError(f"the table {self.name} has no column '{unknown[0]}', only {known}", "Add it")

    def close(self) -> None:
        self.cluster.shutdown()


def _cluster_of(server: Server) -> Any:
    from cassandra import ConsistencyLevel, auth, cluster, policies, query

    parts, options = server.parts, dict(parse_qsl(server.parts.query))
    local, hosts = options.pop("datacenter", ""), options.pop("hosts", "")
    if options:
        raise UsageError(f"the URL of {server.name} has an unknown option", "The options are hosts and datacenter")
    profile = cluster.ExecutionProfile(
        load_balancing_policy=policies.TokenAwarePolicy(policies.DCAwareRoundRobinPolicy(local)),
        consistency_level=ConsistencyLevel.LOCAL_QUORUM if local else ConsistencyLevel.QUORUM,
        serial_consistency_level=ConsistencyLevel.LOCAL_SERIAL if local else ConsistencyLevel.SERIAL,
        request_timeout=REQUEST_TIMEOUT_S,
        row_factory=query.tuple_factory,
    )
    login = unquote(parts.username or ""), unquote(parts.password or "")
    try:
        return cluster.Cluster(
            list(filter(None, [parts.hostname, *hosts.split(",")])),
            server.port or PORT,
            auth_provider=auth.PlainTextAuthProvider(*login) if parts.username else None,
            ssl_context=server.tls_context() if server.has_tls else None,
            protocol_version=4,  # the driver would try others first, and log each refusal
            execution_profiles={cluster.EXEC_PROFILE_DEFAULT: profile},
            connect_timeout=TIMEOUT_S,
            control_connection_timeout=TIMEOUT_S,
        )
    except cluster.UnresolvableContactPoints:
        raise server.failure("its name is unknown") from None
