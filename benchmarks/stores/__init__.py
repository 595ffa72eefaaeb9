"""The connectors of stores, beside bare loops. Each module here but the shared ones has `measure(rounds)`."""

from __future__ import annotations

import pkgutil
from importlib import import_module
from typing import Any

SHARED = ("ageing", "cpu", "lakes", "memory")


def names() -> list[str]:
    return [module.name for module in pkgutil.iter_modules(__path__) if module.name not in SHARED]


def compare(rounds: int, only: str = "") -> dict[str, Any]:
    """The figures of the stores in `only`, or of all, by store. Those of a single one come without its name."""
    wanted = only.split(",") if only else names()
    if unknown := [name for name in wanted if name not in names()]:
        raise SystemExit(f"error: there is no store {unknown[0]!r}, only {', '.join(names())}")
    found = {name: import_module(f"{__name__}.{name}").measure(rounds) for name in wanted}
    return found.get(only, found)
