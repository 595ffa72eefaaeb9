"""The files that build a topology, and the module names under which they run.

shop/carts.py is `__main__`, `carts` or `shop.carts`, depending on how it is started, and pickles name its classes
accordingly. Importing an earlier name would fail, or make second classes whose values equal none of the job's.
"""

from __future__ import annotations

import os
import sys
import traceback
from collections.abc import Mapping
from itertools import takewhile
from pathlib import Path

import msgspec

from rainband.core.fingerprints.classes import is_fixed_module
from rainband.topology.code.module_files import find_module


class JobFile(msgspec.Struct, frozen=True):
    """One such file. Each of its names is an end of its path."""

    full_name: str  # with the packages around it, so it is the same in each checkout
    names: tuple[str, ...]  # all that it could have, except those that import another file


def find_job_files() -> dict[str, JobFile]:
    """Describe the user's files that are calling, by their current module names."""
    files: dict[str, JobFile] = {}
    for frame, _ in traceback.walk_stack(sys._getframe()):
        module = str(frame.f_globals.get("__name__"))
        name = getattr(frame.f_globals.get("__spec__"), "name", module)  # which differs under python -m
        file = str(frame.f_globals.get("__file__"))
        is_launcher = bool(files) and "-packages/" in file
        if module not in files and file.endswith(".py") and not is_launcher and not is_fixed_module(name):
            files[module] = _describe(Path(file).resolve(), name)
    return files


def _describe(path: Path, name: str) -> JobFile:
    place = path.parent if path.stem == "__init__" else path.with_suffix("")
    names = [place.name]
    for folder in takewhile(lambda folder: folder.name and "." not in folder.name, place.parents):
        names.append(f"{folder.name}.{names[-1]}")
    packages = list(takewhile(lambda folder: os.path.exists(folder / "__init__.py"), place.parents))
    full_name = names[: max(len(packages), name.count(".")) + 1][-1]
    free = [alias for alias in names if alias[0] != "." and (find_module(alias)[0] or path).resolve() == path]
    return JobFile(full_name, tuple(free))


def find_renames(stored: Mapping[str, str], current: Mapping[str, JobFile]) -> dict[str, str]:
    """Map the earlier module names of the job's files to the current ones. `stored` has the full name of each."""
    renames = {}
    for old, full_name in stored.items():
        same = [module for module, file in current.items() if full_name == file.full_name]
        same = same or [module for module, file in current.items() if full_name in file.names]
        if len(same) == 1 and old != same[0] and old in ("__main__", *current[same[0]].names):
            renames[old] = same[0]
    return renames


def rename_class(name: str, renames: Mapping[str, str]) -> str:
    """Translate a name of the form "module:qualname"."""
    module, colon, qualname = name.partition(":")
    return renames.get(module, module) + colon + qualname
