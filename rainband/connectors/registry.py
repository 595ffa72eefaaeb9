"""Finds connectors by name, among the built-in ones and the entry points of the installed packages."""

from __future__ import annotations

import logging
from contextlib import suppress
from functools import cache
from pkgutil import resolve_name
from typing import TYPE_CHECKING

from rainband import UsageError
from rainband.connectors.description import Connector

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

log = logging.getLogger(__name__)
GROUP = "rainband.connectors"
# These need no entry point, and no package can take their names.
BUILT_IN = {
    "file": "rainband.connectors.files:CONNECTOR",
    "kafka": "rainband.connectors.kafka:CONNECTOR",
    "postgres": "rainband.connectors.database:POSTGRES",
    "sqlite": "rainband.connectors.database:SQLITE",
    "postgres-changes": "rainband.connectors.postgres:CONNECTOR",
    "sql": "rainband.connectors.database:ANY_DATABASE",
    "redis": "rainband.connectors.redis:CONNECTOR",
    "rabbitmq": "rainband.connectors.rabbitmq:CONNECTOR",
    "mqtt": "rainband.connectors.mqtt:CONNECTOR",
    "webhook": "rainband.connectors.http:WEBHOOK",
    "socket": "rainband.connectors.feeds:SOCKET",
    "sse": "rainband.connectors.feeds:SSE",
    "websocket": "rainband.connectors.feeds:WEBSOCKET",
    "http": "rainband.connectors.http:HTTP",
    "print": "rainband.connectors.printing:CONNECTOR",
}


@cache
def load_built_in() -> dict[str, Connector]:
    return {name: resolve_name(path) for name, path in BUILT_IN.items()}


def connector_names() -> list[str]:
    """Also of those that are broken, because none is loaded."""
    return [*load_built_in(), *sorted(registered().keys() - BUILT_IN.keys())]


def connector_named(name: str) -> Connector:
    """Raises UsageError if no package has registered it, if two have, or if it cannot be loaded."""
    if built_in := load_built_in().get(name):
        return built_in
    entries = registered().get(name)
    if not entries:
        fix = "Install the package that registers it on each host, or name it in the requirements of the topology"
        raise UsageError(f"the connector '{name}' is not installed here", fix)
    if len(entries) > 1:
        raise UsageError(f"{_packages(entries)} each register a connector '{name}'", "Uninstall all but one")
    which = f"the connector '{name}' of the package {_packages(entries)}"
    try:
        connector = entries[0].load()
    except (Exception, SystemExit) as error:
        problem = f"{which} cannot be loaded: {type(error).__name__}: {error}"
        raise UsageError(problem, f"Reinstall it, or correct {entries[0].value}") from error
    if not isinstance(connector, Connector):
        raise UsageError(
            f"{which} is {connector!r:.80}", "Its entry point must refer to a rainband.connectors.Connector"
        )
    return connector


def loaded_connector(name: str) -> Connector:
    """The same, but it also raises UsageError if one of its classes cannot be imported."""
    connector = connector_named(name)
    for role in ("spout", "sink", "table"):
        connector.load(role)
    return connector


def usable_connector(name: str) -> Connector | None:
    """None if it is missing or broken."""
    with suppress(UsageError):
        return loaded_connector(name)
    return None


def usable_connectors() -> dict[str, Connector]:
    """All whose classes can be imported."""
    return {name: connector for name in connector_names() if (connector := usable_connector(name))}


def find_stating_connector(connector: Connector) -> Connector:
    """Return the connector whose `value_form` holds for this one's sink.

    That is the connector itself, unless it states none and its sink derives from one of rainband's.
    """
    if connector.value_form is not None or not connector.sink:
        return connector
    entries = [entry for group in registered().values() for entry in group if entry.module.startswith(f"{GROUP}.")]
    own_connectors: list[Connector] = [*load_built_in().values(), *[entry.load() for entry in entries]]
    for base in connector.load("sink").__mro__:
        for candidate in own_connectors:
            # By name first, so that no other sink is imported.
            has_same_name = candidate.sink.endswith(f":{base.__name__}")
            if candidate.value_form and has_same_name and candidate.load("sink") is base:
                return candidate
    return connector


def warn_if_hidden(name: str) -> None:
    """A query keeps its built-in connector when a package with the same name is installed."""
    if name in BUILT_IN and (entries := registered().get(name)):
        log.warning("the connector '%s' is built in; the one from %s is ignored", name, _packages(entries))


@cache
def registered() -> dict[str, list[EntryPoint]]:
    """The entry points by their names, which have no case in SQL."""
    from importlib.metadata import entry_points  # slow to import

    try:
        entries = list(entry_points(group=GROUP))
    except Exception:  # the metadata of one package is damaged
        entries = _of_sound_packages()
    found: dict[str, dict[str, EntryPoint]] = {}
    for entry in entries:
        found.setdefault(entry.name.lower(), {}).setdefault(entry.value, entry)
    return {name: list(by_value.values()) for name, by_value in found.items()}


def _of_sound_packages() -> list[EntryPoint]:
    from importlib.metadata import distributions

    entries: list[EntryPoint] = []
    for package in distributions():
        with suppress(Exception):
            entries += package.entry_points.select(group=GROUP)
    return entries


def _packages(entries: list[EntryPoint]) -> str:
    return " and ".join(sorted([entry.dist.name if entry.dist else entry.module for entry in entries]))
