"""Notices that this machine has lost an address, as after a new DHCP lease, and where its name leads now."""

from __future__ import annotations

import errno
import socket

from rainband.messaging.zeromq.outgoing import RETRY_S, is_ip_address
from rainband.messaging.zeromq.resolver import get_resolver
from rainband.messaging.zeromq.sockets import is_loopback


def find_bind_error(ip: str) -> int | None:
    """Return the errno of listening on `ip`, or None if that is possible."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET) as probe:
            probe.bind((ip, 0))
    except OSError as error:
        return error.errno
    return None


def is_lost(ip: str) -> bool:
    """Whether `ip` is not an address of this machine. Other errors, such as too many open files, prove nothing."""
    return find_bind_error(ip) == errno.EADDRNOTAVAIL


class OwnName:
    """The name `host`, for which a process listens on `ip`. No method waits for a name server."""

    def __init__(self, host: str, ip: str) -> None:
        self._ip = ip.removeprefix("::ffff:")
        is_fixed = host == "localhost" or is_ip_address(host.strip("[]"))
        self._name = None if is_fixed else get_resolver().find(host)

    def find_new_address(self) -> str:
        """Return the address that has replaced the old one, or ''.

        While the old one exists, its connections work, whatever the name servers answer.
        """
        if self._name is None or not is_lost(self._ip):
            return ""
        get_resolver().refresh(self._name, RETRY_S)
        ip = next(iter(self._name.addresses), self._ip)  # a new process would listen on the first
        # Without a network, some systems answer with a loopback address, which no peer could reach later.
        if is_loopback(ip) != is_loopback(self._ip) or find_bind_error(ip) is not None:
            return ""
        return ip
