"""Loads the pickles that a job has stored while its file had another module name: see `topology/job_files.py`."""

from __future__ import annotations

import io
import pickle
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple


def make_loads(renames: Mapping[str, str]) -> Callable[[bytes], Any]:
    return RenamingLoads(renames) if renames else pickle.loads


class RenamingLoads(NamedTuple):
    """`pickle.loads` that translates module names."""

    renames: Mapping[str, str]

    def __call__(self, data: bytes) -> Any:
        loader = _Loader(io.BytesIO(data))
        loader.renames = self.renames
        return loader.load()


class _Loader(pickle.Unpickler):
    renames: Mapping[str, str]

    def find_class(self, module: str, name: str) -> Any:
        return super().find_class(self.renames.get(module, module), name)
