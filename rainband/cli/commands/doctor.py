"""`rainband doctor`: checks whether this machine can run rainband. It changes nothing, and says how to fix problems."""

from __future__ import annotations

import importlib.metadata
import os
import shutil
import socket
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import TYPE_CHECKING, NamedTuple

import click

from rainband.build import HOW_TO_COMPILE, VERSION, compiled, compiled_files
from rainband.cli import options
from rainband.cli.text.output import print_result
from rainband.core.config.settings import Config
from rainband.errors import NotAllowed, RainbandError, Refused

if TYPE_CHECKING:
    from rainband.records.statistics import SupervisorSummary

PORTS_AT_ONCE = 16
PACKAGES = ("pyzmq", "msgspec", "cloudpickle", "psutil", "kazoo", "click", "rich", "pathspec")
DISK_FREE_MIN_BYTES = 1 << 30


class Finding(NamedTuple):
    """The result of a check. `state` is "ok", "warn" (works, but could be better) or "bad" (does not work)."""

    what: str
    state: str
    text: str
    fix: str = ""


@click.command("doctor")
@options.nimbus_option
@options.settings_options
@options.json_option
@options.traceback_option
def doctor_command(seeds: tuple[str, ...], config_file: str | None, settings: tuple[str, ...], as_json: bool) -> int:
    """Check this machine: Python, packages, the build, ports, disk, and whether Nimbus and the hosts respond."""
    config = options.load_config(config_file, settings, nimbus_seeds=list(seeds) or None)
    findings = [finding for check in CHECKS for finding in check(config)]
    for finding in findings:
        fix = f" -> {finding.fix}" if finding.fix else ""
        print_result(as_json, finding._asdict(), f"{finding.state:<4}  {finding.what:<10} {finding.text}{fix}")
    return 1 if any(finding.state == "bad" for finding in findings) else 0


def check_python(config: Config) -> Iterator[Finding]:
    yield Finding("python", "ok", f"{sys.version.split()[0]} at {sys.executable}")


def check_build(config: Config) -> Iterator[Finding]:
    if compiled():
        yield Finding("build", "ok", f"rainband {VERSION}, compiled ({len(compiled_files())} modules)")
    else:
        yield Finding("build", "warn", f"rainband {VERSION}, not compiled: runs slower", HOW_TO_COMPILE)


def check_packages(config: Config) -> Iterator[Finding]:
    for package in PACKAGES:
        try:
            yield Finding("package", "ok", f"{package} {importlib.metadata.version(package)}")
        except importlib.metadata.PackageNotFoundError:
            yield Finding("package", "bad", f"{package} is not installed", f"pip install {package}")
    yield from check_libzmq()


def check_libzmq() -> Iterator[Finding]:
    """Check the C library behind pyzmq, which has its own version."""
    from rainband.messaging.zeromq.sockets import libzmq

    try:
        yield Finding("package", "ok", f"libzmq {libzmq()}")
    except Refused as error:
        yield Finding("package", "bad", error.message, error.fix)


def check_disk(config: Config) -> Iterator[Finding]:
    """Check that the state directory, or the one in which it will be created, is writable and has enough space."""
    from rainband.core.config.sources import expand_home

    state = expand_home(config["state.dir"])
    place = next(path for path in (state, *state.parents) if path.exists())
    if not os.access(place, os.W_OK | os.X_OK):
        yield Finding("disk", "bad", f"cannot write to {state}", "choose another with -c state.dir=DIRECTORY")
        return
    free = shutil.disk_usage(place).free
    state_of = "ok" if free >= DISK_FREE_MIN_BYTES else "warn"
    yield Finding("disk", state_of, f"{state}: {free / 1e9:.1f} GB free", "" if state_of == "ok" else "free some space")
    with tempfile.TemporaryFile(dir=place) as file:
        file.write(b"rainband")
        os.fsync(file.fileno())


def check_hosts(config: Config) -> Iterator[Finding]:
    """Check that the names on which the daemons listen do not resolve to loopback."""
    from rainband.messaging.zeromq.sockets import find_loopback_problem

    for setting in ("nimbus.host", "supervisor.host"):
        if problem := find_loopback_problem(setting, config[setting]):
            yield Finding("host", "warn", *problem)


def check_ports(config: Config) -> Iterator[Finding]:
    """Check that the ports of Nimbus, of the copies and of the slots are free."""
    for name, port in (
        ("nimbus", config["nimbus.port"]),
        ("copies", config["supervisor.copy.port"]),
        *(("slot", port) for port in config["supervisor.slots.ports"]),
    ):
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((config["nimbus.host"], port))
            except OSError:
                yield Finding(
                    "port", "warn", f"{port} ({name}) is in use", "ignore this if rainband uses it, or choose another"
                )
            else:
                yield Finding("port", "ok", f"{port} ({name}) is free")


def check_nimbus(config: Config) -> Iterator[Finding]:
    """Check whether a Nimbus answers. If none does, that may be intended, so it is only a warning."""
    from rainband.client.client import Client
    from rainband.messaging.keys import Keys, cluster_keys, has_own_key

    seeds = options.seeds_of(config)
    try:
        # The doctor changes nothing, so it does not create this user's key.
        keys = cluster_keys(config["keys.dir"]) if config["keys.dir"] or has_own_key() else Keys.generate(is_local=True)
        with Client(*seeds, keys=keys, timeout_s=config["nimbus.client.timeout.secs"]) as client:
            cluster = client.cluster()
    except NotAllowed as error:
        yield Finding("nimbus", "bad", error.message, error.fix)
        return
    except RainbandError:
        yield Finding("nimbus", "warn", f"no Nimbus is responding at {', '.join(seeds)}", "start one: rainband up")
        return
    alive = [s for s in cluster.supervisors if s.alive]
    yield Finding(
        "nimbus",
        "ok",
        f"{cluster.leader} is the leader; {len(alive)} supervisors, {sum(len(s.ports) for s in alive)} slots",
    )
    if len({supervisor.host for supervisor in alive}) > 1:
        yield from check_copy_ports(config, cluster.cluster_id, alive)


def check_copy_ports(config: Config, cluster_id: str, supervisors: Sequence[SupervisorSummary]) -> Iterator[Finding]:
    """Check that this machine reaches the port on which each supervisor takes copies of state files."""
    from rainband.messaging.keys import Keys, key_file
    from rainband.messaging.rpc.copy_client import CopyClient
    from rainband.records.copies import Addressee, CheckCopyPort, Partner

    keys = Keys.load(key_file(config["keys.dir"]))

    def check(supervisor: SupervisorSummary) -> Finding:
        name = supervisor.supervisor
        if not supervisor.copy_port:
            return Finding("copies", "warn", f"{name} takes no copies of state", "upgrade it, or see its log")
        partner = Partner(name, f"{supervisor.host}:{supervisor.copy_port}")
        try:
            with closing(CopyClient(partner, keys)) as client:
                client.call(CheckCopyPort(Addressee(cluster_id, name)))
        except RainbandError as error:
            return Finding("copies", "warn", error.message, "open that port between the supervisors' hosts")
        return Finding("copies", "ok", f"{name} takes copies of state at {partner.address}")

    with ThreadPoolExecutor(PORTS_AT_ONCE) as pool:  # each blocked port takes seconds
        yield from pool.map(check, supervisors)


def check_zookeeper(config: Config) -> Iterator[Finding]:
    """If Nimbus keeps its state in ZooKeeper, check that we can connect, and that others cannot read that state."""
    if "://" not in config["nimbus.state"]:
        return
    from rainband.nimbus.store.opening import CredentialsNotMade, credentials, tls
    from rainband.nimbus.store.zookeeper.check import check

    try:
        session_s = config["nimbus.zookeeper.session.secs"]
        for found in check(config["nimbus.state"], credentials(config, make=False), session_s, tls(config)):
            yield Finding("zookeeper", found.state, found.text, found.fix)
    except CredentialsNotMade as error:
        yield Finding("zookeeper", "warn", error.message, error.fix)
    except RainbandError as error:
        yield Finding("zookeeper", "bad", error.message, error.fix)


CHECKS: tuple[Callable[[Config], Iterator[Finding]], ...] = (
    check_python, check_build, check_packages, check_disk, check_hosts, check_ports, check_zookeeper, check_nimbus,
)  # fmt: skip
