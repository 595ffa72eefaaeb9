"""Puts a user's directory on the import path, before installed packages but behind the standard library.

If the user has a `select.py`, a later `import select` in rainband or in a package must still get Python's module.
"""

from __future__ import annotations

import importlib
import os
import sys
from importlib.machinery import (
    BYTECODE_SUFFIXES,
    EXTENSION_SUFFIXES,
    SOURCE_SUFFIXES,
    ExtensionFileLoader,
    FileFinder,
    ModuleSpec,
    SourceFileLoader,
    SourcelessFileLoader,
)
from pathlib import Path
from types import ModuleType
from typing import override

from rainband.errors import InvalidTopology
from rainband.topology.plan import Plan

WORKER_IMPORTS = "topology.worker.imports"


class UncachedLoader(SourceFileLoader):
    """Loads a source file without writing its bytecode."""

    @override
    def set_data(self, path: str, data: object, *, _mode: int = 0o666) -> None:
        pass


class UserModules(FileFinder):
    """Finds the modules of a directory, except those that have the name of a standard library module."""

    def __init__(self, directory: str, source_loader: type[SourceFileLoader]) -> None:
        super().__init__(
            directory,
            (ExtensionFileLoader, EXTENSION_SUFFIXES),
            (source_loader, SOURCE_SUFFIXES),
            (SourcelessFileLoader, BYTECODE_SUFFIXES),
        )

    def find_spec(self, fullname: str, target: ModuleType | None = None) -> ModuleSpec | None:
        return None if fullname in sys.stdlib_module_names else super().find_spec(fullname, target)


def add_to_path(directory: str, source_loader: type[SourceFileLoader] = SourceFileLoader) -> None:
    """Make `directory` the first entry of sys.path."""
    sys.path.insert(0, directory)
    sys.path_importer_cache[directory] = UserModules(directory, source_loader)
    importlib.invalidate_caches()


def write_no_bytecode_in(folder: Path) -> None:
    """Import the packages inside `folder` without writing their bytecode. Libraries elsewhere keep theirs."""

    def make_finder(directory: str) -> UserModules:
        if not (os.path.isdir(directory) and Path(directory).resolve().is_relative_to(folder.resolve())):
            raise ImportError(f"{directory} is not in {folder}")  # the next hook takes it
        return UserModules(directory, UncachedLoader)

    sys.path_hooks.insert(0, make_finder)


def remove_from_path(directory: str) -> None:
    """Undo `add_to_path`."""
    if directory in sys.path:
        sys.path.remove(directory)
    sys.path_importer_cache.pop(directory, None)


def worker_imports(plan: Plan) -> list[str]:
    listed = plan.config.get(WORKER_IMPORTS)
    return list(listed) if isinstance(listed, list | tuple) else []


def import_set_up_modules(plan: Plan) -> None:
    """Import what must come before the components, in the listed order. Raises InvalidTopology."""
    for name in worker_imports(plan):
        fix = "List module names, such as myapp.setup, that are in the project or installed on every host"
        if name.endswith(".py"):  # importing it would run the module, and then fail
            raise InvalidTopology(f"{WORKER_IMPORTS}: {name!r} is a file name", fix)
        try:
            importlib.import_module(name)
        except (Exception, SystemExit) as error:
            problem = f"{WORKER_IMPORTS}: cannot import {name!r}: {type(error).__name__}: {error}"
            raise InvalidTopology(problem, fix if isinstance(error, ModuleNotFoundError) else "") from error
