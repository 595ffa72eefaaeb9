"""Unpickles what an earlier release has pickled, although modules of rainband have moved since.

Each line of moved_modules.txt has an old name and today's. No line may be deleted, because state and dead letters can
keep any object. Some modules cannot move at all: see `STORED_MODULES` in tests/test_layering.py.
"""

from __future__ import annotations

import io
import pickle
import sys
from functools import cache, partial
from importlib import import_module
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import ModuleType
from typing import Any, cast


def unpickle(data: bytes) -> Any:
    """`pickle.loads` for stored values. Hardly any names a moved module, so only those pay for the table."""
    try:
        return pickle.loads(data)
    except ModuleNotFoundError:
        return unpickle_component(data)


def unpickle_component(data: bytes) -> Any:
    """`pickle.loads` for spouts and bolts, most of which name a module of rainband."""
    return MovedUnpickler(io.BytesIO(data)).load()


def current_module(name: str) -> str:
    """Return today's name of a module."""
    return _read_moves().get(name, name) if name.startswith("rainband.") else name


class MovedUnpickler(pickle.Unpickler):
    """Finds classes and functions in the modules that have them today."""

    def find_class(self, module: str, name: str) -> Any:
        # A script that has `import rainband` and reads `context.config` is pickled with the module of that name.
        if (module, name) == ("cloudpickle.cloudpickle", "subimport"):
            return _import_current
        return super().find_class(current_module(module), name)


def allow_old_imports() -> None:
    """Let this process import moved modules by their old names, for pickles that another library loads."""
    if _OLD_NAMES not in sys.meta_path:
        sys.meta_path.insert(0, _OLD_NAMES)  # first, because a checkout may have kept the empty folder of a package


class _OldNameImporter:
    """Imports an old name as an empty package that looks up its attributes in the module of today."""

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        return ModuleSpec(name, cast(Any, self), is_package=True) if current_module(name) != name else None

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__getattr__"] = partial(getattr, _import_current(module.__name__))


_OLD_NAMES = _OldNameImporter()


def _import_current(name: str) -> ModuleType:
    return import_module(current_module(name))


@cache
def _read_moves() -> dict[str, str]:
    lines = Path(__file__).with_name("moved_modules.txt").read_text().splitlines()
    return dict(line.split() for line in lines)
