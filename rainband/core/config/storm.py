"""The fate of each of Storm's settings: it is translated, ignored, or refused because it would protect a cluster."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection, Mapping
from functools import cache
from pathlib import Path
from typing import Any

from rainband.core.config.options import APP, DEFAULTS, OPTIONS
from rainband.core.config.resources import (
    CPU,
    MEMORY,
    OFFERED,
    are_amounts,
    is_amount,
)
from rainband.core.config.settings import is_app_key
from rainband.errors import InvalidConfig, did_you_mean

RENAMED = {
    "storm.local.dir": "state.dir",
    "nimbus.thrift.port": "nimbus.port",
    "topology.sleep.spout.wait.strategy.time.ms": "topology.spout.wait.ms",
    "topology.ackers": "topology.acker.executors",
    "drpc.servers": "topology.drpc.servers",
}
PROTECTS = re.compile(
    r"(^\w+\.authorizer|^(ui|logviewer|drpc\.http)\.filter|\.auth\.(user|password|scheme|payload|method|login\.config)"
    r"|\.authentication|\.(ssl|tls)\.enable|\.use\.tls|\.(https|tls)\.port|\.thrift\.transport|\.as\.user|ACL"
    r"|\.acl|\.acl\.validation\.enabled|\.(admins|users|groups)|\.auto-credentials|\.keytab|\.principal"
    r"|\.(autocredential\.plugins|credential\.renewers)\.classes)$"
)
PENDING = "topology.max.spout.pending"
# Each has the key for percents of a core, those for megabytes, and the one for named resources.
LOADS = (
    "topology.component.cpu.pcore.percent",
    "topology.component.resources.onheap.memory.mb",
    "topology.component.resources.offheap.memory.mb",
    "topology.component.resources.map",
)
CAPACITIES = ("supervisor.cpu.capacity", "supervisor.memory.capacity.mb", "supervisor.resources.map")


@cache
def storm_keys() -> frozenset[str]:
    """The keys of Storm 0.9 to 2.8."""
    return frozenset(Path(__file__).with_name("storm_keys.txt").read_text().split())


def is_only_storms(key: str) -> bool:
    return key not in OPTIONS and key in storm_keys()


def is_storm_file(values: Mapping[str, object]) -> bool:
    return any(map(is_only_storms, values)) or values.get(PENDING, 0) is None


def file_settings(values: Mapping[str, Any], where: str) -> tuple[dict[str, Any], list[str]]:
    """A storm.yaml as our settings, and the keys that are ignored. Raises InvalidConfig. Unknown keys stay."""
    _refuse_protection(values, where)
    if unknown := [key for key in values if key not in OPTIONS and key not in storm_keys() and not is_app_key(key)]:
        fix = did_you_mean(unknown[0], [*OPTIONS, *sorted(storm_keys())]) or "Put your own settings under 'app'"
        others = f"; also unknown: {', '.join(map(repr, unknown[1:]))}" if unknown[1:] else ""
        raise InvalidConfig(f"unknown config key {unknown[0]!r} ({where}){others}", fix)
    settings = _renamed(values)
    if "nimbus.host" in settings:  # where to connect, and not where to listen
        settings.setdefault("nimbus.seeds", [settings.pop("nimbus.host")])
    if values.get("nimbus.thrift.port"):
        settings.setdefault("nimbus.seeds", ["127.0.0.1"])
    settings = _take_zookeeper(settings, where) | settings
    if offered := resources_in(settings, CAPACITIES):
        # An invalid capacity stays, so that the notice of ignored settings names it.
        taken = [key for key in CAPACITIES if key in settings and resources_in({key: settings[key]}, CAPACITIES)]
        settings = {OFFERED: offered} | {key: value for key, value in settings.items() if key not in taken}
    ignored = sorted(filter(is_only_storms, settings))
    return {key: value for key, value in settings.items() if key not in ignored}, ignored


def topology_settings(values: Mapping[str, Any], scopes: Collection[str]) -> dict[str, Any]:
    """The config of a Storm topology or component. Keys that are no settings of these scopes go under `app`."""
    own = values.get(APP)
    settings: dict[str, Any] = {}
    app = dict(own) if isinstance(own, Mapping) else {}
    for key, value in _renamed(values).items():
        if key != APP and key in OPTIONS and OPTIONS[key].scope in scopes:
            is_number = isinstance(value, str) and value.isdecimal() and OPTIONS[key].kind in ("int", "float")
            settings[key] = int(value) if is_number else value
        elif key != APP or not isinstance(own, Mapping):
            app[key] = value
    return settings | {APP: app} if app else settings


def resources_in(values: Mapping[str, Any], keys: tuple[str, ...]) -> dict[str, float]:
    """The LOADS or CAPACITIES in our units. Invalid amounts, such as Flux's -1, count as not given."""
    percent, *memory, named = [_unquote(values.get(key)) for key in keys]
    found = dict(named) if are_amounts(named) else {}
    if is_amount(percent):
        found[CPU] = percent / 100
    if megabytes := list(filter(is_amount, memory)):
        found[MEMORY] = sum(megabytes)
    return found


def _unquote(value: Any) -> Any:
    """Convert a number that a template has put in quotes, also in a mapping of amounts."""
    if isinstance(value, Mapping):
        return {name: _unquote(amount) for name, amount in value.items()}
    if isinstance(value, str):
        with contextlib.suppress(ValueError):
            return float(value)
    return value


def with_ports(settings: dict[str, Any]) -> dict[str, Any]:
    """The settings, in which seeds without a port have that of Nimbus."""
    if "nimbus.seeds" not in settings:
        return settings
    port = settings.get("nimbus.port") or DEFAULTS["nimbus.port"]
    return settings | {"nimbus.seeds": tuple(_addresses(settings["nimbus.seeds"], port))}


def _addresses(hosts: Collection[object], port: object) -> list[str]:
    return [str(host) if ":" in str(host) else f"{host}:{port}" for host in hosts]


def _renamed(values: Mapping[str, Any]) -> dict[str, Any]:
    """In Storm, null means the default, and so does 0 for the pending limit."""
    given = {key: value for key, value in values.items() if value is not None or key not in storm_keys()}
    if given.get(PENDING) == 0:
        del given[PENDING]
    return {RENAMED.get(key, key): value for key, value in given.items() if RENAMED.get(key) not in given}


def _refuse_protection(values: Mapping[str, Any], where: str) -> None:
    def is_on(value: object) -> bool:
        return bool(value) and value not in (-1, "NONE") and not str(value).endswith(".SimpleTransportPlugin")

    if keys := [key for key, value in values.items() if is_only_storms(key) and PROTECTS.search(key) and is_on(value)]:
        raise InvalidConfig(
            f"Storm's authentication and encryption do not work here: {', '.join(keys)} ({where})",
            "Remove them, and protect the cluster with rainband keygen, rainband token and nimbus.zookeeper.auth.file",
        )


def _take_zookeeper(settings: dict[str, Any], where: str) -> dict[str, Any]:
    servers = settings.pop("storm.zookeeper.servers", None)
    if not servers:
        return {}
    port, session_ms = settings.pop("storm.zookeeper.port", 2181), settings.pop("storm.zookeeper.session.timeout", 0)
    for name, value in (("port", port), ("session.timeout", session_ms)):
        if not str(value).isdecimal():
            raise InvalidConfig(f"'storm.zookeeper.{name}' cannot be {value!r:.80} ({where})", "Use a whole number")
    hosts = _addresses(servers if isinstance(servers, list) else str(servers).replace(",", " ").split(), port)
    # Not Storm's own root, so that both can run while a team moves.
    root = "-".join(["rainband", *filter(None, str(settings.pop("storm.zookeeper.root", "/storm")).split("/"))])
    found: dict[str, Any] = {"nimbus.state": f"zookeeper://{','.join(hosts)}/{root}"}
    if session_ms:
        found["nimbus.zookeeper.session.secs"] = min(60.0, max(2.0, int(session_ms) / 1000))
    return found
