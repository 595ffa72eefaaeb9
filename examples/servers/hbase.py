"""A standalone HBase with its Thrift gateway, from their own jars. Maven fetches them on the first use."""

from __future__ import annotations

import subprocess
import time

from servers import Unavailable, free_port
from servers.daemon import ServerProcess, find_java_17, wait_for_port
from servers.maven import SERVERS, fetch_jars

VERSION = "2.6.1"
OPENED = ("java.lang", "java.lang.reflect", "java.nio", "jdk.internal.misc", "sun.nio.ch")
JAVA = [
    "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
    "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",  # it starts sooner
    "-Djava.net.preferIPv4Stack=true", "-Dzookeeper.4lw.commands.whitelist=*",
    *[f"--add-opens=java.base/{name}=ALL-UNNAMED" for name in OPENED],
]  # fmt: skip
SETTINGS = {
    "hbase.unsafe.stream.capability.enforce": "false",  # local files cannot be synced, so a kill may lose writes
    "hbase.wal.provider": "filesystem",
    "hbase.zookeeper.quorum": "127.0.0.1",
    "hbase.master.hostname": "localhost",
    "hbase.unsafe.regionserver.hostname": "localhost",
    "hbase.master.ipc.address": "127.0.0.1",
    "hbase.regionserver.ipc.address": "127.0.0.1",
    "hbase.localcluster.port.ephemeral": "true",
    "hbase.master.port": 0,
    "hbase.regionserver.port": 0,
    "hbase.master.info.port": -1,
    "hbase.regionserver.info.port": -1,
    "hbase.thrift.info.port": -1,
}
LOGGING = """log4j.rootLogger=WARN,out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.SimpleLayout
"""


def fetch() -> str:
    """Return the class path of the server. Raises Unavailable."""
    artifacts = [f"org.apache.hbase:hbase-{part}:{VERSION}" for part in ("server", "thrift")]
    return fetch_jars(SERVERS / f"hbase-{VERSION}", *artifacts)


class HBase(ServerProcess):
    """`process` is the gateway, which listens on `port`. `kill` ends only that, and `close` also the `master`."""

    def __init__(self) -> None:
        self.jars = fetch()
        super().__init__("hbase")
        self.port = free_port()
        self.zookeeper_port = free_port()
        self.log = self.directory / "log"
        self.master: subprocess.Popen[bytes] | None = None
        settings = {
            **SETTINGS,
            "hbase.tmp.dir": self.directory / "data",
            "hbase.rootdir": (self.directory / "root").as_uri(),
            "hbase.zookeeper.property.clientPort": self.zookeeper_port,
        }
        lines = [f"<property><name>{name}</name><value>{value}</value></property>" for name, value in settings.items()]
        (self.directory / "hbase-site.xml").write_text("\n".join(["<configuration>", *lines, "</configuration>"]))
        (self.directory / "log4j.properties").write_text(LOGGING)

    def start(self) -> None:
        if self.master is None:
            self.master = self._run("master.HMaster")
            wait_for_port(self.zookeeper_port, self.master, self.log)
        self.process = self._run("thrift.ThriftServer", "--bind", "127.0.0.1", "--port", str(self.port))
        wait_for_port(self.port, self.process, self.log)
        self._wait_for_master(self.master)

    def close(self) -> None:
        if self.master is not None:
            self.master.kill()
            self.master.wait()
        super().close()

    def _run(self, main: str, *options: str) -> subprocess.Popen[bytes]:
        argv = [find_java_17(), *JAVA, "-cp", f"{self.directory}:{self.jars}"]
        argv += [f"org.apache.hadoop.hbase.{main}", *options, "start"]
        with self.log.open("ab") as log:
            return subprocess.Popen(argv, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _wait_for_master(self, master: subprocess.Popen[bytes]) -> None:
        """The gateway listens before the master can list tables."""
        import happybase
        from thriftpy2.thrift import TException

        while master.poll() is None:
            connection = happybase.Connection("127.0.0.1", self.port)
            try:
                connection.tables()
                return
            except TException:
                time.sleep(0.5)
            finally:
                connection.close()
        raise Unavailable(self.log.read_text()[-1000:])
