"""What workers import: the user's directory, `topology.packages` and `topology.worker.imports`.

They come before installed packages, but behind the standard library.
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

from rainband.config.settings import Config
from rainband.errors import InvalidTopology, UsageError
from rainband.topology.job_files import find_module
from rainband.topology.plan import Plan

WORKER_IMPORTS = "topology.worker.imports"
PACKAGES = "topology.packages"
PACKAGES_FOLDER = ".rainband-packages"  # an import folder in code/
LOADERS = (
    (ExtensionFileLoader, EXTENSION_SUFFIXES),
    (SourceFileLoader, SOURCE_SUFFIXES),
    (SourcelessFileLoader, BYTECODE_SUFFIXES),
)


class UserModules(FileFinder):
    """Finds the modules of a directory, except those that have the name of a standard library module."""

    def find_spec(self, fullname: str, target: ModuleType | None = None) -> ModuleSpec | None:
        return None if fullname in sys.stdlib_module_names else super().find_spec(fullname, target)


def add_to_path(directory: str) -> None:
    """Make `directory` the first entry of sys.path."""
    sys.path.insert(0, directory)
    sys.path_importer_cache[directory] = UserModules(directory, *LOADERS)
    importlib.invalidate_caches()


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


def is_packaged(module: str, plan: Plan) -> bool:
    return any(f"{module}.".startswith(f"{name}.") for name in Config(plan.config)[PACKAGES])


def find_outermost(module: str) -> str:
    """Return the outermost package around a module that is not a namespace, or else the module."""
    parents = [module[:end] for end, character in enumerate(module) if character == "."]
    return next((parent for parent in parents if find_module(parent)[0]), module)


def list_package_files(plan: Plan) -> dict[str, Path]:
    """Return the files of `topology.packages` by their names in the upload. Raises UsageError or Refused."""
    from rainband.packaging.located import is_taken
    from rainband.packaging.project import project_files

    files: dict[str, Path] = {}
    for name in Config(plan.config)[PACKAGES]:
        is_valid = all(map(str.isidentifier, name.split("."))) and not is_taken(name.partition(".")[0])
        file, folders = find_module(name) if is_valid else (None, [])
        place = f"{PACKAGES_FOLDER}/{name.replace('.', '/')}"
        if folders := list(filter(os.path.isdir, folders)):
            for folder in reversed(folders):  # of a namespace's folders, the first takes precedence
                files |= {f"{place}/{relative}": path for relative, path in project_files(Path(folder))}
        elif file is not None and file.is_file():
            files[place + "".join(file.suffixes)] = file
        else:
            fix = "List the import names of your own packages, such as shop, and make sure that they import here"
            raise UsageError(f"{PACKAGES}: there is no package {name!r:.80} to upload", fix)
        if not is_packaged(outermost := find_outermost(name), plan):
            raise UsageError(f"{PACKAGES}: {name} is only a part of the package {outermost}", f"List {outermost}")
    return files
