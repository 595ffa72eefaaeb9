"""One node of Cassandra, from its own jars. Maven fetches them on the first use, into ~/.cache."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

from servers import Unavailable, free_port
from servers.daemon import PASSWORD, Daemon, find_java_17
from servers.maven import SERVERS, fetch_jars

VERSION = "5.0.9"
OPENED = (
    "java.io", "java.lang", "java.lang.reflect", "java.math", "java.net", "java.nio", "java.util",
    "java.util.concurrent", "java.util.concurrent.atomic", "jdk.internal.misc", "jdk.internal.ref", "sun.nio.ch",
)  # fmt: skip
JAVA = [
    "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dcassandra-foreground=yes",
    "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",  # it starts sooner
    "-Dcassandra.skip_wait_for_gossip_to_settle=0", "-Dcassandra.superuser_setup_delay_ms=0",
    "-Dcassandra.ring_delay_ms=0", "-Dcassandra.auth_bcrypt_gensalt_log2_rounds=4",
    *[f"--add-opens=java.base/{name}=ALL-UNNAMED" for name in OPENED],
]  # fmt: skip
# With the default commitlog_sync, a node confirms writes that a kill would lose.
SETTINGS = """cluster_name: trial
num_tokens: 1
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
endpoint_snitch: SimpleSnitch
commitlog_sync: batch
listen_address: 127.0.0.1
rpc_address: 127.0.0.1
storage_port: {storage}
native_transport_port: {port}
authenticator: PasswordAuthenticator
auto_snapshot: false
write_request_timeout: 20s
read_request_timeout: 20s
seed_provider:
- class_name: org.apache.cassandra.locator.SimpleSeedProvider
  parameters: [seeds: "127.0.0.1:{storage}"]
client_encryption_options:
  enabled: true
  optional: true
  ssl_context_factory: {{class_name: org.apache.cassandra.security.PEMBasedSslContextFactory}}
  keystore: {pem}
  truststore: {cert}
"""
LOGGING = """<configuration><appender name="out" class="ch.qos.logback.core.ConsoleAppender">
<encoder><pattern>%level %.-400msg%n</pattern></encoder></appender>
<root level="WARN"><appender-ref ref="out"/></root></configuration>
"""


def fetch() -> str:
    """The class path of the server. Raises Unavailable."""
    return fetch_jars(SERVERS / f"cassandra-{VERSION}", f"org.apache.cassandra:cassandra-all:{VERSION}")


class Cassandra(Daemon):
    """It has the keyspace `shop`. While it runs, `session` is a session of cassandra-driver in that keyspace."""

    def __init__(self) -> None:
        jars = fetch()
        super().__init__("cassandra", find_java_17())
        self.tls_url = f"{self.url.replace('://', 's://')}/shop"  # one port serves both
        self.url, self.tls_port = f"{self.url}/shop", self.port
        (pem := self.directory / "both.pem").write_text(Path(self.key).read_text() + Path(self.cert).read_text())
        (logging := self.directory / "logback.xml").write_text(LOGGING)
        settings = self.configure(SETTINGS.format(port=self.port, storage=free_port(), pem=pem, cert=self.cert))
        self.argv += [
            *JAVA, f"-javaagent:{next(Path(jars).parent.glob('jamm-*.jar'))}", f"-Dcassandra.config=file://{settings}",
            f"-Dcassandra.storagedir={self.directory}", f"-Dlogback.configurationFile={logging}",
            f"-Dcassandra.triggers_dir={self.directory}", "-cp", jars, "org.apache.cassandra.service.CassandraDaemon",
        ]  # fmt: skip
        self.session: Any = None

    def start(self) -> None:
        super().start()
        self.session = session = self._log_in()
        session.default_timeout = 120
        session.execute("CREATE ROLE IF NOT EXISTS rainband WITH LOGIN = true AND PASSWORD = %s", [PASSWORD])
        replication = {"class": "SimpleStrategy", "replication_factor": 1}
        session.execute(f"CREATE KEYSPACE IF NOT EXISTS shop WITH replication = {replication}")
        session.set_keyspace("shop")

    def _log_in(self) -> Any:
        """The port opens before the first user exists."""
        from cassandra.auth import PlainTextAuthProvider
        from cassandra.cluster import Cluster, NoHostAvailable

        login = PlainTextAuthProvider("cassandra", "cassandra")
        for _ in range(100):
            try:
                return Cluster(["127.0.0.1"], self.port, auth_provider=login, protocol_version=4).connect()
            except NoHostAvailable:
                time.sleep(0.2)
        raise Unavailable(self.log.read_text()[-1000:])

    def kill(self) -> None:
        super().kill()
        if self.session is not None:
            self.session.cluster.shutdown()
            self.session = None
