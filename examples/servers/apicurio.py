"""Apicurio, a schema registry. Maven fetches it on the first use, into ~/.cache."""

from __future__ import annotations

import subprocess

from servers import free_port
from servers.daemon import ServerProcess, wait_for_port
from servers.maven import SERVERS, fetch_zip

VERSION = "2.3.1.Final"


class Apicurio(ServerProcess):
    """A registry that keeps its schemas in memory. `url` is its Confluent API."""

    def __init__(self) -> None:
        artifact = f"io.apicurio:apicurio-registry-app:{VERSION}"
        self.home = fetch_zip(SERVERS / f"apicurio-{VERSION}", artifact, packaging="tar.gz:all")
        super().__init__("apicurio")
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}/apis/ccompat/v6"

    def start(self) -> None:
        argv = ["java", "-Xmx300m", "-XX:TieredStopAtLevel=1"]
        argv += ["-Dregistry.enable.sentry=false", "-Djdk.net.hosts.file=/etc/hosts"]  # it contacts no other host
        argv += ["-Dquarkus.http.host=127.0.0.1", f"-Dquarkus.http.port={self.port}"]
        argv += ["-jar", str(next(self.home.glob("*-runner.jar")))]
        with (log := self.directory / "log").open("ab") as file:
            self.process = subprocess.Popen(
                argv, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )
        wait_for_port(self.port, self.process, log)
