"""Real servers for a trial on this machine, with all data in a temporary directory."""

from __future__ import annotations

import contextlib
import random
import socket

PORTS = range(2000, 6600)  # below those that supervisors choose, and those that the system hands out


class Unavailable(Exception):
    """Why a server cannot be started here."""


def free_port() -> int:
    """A free TCP port on loopback. No other caller gets it while this process lives, even if its server is down."""
    for port in random.SystemRandom().sample(PORTS, len(PORTS)):
        with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as claim, socket.socket() as probe:
            claim.bind(("127.0.0.1", port))
            probe.bind(("127.0.0.1", port))
            claim.detach()  # the UDP port of that number stays open, as a lock between processes
            return port
    raise Unavailable("no port is free")
