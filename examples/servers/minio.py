"""MinIO, an S3 server. Without a `minio`, micromamba installs it on the first use, into ~/.cache."""

from __future__ import annotations

import json
import os
import re
import socket
import socketserver
import subprocess
import threading
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

from servers import free_port
from servers.conda import conda_program
from servers.daemon import PASSWORD, ServerProcess, wait_for_port

VERSION = "2025.01.20.14.49.07"
USER, BUCKET = "rainband", "trial"
REQUEST = re.compile(rb"([A-Z]+) /\S* HTTP/1\.1\r\n")


def program() -> str:
    """The path of `minio`. Raises Unavailable."""
    return conda_program("minio", "minio-server", VERSION)


class Relay(socketserver.ThreadingTCPServer):
    """Delays each HTTP request to a port on loopback, and counts the `requests` by method."""

    daemon_threads = True

    def __init__(self, port: int, delay_s: float) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.port, self.delay_s = port, delay_s
        self.requests: Counter[str] = Counter()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request: object, client_address: object) -> None:
        assert isinstance(request, socket.socket)
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.port)) as server:
            threading.Thread(target=self._forward, args=(server, request), daemon=True).start()
            self._forward(request, server)

    def _forward(self, source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                if line := REQUEST.match(data):
                    self.requests[line[1].decode()] += 1
                    time.sleep(self.delay_s)
                target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


class Minio(ServerProcess):
    """It has the bucket `url`. With fsspec's `options`, clients reach it through the `relay`."""

    url = f"s3://{BUCKET}"
    password = PASSWORD  # for the next start

    def __init__(self, delay_s: float = 0.0) -> None:
        self.port = free_port()
        self.argv = [program(), "server", "--quiet", "--address", f"127.0.0.1:{self.port}", "data"]
        super().__init__("minio")
        self.relay = Relay(self.port, delay_s)
        endpoint = f"http://127.0.0.1:{self.relay.server_address[1]}"
        self.options = {"endpoint_url": endpoint, "key": USER, "secret": PASSWORD}

    def start(self) -> None:
        (self.directory / "data" / BUCKET).mkdir(parents=True, exist_ok=True)
        environment = {"HOME": str(self.directory), "MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": self.password}
        environment |= {"PATH": os.environ["PATH"], "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        with (log := self.directory / "log").open("ab") as file:
            self.process = subprocess.Popen(
                self.argv, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )
        wait_for_port(self.port, self.process, log)

    def client_environment(self) -> dict[str, str]:
        """The variables with which new daemons and their workers find the `options`."""
        (settings := Path(self.directory, ".config", "fsspec")).mkdir(parents=True, exist_ok=True)
        (settings / "conf.json").write_text(json.dumps({"s3": self.options}))
        return {"HOME": str(self.directory), "AWS_EC2_METADATA_DISABLED": "true"}

    def close(self) -> None:
        self.relay.shutdown()
        self.relay.server_close()
        super().close()
