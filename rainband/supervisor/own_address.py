"""Chooses the address on which a supervisor's workers listen, if `supervisor.host` does not, and follows it."""

from __future__ import annotations

import logging
import socket
import threading
from collections.abc import Sequence
from contextlib import suppress

from rainband.core.config.settings import Config
from rainband.messaging.zeromq.own_address import is_lost
from rainband.messaging.zeromq.resolver import get_resolver
from rainband.messaging.zeromq.sockets import find_loopback_problem, is_loopback, split_address

RETRY_S = 1.0

logger = logging.getLogger("rainband.supervisor")


def choose_host(config: Config) -> str:
    """Return `supervisor.host` or, with a key and without that setting, the address from which Nimbus is reached.

    Waits while there is no route to Nimbus, as during a boot, because another address would restart all workers.
    """
    configured: str = config["supervisor.host"]
    if "supervisor.host" in config.explicit or not config["keys.dir"]:
        if problem := find_loopback_problem("supervisor.host", configured):
            logger.warning("%s. %s", *problem)
        return configured
    seeds = config["nimbus.seeds"]
    if not (addresses := find_addresses_towards(seeds)):
        logger.warning("waiting for a route to Nimbus at %s. To start without one, set supervisor.host", seeds[0])
    while not addresses:
        threading.Event().wait(RETRY_S)
        addresses = find_addresses_towards(seeds)
    return next((address for address in addresses if not is_loopback(address)), configured)


def find_addresses_towards(seeds: Sequence[str]) -> list[str]:
    """Return this machine's address on each route to the seeds, IPv4 first for each seed. Nothing is sent."""
    addresses = []
    for seed in seeds:
        with suppress(OSError, UnicodeError):
            for family, kind, _, _, target in sorted(socket.getaddrinfo(*split_address(seed), type=socket.SOCK_DGRAM)):
                with suppress(OSError), socket.socket(family, kind) as probe:
                    probe.connect(target)
                    addresses.append(probe.getsockname()[0])
    return addresses


class ChosenAddress:
    """Finds the successor of an address that `choose_host` has chosen. No method waits for a name server."""

    def __init__(self, seeds: Sequence[str]) -> None:
        self._seeds = [(get_resolver().find(host.strip("[]")), port) for host, port in map(split_address, seeds)]

    def find_new_address(self, ip: str) -> str:
        """Return the address from which Nimbus is reached now, or '' while `ip` exists or there is no route."""
        if not is_lost(ip):
            return ""
        targets = []
        for name, port in self._seeds:
            get_resolver().refresh(name, RETRY_S)
            targets += [f"[{address}]:{port}" if ":" in address else f"{address}:{port}" for address in name.addresses]
        return next((address for address in find_addresses_towards(targets) if not is_loopback(address)), "")
