"""Hints for common mistakes whose error message does not suggest the fix. Pure."""

from __future__ import annotations

import inspect
from collections.abc import Collection, Mapping

from rainband.topology.tuples import Tuple


def of_error(error: BaseException, in_copy: bool) -> str:
    """A hint for an error that Python raised in user code, or '' if its message is enough.

    `in_copy` says that the process runs in a copy of the code's directory, as workers on a cluster do.
    """
    if isinstance(error, AttributeError) and isinstance(error.obj, Tuple):
        return f'Read a field of a tuple with tup["{error.name}"]'
    if in_copy and isinstance(error, FileNotFoundError) and is_relative(error.filename):
        return "Workers run in a copy of the code's directory, without ignored files: give an absolute path"
    return ""


def of_value(value: object) -> str:
    """A hint for a value that was emitted but cannot be sent, or ''."""
    if isinstance(value, Tuple):
        return "Emit tup.values, not tup"
    if inspect.isawaitable(value):
        return "Write await before the call that returned it"
    if isinstance(value, Mapping) and not isinstance(value, dict):
        return "Write dict(...) around it"
    # Not for arrays and tables: the list of a table may be the names of its columns.
    is_collection = isinstance(value, Collection) and not hasattr(value, "shape")
    if inspect.isgenerator(value) or (is_collection and not isinstance(value, (dict, list, tuple, set, frozenset))):
        return "Write list(...) around it"
    return ""


def is_relative(path: object) -> bool:
    return isinstance(path, str) and path != "" and not path.startswith("/")
