"""Servers that are one process."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from servers import Unavailable, free_port
from servers.conda import conda_program

PASSWORD = "s3cret@/"
LOGIN = "rainband:s3cret%40%2F"


def program(name: str, package: str) -> str:
    found = shutil.which(name, path=f"/usr/lib/rabbitmq/bin:{os.environ['PATH']}:/usr/sbin")
    if found is None:
        raise Unavailable(f"there is no {name}: install Debian's package {package}")
    return found


def find_java_17() -> str:
    """Return the path of Java 17, for servers that may need the security manager. Raises Unavailable."""
    for found in Path("/usr/lib/jvm").glob("*-17-*/bin/java"):
        return str(found)
    return conda_program("java", "openjdk", "17", prefers_path=False)


def in_zone(time_zone: str) -> dict[str, str] | None:
    """The environment for a server whose system has this time zone, if one is given."""
    return {**os.environ, "TZ": time_zone} if time_zone else None


def certificate(directory: Path | str) -> tuple[str, str]:
    """The files of a self-signed certificate for 127.0.0.1, and of its key."""
    cert, key = f"{directory}/server.crt", f"{directory}/server.key"
    argv = [program("openssl", "openssl"), "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    argv += ["-nodes", "-subj", "/CN=trial", "-addext", "subjectAltName=IP:127.0.0.1", "-out", cert, "-keyout", key]
    subprocess.run(argv, check=True, capture_output=True)
    return cert, key


def wait_for_port(port: int, process: subprocess.Popen[bytes], log: Path) -> None:
    while process.poll() is None:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.05)
    raise Unavailable(log.read_text()[-1000:])


class ServerProcess:
    """On loopback, in a temporary directory that `close` removes. After `kill` it can be started again."""

    ending = signal.SIGKILL

    def __init__(self, name: str) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix=f"{name}-"))
        self.process: subprocess.Popen[bytes] | None = None

    def kill(self) -> None:
        if self.process is not None:
            self.process.send_signal(self.ending)
            self.process.wait()
            self.process = None

    def close(self) -> None:
        self.kill()
        shutil.rmtree(self.directory, ignore_errors=True)


class Daemon(ServerProcess):
    """A server with a password, a plain port and one with TLS."""

    def __init__(self, scheme: str, executable: str) -> None:
        super().__init__(scheme)
        self.argv = [executable]
        self.log = self.directory / "log"
        self.port, self.tls_port = free_port(), free_port()
        self.url = f"{scheme}://{LOGIN}@127.0.0.1:{self.port}"
        self.tls_url = f"{scheme}s://{LOGIN}@127.0.0.1:{self.tls_port}"
        self.cert, self.key = certificate(self.directory)
        self.environment = dict(os.environ)

    def configure(self, *lines: str) -> str:
        (path := self.directory / "server.conf").write_text("\n".join([*lines, ""]))
        return str(path)

    def run(self, argv: list[str], port: int) -> subprocess.Popen[bytes]:
        with self.log.open("wb") as log:
            process = subprocess.Popen(
                argv, cwd=self.directory, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        wait_for_port(port, process, self.log)
        return process

    def start(self) -> None:
        self.process = self.run(self.argv, self.tls_port)
