"""Finds the files of a module without importing it, or the packages around it."""

from __future__ import annotations

import importlib.util
import pkgutil
import sys
from pathlib import Path


def find_module(name: str) -> tuple[Path | None, list[str]]:
    """Return the file of a module, and the folders of its submodules. A namespace package has only folders."""
    if name in sys.modules:
        attributes = getattr(sys.modules[name], "__dict__", {})
        file = attributes.get("__file__")
        return Path(file).absolute() if isinstance(file, str) else None, list(attributes.get("__path__") or ())
    if parent := name.rpartition(".")[0]:
        specs = [finder.find_spec(name) for finder in map(pkgutil.get_importer, find_module(parent)[1]) if finder]
    else:
        specs = [importlib.util.find_spec(name)]
    folders: list[str] = []
    for spec in filter(None, specs):
        if spec.has_location and spec.origin:
            return Path(spec.origin).absolute(), list(spec.submodule_search_locations or ())
        folders += spec.submodule_search_locations or ()
    return None, folders
