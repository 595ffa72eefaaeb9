"""The Unix sockets through which the workers of a cluster with a local key reach each other.

Any user can listen on the TCP port of a dead worker, and would get whatever its peers send. But only the cluster's own
user can enter the folder of these sockets, so they need neither a password nor encryption.
"""

from __future__ import annotations

import hashlib
import hmac
import os
import stat
from contextlib import suppress
from pathlib import Path

import zmq

from rainband.errors import NotAllowed, Refused
from rainband.messaging.keys import Keys
from rainband.messaging.zeromq.sockets import Socket

# Not TMPDIR: it may differ between supervisors, and the path of a socket has at most 103 bytes on macOS.
PARENT = Path("/tmp")
NAME_LENGTH = 20
USE_KEYGEN = "run: rainband keygen DIRECTORY, and start every process with keys.dir set to it"


class LocalSockets:
    """The folder of one user and key, with a socket for each `host:port` at which a process listens."""

    def __init__(self, keys: Keys) -> None:
        digest = hmac.new(keys.secret, b"rainband sockets %d" % os.geteuid(), "sha256").hexdigest()
        self.folder = PARENT / f"rainband-{digest[:NAME_LENGTH]}"

    def find_path(self, address: str) -> Path:
        """Return the socket's path. It is a digest, because peers choose their own addresses."""
        return self.folder / hashlib.sha256(address.encode()).hexdigest()[:NAME_LENGTH]

    def find_endpoint(self, address: str) -> str:
        return f"ipc://{self.find_path(address)}"

    def has_socket(self, address: str) -> bool:
        return os.path.exists(self.find_path(address))

    def listen(self, socket: Socket, address: str) -> None:
        """Bind `socket`, which replaces that of a dead process. Raises NotAllowed or Refused.

        The caller must hold the TCP port of `address`, so that no living process can have the same path.
        """
        try:
            with suppress(FileExistsError):
                self.folder.mkdir(0o700)
            found = self.folder.lstat()
            if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.geteuid() or found.st_mode & 0o077:
                raise NotAllowed(f"{self.folder} is not a private folder of this user", f"Remove it, or {USE_KEYGEN}")
            socket.bind(self.find_endpoint(address))
        except (OSError, zmq.ZMQError) as error:
            fix = f"Make {PARENT} writable, or {USE_KEYGEN}"
            raise Refused(f"cannot listen in {self.folder}: {error.strerror}", fix) from None

    def remove(self, address: str) -> None:
        """Delete the socket's file. Call it before the TCP port is released, after which it may be a successor's."""
        with suppress(OSError):
            self.find_path(address).unlink()
