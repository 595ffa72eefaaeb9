"""Hadoop's mini cluster: a name node and a data node in one process. Maven fetches its jars on the first use."""

from __future__ import annotations

import getpass
import subprocess
import time

from servers import Unavailable, free_port
from servers.daemon import ServerProcess, find_java_17
from servers.kafka import JAVA
from servers.maven import SERVERS, fetch_jars

VERSION = "3.4.1"
ARTIFACTS = (
    f"org.apache.hadoop:hadoop-client-minicluster:{VERSION}",
    "com.sun.xml.bind:jaxb-impl:2.3.9",  # WebHDFS needs it, and Java no longer has it
    "org.slf4j:slf4j-simple:1.7.36",
)
SETTINGS = {
    "dfs.namenode.safemode.extension": 0,
    "dfs.heartbeat.interval": 1,
    "dfs.datanode.hostname": "127.0.0.1",
}


class MiniHdfs(ServerProcess):
    """Its `url` begins with webhdfs://."""

    def __init__(self) -> None:
        self.classes = fetch_jars(SERVERS / f"hadoop-{VERSION}", *ARTIFACTS)
        self.port, self.rpc_port = free_port(), free_port()
        self.url = f"webhdfs://{getpass.getuser()}@127.0.0.1:{self.port}"
        super().__init__("hdfs")

    def start(self) -> None:
        """Start it, and wait until it takes files."""
        data, ready, log = self.directory / "data", self.directory / "ready", self.directory / "log"
        ready.unlink(missing_ok=True)
        argv = [find_java_17(), *JAVA[1:], "-cp", self.classes, "org.apache.hadoop.test.MiniDFSClusterManager"]
        argv += ["-nnport", str(self.rpc_port), "-httpport", str(self.port), "-writeDetails", str(ready)]
        for name, value in (SETTINGS | {"hdfs.minidfs.basedir": data}).items():
            argv += ["-D", f"{name}={value}"]
        argv += [] if data.exists() else ["-format"]
        with log.open("ab") as file:
            self.process = subprocess.Popen(
                argv, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )
        while not ready.exists():
            if self.process.poll() is not None:
                raise Unavailable(log.read_text()[-2000:])
            time.sleep(0.1)
