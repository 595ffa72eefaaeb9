"""A PostgreSQL server of one's own. It refuses to run as root, so root starts it as the user `postgres`."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from servers import Unavailable, free_port
from servers.conda import conda_program
from servers.daemon import certificate

CACHE = Path("/var/tmp/rainband-servers")  # unlike root's home, the user postgres can reach it
OPTIONS = {"listen_addresses": "127.0.0.1", "unix_socket_directories": "", "shared_buffers": "16MB", "fsync": "off"}


def programs(version: str = "") -> Path:
    """Where initdb and postgres are: Debian keeps them off the path. Raises Unavailable.

    A `version`, or the one in RAINBAND_POSTGRES_VERSION, comes from conda-forge.
    """
    if version := version or os.environ.get("RAINBAND_POSTGRES_VERSION", ""):
        return Path(conda_program("initdb", "postgresql", version, CACHE, prefers_path=False)).parent
    found = shutil.which("initdb")
    places = [Path(found).resolve().parent] if found else sorted(Path("/usr/lib/postgresql").glob("*/bin"))
    if not places or not (places[-1] / "postgres").exists():
        raise Unavailable("there is no PostgreSQL: install Debian's package postgresql")
    return places[-1]


class Postgres:
    """A server on loopback in a temporary directory, which `close` removes. After `kill` it can be started again."""

    time_zone = ""  # by default, that of this host

    def __init__(self, version: str = "") -> None:
        self.programs = programs(version)
        self.port = free_port()
        self.url = f"postgresql://rainband@127.0.0.1:{self.port}/postgres"
        self.user = "postgres" if os.geteuid() == 0 else None
        self.directory = tempfile.mkdtemp(prefix="postgres-")
        if self.user is not None:
            shutil.chown(self.directory, self.user)
        self.options = dict(OPTIONS)
        self.process: subprocess.Popen[bytes] | None = None
        argv = [str(self.programs / "initdb"), "-D", f"{self.directory}/data", "-U", "rainband", "-A", "trust"]
        argv += ["-E", "UTF8", "--locale=C", "--no-sync"]
        subprocess.run(argv, user=self.user, check=True, capture_output=True, cwd="/")

    def start(self) -> None:
        """Start it; it answers a moment later."""
        argv = [str(self.programs / "postgres"), "-D", f"{self.directory}/data", "-p", str(self.port)]
        zone = {"timezone": self.time_zone} if self.time_zone else {}
        for name, value in (zone | self.options).items():
            argv += ["-c", f"{name}={value}"]
        with open(f"{self.directory}/log", "ab") as log:
            self.process = subprocess.Popen(
                argv, user=self.user, cwd="/", stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        ready = [str(self.programs / "pg_isready"), "-h", "127.0.0.1", "-p", str(self.port)]
        while subprocess.run(ready, capture_output=True, check=False).returncode:
            if self.process.poll() is not None:
                raise Unavailable(Path(self.directory, "log").read_text()[-400:])

    def kill(self) -> None:
        """kill -9, and all its own processes end with it; what was committed is on its disk."""
        if self.process is not None:
            self.process.send_signal(signal.SIGQUIT)
            self.process.wait()
            self.process = None

    def close(self) -> None:
        self.kill()
        shutil.rmtree(self.directory, ignore_errors=True)


class LogicalPostgres(Postgres):
    """With logical replication. All users but rainband need TLS and their password."""

    def __init__(self, version: str = "") -> None:
        super().__init__(version)
        self.cert, key = certificate(f"{self.directory}/data")
        if self.user is not None:
            shutil.chown(key, self.user)
        rules = "host all rainband 127.0.0.1/32 trust\nhostssl all all 127.0.0.1/32 scram-sha-256\n"
        Path(self.directory, "data", "pg_hba.conf").write_text(rules)
        self.options |= {"wal_level": "logical", "max_replication_slots": "30", "ssl": "on"}
