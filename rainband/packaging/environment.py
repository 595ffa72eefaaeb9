"""Records the environment variables that a user's modules read on import. Workers import those modules again."""

from __future__ import annotations

import os
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType

from rainband.packaging.module_paths import is_installed, is_taken

# These read on behalf of their caller, as os.getenv, os.environ.get and os.path.expandvars do.
ACCESSORS = (__name__, "os", "collections.abc", "_collections_abc", "posixpath")


@contextmanager
def recording_variables(target: str) -> Iterator[set[str]]:
    """Yields a set that collects the names. The module `target` is the user's even if its package is installed.

    Variables that are unset, or that the user's code sets itself, are left out: workers will see the same.
    """
    package = target.partition(":")[0].partition(".")[0]
    read: set[str] = set()
    assigned: set[str] = set()
    listed: dict[str, str] = {}

    class Recording(os._Environ):  # type: ignore[type-arg]
        def __iter__(self) -> Iterator[str]:
            for name in super().__iter__():
                listed[name] = name
                yield name

        def __getitem__(self, name: str) -> object:
            value = super().__getitem__(name)
            # A copy of the whole environment looks up the very string objects that it has just listed.
            if listed.get(name) is not name and name not in assigned and _is_user_import(package):
                read.add(name)
            return value

        def __setitem__(self, name: str, value: str) -> None:
            super().__setitem__(name, value)
            if _is_user_import(package):
                assigned.add(name)

    # Changing the class also reaches code that holds a reference from `from os import environ`.
    original, os.environ.__class__ = type(os.environ), Recording
    try:
        yield read
    finally:
        os.environ.__class__ = original


def _is_user_import(package: str) -> bool:
    """Whether the caller is the user's code, and one of the user's modules is being imported."""
    stack = [frame for frame, _ in traceback.walk_stack(sys._getframe())]
    caller = next(frame for frame in stack if frame.f_globals.get("__name__") not in ACCESSORS)
    imports = (frame for frame in stack if frame.f_back and "importlib" in frame.f_back.f_code.co_filename)
    return _is_user_code(caller, package) and any(_is_user_code(frame, package) for frame in imports)


def _is_user_code(frame: FrameType, package: str) -> bool:
    top = str(frame.f_globals.get("__name__")).partition(".")[0]
    return not is_taken(top) and (top == package or not is_installed(Path(frame.f_code.co_filename)))
