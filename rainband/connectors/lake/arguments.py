"""The arguments that name a table of Iceberg or Delta Lake, for their spouts and sinks."""

from __future__ import annotations

import os
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path

from rainband import UsageError
from rainband.errors.extras import missing_extra

SQLITE = "sqlite:///"


def check_libraries(who: str, library: str, extra: str) -> None:
    """Raise UsageError unless the `library` of a format is installed."""
    for package in library, "pyarrow":
        if find_spec(package) is None:
            raise missing_extra(who, package, extra)


def check_settings(who: str, settings: Mapping[str, object] | None) -> dict[str, str]:
    """Return the settings as text, which both libraries need. Raises UsageError."""
    if not isinstance(settings, Mapping | None):
        raise UsageError(f"{who}: settings is not a dict", 'Write settings={"name": "value"}')
    return {name: str(value).lower() if type(value) is bool else str(value) for name, value in (settings or {}).items()}


def check_delta_path(who: str, path: str | Path) -> str:
    """Return the path that the workers use. Raises UsageError."""
    if not os.fspath(path):
        raise UsageError(f"{who}: path is {path!r:.80}", 'Use a folder, or a URL such as "s3://lake/orders"')
    return _anchor(path)


def check_iceberg_name(who: str, table: str) -> None:
    if not all(table.split(".")):
        raise UsageError(f"{who}: table is {table!r:.80}", 'Use a name such as "shop.orders"')


def qualify(table: str) -> str:
    """Return the name of an Iceberg table with its namespace."""
    return table if "." in table else f"default.{table}"


def make_catalog_settings(url: str, warehouse: str | Path) -> dict[str, str]:
    """Return PyIceberg's properties for these arguments. A catalog other than SQLite's may take names, not paths."""
    given = {"uri": url, "warehouse": str(warehouse)}
    return {name: _anchor(value) if url.startswith("sqlite:") else value for name, value in given.items() if value}


def _anchor(place: str | Path) -> str:
    """A relative path begins where the program was started, because a worker's folder is deleted with its topology."""
    path = str(place).removeprefix(SQLITE)
    if ":" in path or path.startswith(("/", "~")):
        return str(place)
    return str(place).removesuffix(path) + os.path.abspath(path)
