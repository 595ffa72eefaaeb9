"""Azurite, Microsoft's emulator of Azure Blob Storage, and a mock of Google Cloud Storage."""

from __future__ import annotations

import os
import subprocess
import sys
from base64 import b64encode

from servers import Unavailable, free_port
from servers.daemon import ServerProcess, program, wait_for_port
from servers.maven import SERVERS

AZURITE_VERSION = "3.37.0"
AZURE_KEY = b64encode(b"only for tests").decode()


class Emulator(ServerProcess):
    """An object store without buckets. `argv` ends with the option that takes its port."""

    def __init__(self, argv: list[str], **variables: str) -> None:
        super().__init__("emulator")
        self.port = free_port()
        self.argv = [*argv, str(self.port)]
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory), **variables}

    def start(self) -> None:
        with (log := self.directory / "log").open("ab") as file:
            self.process = subprocess.Popen(
                self.argv, cwd=self.directory, env=self.environment, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )
        wait_for_port(self.port, self.process, log)


class Azurite(Emulator):
    """Azurite with the account `rainband`. npm installs it on the first use, into ~/.cache."""

    def __init__(self) -> None:
        home = SERVERS / f"azurite-{AZURITE_VERSION}"
        executable = home / "node_modules/.bin/azurite-blob"
        if not executable.exists():
            flags = ["--no-audit", "--no-fund", "--no-update-notifier", "--ignore-scripts", f"--prefix={home}"]
            argv = [program("npm", "npm"), "install", *flags, f"azurite@{AZURITE_VERSION}"]
            done = subprocess.run(argv, capture_output=True, text=True, check=False)
            if done.returncode:
                raise Unavailable(f"npm failed: {done.stderr[-400:]}")
        flags = ["--silent", "--disableTelemetry", "--skipApiVersionCheck", "--blobHost", "127.0.0.1", "--blobPort"]
        super().__init__([str(executable), *flags], AZURITE_ACCOUNTS=f"rainband:{AZURE_KEY}")


class CloudStorageMock(Emulator):
    """The package gcp-storage-emulator, which checks no credentials."""

    def __init__(self) -> None:
        flags = ["--quiet", "--in-memory", "--host", "127.0.0.1", "--port"]
        super().__init__([sys.executable, "-m", "gcp_storage_emulator", "start", *flags])
