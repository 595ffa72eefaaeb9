"""Chooses the ports of slots, reserves them while no worker uses them, and finds out which process has one.

A slot's port is the data port of its worker, and stays the same as long as the supervisor keeps its state. While a slot
is empty, the supervisor itself listens there. So another process that tries to use the port fails at once, instead of
blocking a worker later. Nobody listens while a process starts, so chosen ports are also claimed. That keeps other
supervisors and clusters on this machine from choosing them.
"""

from __future__ import annotations

import contextlib
import errno
import random
import socket
from collections.abc import Iterable, Iterator
from pathlib import Path

import psutil

from rainband.core.config.settings import Config
from rainband.errors import Refused, UsageError
from rainband.supervisor.assignment_changes import wanted_by_port
from rainband.supervisor.disk import SupervisorDisk
from rainband.supervisor.processes import ProcessIdentity, found_workers, identify

FIRST_PORT = 6700
HIGHEST_PORT = 65535


def hold_port(host: str, port: int) -> socket.socket | None:
    """A socket that reserves the port until it is closed, or None if the port is not available."""
    try:
        return listen_on(host, port)
    except OSError:
        return None


def listen_on(host: str, port: int) -> socket.socket:
    """A socket that listens there. Raises OSError if another process does, or if it is not allowed."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    listener = socket.socket(family, socket.SOCK_STREAM)
    try:
        # libzmq does the same. Otherwise closing connections of an earlier worker would block the port.
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((host, port))
        # Peers connect before a new worker starts. One that finds the backlog full only tries again after a second.
        listener.listen(socket.SOMAXCONN)
    except OSError:
        listener.close()
        raise
    return listener


def is_free(host: str, port: int) -> bool:
    """Whether we could listen there now."""
    held = hold_port(host, port)
    if held is not None:
        held.close()
    return held is not None


@contextlib.contextmanager
def claimed(ports: Iterable[int]) -> Iterator[None]:
    """Inside the block, `choose_ports` passes over these ports in all processes. Has an effect only on Linux."""
    with contextlib.ExitStack() as claims:
        for port in ports:
            with contextlib.suppress(OSError):
                claims.enter_context(_claim(port))
        yield


def is_claimed(port: int) -> bool:
    try:
        with _claim(port):
            return False
    except OSError as error:
        return error.errno == errno.EADDRINUSE


@contextlib.contextmanager
def _claim(port: int) -> Iterator[None]:
    # An abstract name leaves no file behind, and belongs to a network namespace, like the port.
    with socket.socket(socket.AF_UNIX) as claim:
        claim.bind(f"\0rainband-port-{port}")
        yield


def choose_ports(count: int, host: str, taken: frozenset[int] = frozenset()) -> tuple[int, ...]:
    """`count` free ports, sorted, below the range of automatically assigned ports. Raises Refused if there are too few.
    """
    low = _ephemeral_start()
    candidates = range(FIRST_PORT, low if low > FIRST_PORT + 1000 else HIGHEST_PORT)
    chosen: list[int] = []
    for port in random.Random().sample(candidates, len(candidates)):
        if len(chosen) == count:
            return tuple(sorted(chosen))
        if port not in taken and not is_claimed(port) and is_free(host, port):
            chosen.append(port)
    raise Refused(f"only {len(chosen)} free ports for {count} slots on {host}", "Set supervisor.slots.ports yourself")


def _ephemeral_start() -> int:
    with contextlib.suppress(OSError, ValueError, IndexError):
        return int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    return 32768


def process_on(port: int) -> ProcessIdentity | None:
    """The process that listens on the port, or None if it cannot be found out."""
    with contextlib.suppress(OSError, psutil.Error):
        for connection in psutil.net_connections("tcp"):
            local = connection.laddr
            if connection.status == psutil.CONN_LISTEN and connection.pid and local and local.port == port:
                return identify(connection.pid)
    return None


def describe_holder(port: int) -> str:
    """The process that has the port, for people to read."""
    found = process_on(port)
    if found is None:
        return "another process (the system does not say which)"
    with contextlib.suppress(OSError, SystemError, psutil.Error):
        return f"pid {found.pid} ({psutil.Process(found.pid).name()})"
    return f"pid {found.pid}"


def slot_ports(config: Config, disk: SupervisorDisk, count: int | None) -> tuple[int, ...]:
    """The ports for `count` slots: those used before, and free ones for the rest. Without `count`, all configured ones.

    If `supervisor.slots.ports` is set, the free ones are taken from there, because a firewall may require that. A port
    that another process has taken is given up, unless we have a worker or an assignment there.
    """
    named: tuple[int, ...] = tuple(config["supervisor.slots.ports"])
    if count is None:
        return named
    if count < 1:
        raise UsageError(f"a supervisor cannot have {count} slots", "Use 1 or more")
    allowed = "supervisor.slots.ports" in config.explicit
    if allowed and count > len(named):
        raise UsageError(
            f"{count} slots need {count} ports, but supervisor.slots.ports has {len(named)}", "Add more ports to it"
        )
    host: str = config["supervisor.host"]
    memory = disk.memory
    needed = {*memory.workers, *wanted_by_port(memory.assignments, memory.supervisor)}
    needed |= {found.port for found in found_workers(disk.topologies)}
    if allowed:
        best = sorted(named, key=lambda port: (port not in needed, not is_free(host, port), port not in memory.ports))
        return tuple(best[:count])
    known = tuple([port for port in memory.ports if port in needed or is_free(host, port)])[:count]
    more = choose_ports(count - len(known), host, frozenset(memory.ports)) if count > len(known) else ()
    return (*known, *more)
