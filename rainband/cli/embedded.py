"""The cluster that `up` and `edit` start on this machine."""

from __future__ import annotations

import contextlib
import json
import math
import os
from collections.abc import Iterator
from typing import TYPE_CHECKING

from rainband.cli.text.output import one_line, print_note
from rainband.errors import RainbandError, UsageError

if TYPE_CHECKING:
    from rainband.core.config.settings import Config
    from rainband.drpc.server import DRPCServer
    from rainband.supervisor.embedded import EmbeddedCluster, Ended

SLOTS_MIN = 4
# `up` sets these itself, and differently for each daemon.
OWN_KEYS = ("state.dir", "nimbus.host", "nimbus.port", "nimbus.seeds", "supervisor.host", "supervisor.slots.ports")


def embedded_cluster(config: Config, supervisors: int, slots: int | None, verbose: bool) -> EmbeddedCluster:
    """The cluster of `up`, not started yet. Raises UsageError."""
    from rainband.core.config.sources import expand_home
    from rainband.supervisor.embedded import EmbeddedCluster

    shared = {key: value for key, value in config.plain().items() if key not in OWN_KEYS}
    slots, ports = shared_ports(config, supervisors, slots)
    return EmbeddedCluster(
        expand_home(config["state.dir"]).resolve(),
        supervisors=supervisors,
        slots=slots,
        host=config["nimbus.host"],
        port=config["nimbus.port"],
        slot_ports=ports,
        settings=shared,
        verbose=verbose,
    )


@contextlib.contextmanager
def served_calls(config: Config, as_json: bool) -> Iterator[DRPCServer | None]:
    """Run the server for served functions inside this block. Yields None if the settings name one that runs elsewhere.

    If it cannot start, this prints why and yields None too. The cluster runs anyway.
    """
    from rainband.drpc.embedded import SERVERS, StandbyServer, take_named_address

    def announce(address: str) -> None:
        print_note(json.dumps({"drpc": address}) if as_json else f"calls       {address}/drpc/FUNCTION")

    try:
        server = take_named_address(config) if SERVERS in config.explicit else StandbyServer(config, announce)
    except RainbandError as error:
        server = None
        print_note(f"there is no DRPC server: {error}")
    with server or contextlib.nullcontext():
        yield server


def shared_ports(config: Config, supervisors: int, slots: int | None) -> tuple[int, tuple[int, ...]]:
    """The slots per supervisor, and the ports for all slots: () for any free ones. Raises UsageError for too few."""
    ports: tuple[int, ...] = tuple(config.explicit.get("supervisor.slots.ports", ()))
    if not ports:
        cores = os.process_cpu_count() or 1
        return slots or max(SLOTS_MIN, math.ceil(cores / supervisors)), ()
    slots = slots or max(1, len(ports) // supervisors)
    if len(ports) < supervisors * slots:
        needed = f"{supervisors} supervisor(s) with {slots} slot(s)"
        fix = "Add ports, or reduce --supervisors or --slots"
        raise UsageError(f"supervisor.slots.ports has {len(ports)} ports, too few for {needed}", fix)
    return slots, ports


def report_end(end: Ended, as_json: bool) -> None:
    """Report on stderr that a daemon has ended and will be restarted."""
    if as_json:
        print_note(json.dumps({"ended": end.name, "pid": end.pid, "cause": end.cause, "restart_s": end.wait_s}))
        return
    when = f"in {end.wait_s:g} s" if end.wait_s else "now"
    print_note(one_line(f"{end.name} (pid {end.pid}) died: {end.cause}; restarting it {when}"))
