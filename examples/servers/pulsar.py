"""A standalone Pulsar broker, from its own jars. Maven fetches them on the first use, into ~/.cache."""

from __future__ import annotations

import base64
import contextlib
import hmac
import json
import time
import urllib.request
from typing import Any

from servers import Unavailable, free_port
from servers.daemon import Daemon, find_java_17
from servers.maven import SERVERS, fetch_jars

VERSION = "4.0.7"
MESSAGE_BYTES_MAX = 1 << 20
SIGNING_KEY = b"this key signs the tokens of a trial"
OPENED = ("java.io", "java.nio", "java.util.zip", "jdk.internal.misc", "sun.net")
JAVA = [
    "-Xmx384m", "-XX:MaxDirectMemorySize=384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
    "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",  # it starts sooner
    "-Djava.net.preferIPv4Stack=true", "--add-opens=java.management/sun.management=ALL-UNNAMED",
    *[f"--add-opens=java.base/{name}=ALL-UNNAMED" for name in OPENED],
]  # fmt: skip
# The journal is not synced, so messages survive a kill, but not a power cut.
SETTINGS = """clusterName=standalone
bindAddress=127.0.0.1
advertisedAddress=127.0.0.1
listeningInterface=lo
allowLoopback=true
brokerServicePort={port}
brokerServicePortTls={tls_port}
webServicePort={web_port}
tlsCertificateFilePath={cert}
tlsKeyFilePath={key}
authenticationEnabled=true
authenticationProviders=org.apache.pulsar.broker.authentication.AuthenticationProviderToken
tokenSecretKey=data:;base64,{signing_key}
authorizationEnabled=true
superUserRoles=admin
brokerClientAuthenticationPlugin=org.apache.pulsar.client.impl.auth.AuthenticationToken
brokerClientAuthenticationParameters=token:{token}
maxMessageSize={message_bytes_max}
managedLedgerDefaultEnsembleSize=1
managedLedgerDefaultWriteQuorum=1
managedLedgerDefaultAckQuorum=1
managedLedgerCacheSizeMB=16
dbStorage_writeCacheMaxSizeMb=16
dbStorage_readAheadCacheMaxSizeMb=16
dbStorage_rocksDB_blockCacheSize=8388608
journalSyncData=false
diskUsageThreshold=0.99
diskUsageWarnThreshold=0.99
loadBalancerEnabled=false
"""


def fetch() -> str:
    """Return the class path of the server. Raises Unavailable."""
    return fetch_jars(
        SERVERS / f"pulsar-{VERSION}",
        f"org.apache.pulsar:pulsar-broker:{VERSION}",
        bom=f"org.apache.pulsar:pulsar:{VERSION}",
        without="org.apache.pulsar:jetcd-core-shaded",
    )


def sign_token(role: str) -> str:
    """Return a JSON Web Token that the broker accepts. Only the role "admin" has any permission."""
    claims = b".".join(_encode(json.dumps(part).encode()) for part in ({"alg": "HS256"}, {"sub": role}))
    return (claims + b"." + _encode(hmac.digest(SIGNING_KEY, claims, "sha256"))).decode()


def _encode(raw: bytes) -> bytes:
    return base64.urlsafe_b64encode(raw).rstrip(b"=")


class Pulsar(Daemon):
    """It has the namespace `public/default`, and asks for a token. Its messages survive `kill`."""

    def __init__(self) -> None:
        jars = fetch()
        super().__init__("pulsar", find_java_17())
        self.web_port = free_port()
        self.token = sign_token("admin")
        self.url = f"pulsar://token:{self.token}@127.0.0.1:{self.port}"
        self.tls_url = f"pulsar+ssl://token:{self.token}@127.0.0.1:{self.tls_port}"
        settings = SETTINGS.format(
            port=self.port,
            tls_port=self.tls_port,
            web_port=self.web_port,
            cert=self.cert,
            key=self.key,
            signing_key=base64.b64encode(SIGNING_KEY).decode(),
            token=self.token,
            message_bytes_max=MESSAGE_BYTES_MAX,
        )
        self.argv += [*JAVA, "-cp", jars, "org.apache.pulsar.PulsarStandaloneStarter"]
        self.argv += ["--config", self.configure(settings), "--no-functions-worker", "--no-stream-storage"]

    def start(self) -> None:
        """The ports open before the namespace exists."""
        self.process = self.run(self.argv, self.tls_port)
        while self.process.poll() is None:
            with contextlib.suppress(OSError):
                if "public/default" in self.administer("GET", "namespaces/public"):
                    return
            time.sleep(0.2)
        raise Unavailable(self.log.read_text()[-1000:])

    def administer(self, method: str, path: str, body: object = None) -> Any:
        """Call the admin API, and return its answer."""
        request = urllib.request.Request(
            f"http://127.0.0.1:{self.web_port}/admin/v2/{path}",
            data=None if body is None else json.dumps(body).encode(),
            headers={"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"},
            method=method,
        )
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.loads(response.read() or "null")
