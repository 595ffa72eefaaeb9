"""Selects the files of the packages that `topology.packages` names. They are uploaded besides the project."""

from __future__ import annotations

import os
from pathlib import Path

from rainband.core.config.settings import Config
from rainband.errors import UsageError
from rainband.topology.code.module_files import find_module
from rainband.topology.plan import Plan

PACKAGES = "topology.packages"
PACKAGES_FOLDER = ".rainband-packages"  # an import folder in code/


def is_packaged(module: str, plan: Plan) -> bool:
    return any(f"{module}.".startswith(f"{name}.") for name in Config(plan.config)[PACKAGES])


def find_outermost(module: str) -> str:
    """Return the outermost package around a module that is not a namespace, or else the module."""
    parents = [module[:end] for end, character in enumerate(module) if character == "."]
    return next((parent for parent in parents if find_module(parent)[0]), module)


def list_package_files(plan: Plan) -> dict[str, Path]:
    """Return the files by their names in the upload. Raises UsageError, and what `project_files` raises."""
    from rainband.packaging.module_paths import is_taken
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
