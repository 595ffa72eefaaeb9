"""Flushes the files that a closed component has left open. Neither `os._exit` nor the garbage collector does that."""

from __future__ import annotations

import csv
import gc
import inspect
import io
import os
import sys
import tempfile
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import wraps
from types import BuiltinMethodType
from typing import Any

FILES = (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom)
WRITERS = (type(csv.writer(io.StringIO())), csv.DictWriter, BuiltinMethodType, tempfile._TemporaryFileWrapper)
HOLDERS = (dict, defaultdict, OrderedDict, list, tuple, set, *WRITERS)
OBJECTS_MAX = 20_000  # per attribute, so that a large model or cache does not delay the stop
HOLDER_BYTES_MAX = 1 << 20


def flush_after(callback: Callable[[], Any], component: object) -> Callable[[], Any]:
    """Wrap a component's last callback, so that its files are flushed afterwards, even if the callback raises."""

    def close() -> Any:
        with flushing(component):
            return callback()

    async def close_async() -> Any:
        with flushing(component):
            return await callback()

    return wraps(callback)(close_async if inspect.iscoroutinefunction(callback) else close)


@contextmanager
def flushing(component: Any) -> Iterator[None]:
    try:
        yield
    finally:
        owners = [component]
        if type(component).__module__.startswith("rainband.streams.") and hasattr(component, "hooks"):
            owners += [hook.__self__ for hook in component.hooks("__call__") if inspect.ismethod(hook)]
        with ExitStack() as flushes:  # a file that fails does not stop the others
            for file in {file for owner in owners for file in find_files(owner)}:
                flushes.callback(file.flush)


def find_files(owner: object) -> Iterator[io.IOBase]:
    """Yield the open regular files in its attributes. It checks exact types, as `isinstance` would wake a proxy."""
    for attribute in [*getattr(owner, "__dict__", {}).values(), *gc.get_referents(owner)]:  # the latter has its slots
        reached = [attribute]
        for value in reached:  # which grows
            if type(value) in FILES:
                with suppress(AttributeError, OSError, ValueError):  # it is closed, detached or in memory
                    if value.writable() and os.path.isfile(value.fileno()):
                        yield value
            elif type(value) in HOLDERS and len(reached) < OBJECTS_MAX and sys.getsizeof(value) < HOLDER_BYTES_MAX:
                reached += gc.get_referents(value)
