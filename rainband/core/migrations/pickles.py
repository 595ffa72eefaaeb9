"""Unpickles what an earlier release has pickled, although modules of rainband have moved since.

Each line of moved_modules.txt has an old name and today's. No line may be deleted, because state and dead letters can
keep any object. Some modules cannot move at all: see `STORED_MODULES` in tests/test_layering.py.
"""

from __future__ import annotations

import io
import pickle
from functools import cache
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any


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


def _import_current(name: str) -> ModuleType:
    return import_module(current_module(name))


@cache
def _read_moves() -> dict[str, str]:
    lines = Path(__file__).with_name("moved_modules.txt").read_text().splitlines()
    return dict(line.split() for line in lines)
