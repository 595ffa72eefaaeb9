"""Finds the files of a project that a `lazy import` will load, without running any of them."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from rainband.packaging.module_paths import is_installed
from rainband.packaging.source_scan import scan_source
from rainband.packaging.variable_scan import resolve_imports
from rainband.topology.code.module_files import find_module


def find_lazy_files(root: Path) -> Iterator[Path]:
    """Yield the files below `root` of the lazy modules that are not loaded yet, and of those that they import."""
    names = sorted(getattr(sys, "lazy_modules", ()))
    seen = {"", *sys.modules}
    for name in names:  # which grows
        if name in seen:
            continue
        seen.add(name)
        names.append(package := name.rpartition(".")[0])
        with suppress(OSError, ImportError, ValueError):
            path, folders = find_module(name)
            if path is not None and path.is_relative_to(root) and not is_installed(path):
                yield path
                names += resolve_imports(scan_source(path.read_bytes()).imports, name if folders else package)
