"""ActiveMQ Classic and Artemis, and stand-ins for SQS and Pub/Sub. Maven or Go fetches each on its first use."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from servers import Unavailable, free_port
from servers.daemon import PASSWORD, Daemon, find_java_17, program
from servers.emulators import Emulator
from servers.maven import SERVERS, fetch_jars

ELASTICMQ_VERSION = "1.6.14"
PSTEST_VERSION = "1.50.1"
CLASSIC_VERSION = "6.1.7"
ARTEMIS_VERSION = "2.42.0"
EMBEDDED = Path(__file__).resolve().parent / "embedded"
JAVA = ["-Xmx400m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
ELASTICMQ_SETTINGS = """node-address {{ host = "127.0.0.1", port = {port} }}
rest-sqs {{ bind-hostname = "127.0.0.1", bind-port = {port}, sqs-limits = strict }}
rest-stats.enabled = false
messages-storage {{ enabled = true, uri = "jdbc:h2:{folder}/messages;WRITE_DELAY=0" }}
"""


def fetch_elasticmq() -> str:
    """Return the class path of the server. Raises Unavailable."""
    artifact = f"org.elasticmq:elasticmq-server_2.13:{ELASTICMQ_VERSION}"
    return fetch_jars(SERVERS / f"elasticmq-{ELASTICMQ_VERSION}", artifact)


def build_pstest() -> Path:
    """Return the path of the server's program. Raises Unavailable."""
    executable = SERVERS / f"pstest-{PSTEST_VERSION}"
    if not executable.exists():
        go = program("go", "golang")
        SERVERS.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=SERVERS) as folder:
            shutil.copy(EMBEDDED / "pstest.go", folder)
            for command in ("mod init server", f"get cloud.google.com/go/pubsub/pstest@v{PSTEST_VERSION}", "build"):
                done = subprocess.run([go, *command.split()], cwd=folder, capture_output=True, text=True, check=False)
                if done.returncode:
                    raise Unavailable(f"go {command} failed: {done.stderr[-400:]}")
            Path(folder, "server").rename(executable)
    return executable


def wait_until_started(process: subprocess.Popen[bytes], log: Path) -> None:
    """The servers in Java listen before they have loaded their data."""
    while "started in" not in log.read_text():
        if process.poll() is not None:
            raise Unavailable(log.read_text()[-1000:])
        time.sleep(0.05)


class ElasticMq(Emulator):
    """A stand-in for SQS that checks no credentials. Its messages survive `kill`."""

    def __init__(self) -> None:
        jars = fetch_elasticmq()
        super().__init__([])
        self.endpoint = f"http://127.0.0.1:{self.port}"
        settings = self.directory / "server.conf"
        settings.write_text(ELASTICMQ_SETTINGS.format(port=self.port, folder=self.directory))
        self.argv = ["java", *JAVA, f"-Dconfig.file={settings}", "-cp", jars, "org.elasticmq.server.Main"]

    def start(self) -> None:
        """Return once all queues have their messages again.

        The server restores them after it has "started". After 5 s it gives up, and leaves a queue empty for that run.
        """
        log = self.directory / "log"
        queues = count_queues(log)
        while True:
            log.unlink(missing_ok=True)
            super().start()
            wait_until_started(self.process, log)
            if wait_until_restored(log, queues):
                return
            self.kill()


def count_queues(log: Path) -> int:
    """Return how many queues ElasticMQ had in the run that wrote this log."""
    if not log.exists():
        return 0
    return log.read_text().count("Creating queue")


def wait_until_restored(log: Path, queues: int) -> bool:
    """Wait until ElasticMQ has restored that many queues. Returns False if it gives up."""
    while (text := log.read_text()).count("messages in queue") < queues:
        if "Failed to restore" in text:
            return False
        time.sleep(0.05)
    return True


class Pstest(Emulator):
    """Google's in-memory fake of Pub/Sub. It checks no credentials, and `kill` loses its topics and messages."""

    def __init__(self) -> None:
        super().__init__([str(build_pstest())])
        self.endpoint = f"http://127.0.0.1:{self.port}"


class ActiveMq(Daemon):
    """An embedded broker that speaks STOMP, and MQTT on `mqtt_port`. Its messages survive `kill`."""

    def __init__(self, main: str, jars: str) -> None:
        super().__init__("stomp", find_java_17())
        self.mqtt_port = free_port()
        export = ["pkcs12", "-export", "-in", self.cert, "-inkey", self.key, "-passout", "pass:trial"]
        subprocess.run([program("openssl", "openssl"), *export, "-out", "server.p12"], cwd=self.directory, check=True)
        keystore = ["-Djavax.net.ssl.keyStore=server.p12", "-Djavax.net.ssl.keyStorePassword=trial"]
        ports = map(str, [self.port, self.tls_port, self.mqtt_port])
        self.argv += [*JAVA, *keystore, "-cp", jars, str(EMBEDDED / main), PASSWORD, *ports]

    def start(self) -> None:
        super().start()
        wait_until_started(self.process, self.log)


class Classic(ActiveMq):
    def __init__(self) -> None:
        parts = ["kahadb-store", "stomp", "mqtt", "jaas"]
        artifacts = [f"org.apache.activemq:activemq-{part}:{CLASSIC_VERSION}" for part in parts]
        super().__init__("Classic.java", fetch_jars(SERVERS / f"activemq-{CLASSIC_VERSION}", *artifacts))


class Artemis(ActiveMq):
    def __init__(self) -> None:
        parts = ["server", "stomp-protocol", "mqtt-protocol"]
        artifacts = [f"org.apache.activemq:artemis-{part}:{ARTEMIS_VERSION}" for part in parts]
        super().__init__("Artemis.java", fetch_jars(SERVERS / f"artemis-{ARTEMIS_VERSION}", *artifacts))
