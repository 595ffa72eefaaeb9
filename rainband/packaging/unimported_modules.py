"""Finds the project's modules that `submit` has imported, but that workers will not import.

Workers import only `topology.worker.imports`, the modules that the pickles of components name, and what these import.
"""

from __future__ import annotations

import ast
import sys
import traceback
import warnings
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib.util import resolve_name
from pathlib import Path
from types import FrameType

from rainband.packaging.imports import worker_imports
from rainband.packaging.module_paths import MAIN_GUARDS, is_installed, is_taken
from rainband.topology.graph import Topology

NEVER_TRUE = (*MAIN_GUARDS, "TYPE_CHECKING", "typing.TYPE_CHECKING")


class ImportLog:
    """Which module's body has caused the first import of another. This includes imports by name, such as Django's."""

    def __init__(self) -> None:
        self.imported_by: dict[str, set[str]] = defaultdict(set)

    def find_spec(self, name: str, path: object, target: object = None) -> None:
        bodies = (frame for frame, _ in traceback.walk_stack(sys._getframe()) if _is_being_imported(frame))
        importer = next((frame.f_globals.get("__name__", "") for frame in bodies), "")
        self.imported_by[importer].add(name)


def _is_being_imported(frame: FrameType) -> bool:
    caller = frame.f_back.f_code.co_filename if frame.f_back else ""
    return frame.f_code.co_name == "<module>" and "importlib" in caller


@contextmanager
def recording_imports() -> Iterator[ImportLog]:
    sys.meta_path.insert(0, log := ImportLog())
    try:
        yield log
    finally:
        sys.meta_path.remove(log)


def modules_left_behind(topology: Topology, project: Path, log: ImportLog) -> list[str]:
    """The sorted names of the modules in `project` that `log` has seen, and that workers do not reach."""
    files = {name: file for names in log.imported_by.values() for name in names if (file := _file_in(project, name))}
    reached = {"", "__main__"}
    waiting = [*topology._imported_modules(), *worker_imports(topology.plan)]
    while waiting:
        name = waiting.pop()
        if name not in reached:
            reached.add(name)
            waiting += [name.rpartition(".")[0], *log.imported_by.get(name, ())]
            if name in files:  # the log lacks what another module had imported before it
                with suppress(OSError, SyntaxError, ValueError), warnings.catch_warnings(action="ignore"):
                    waiting += _imports_in(ast.parse(files[name].read_bytes()), sys.modules[name].__package__)
    return sorted(files.keys() - reached)


def _file_in(project: Path, module: str) -> Path | None:
    file = getattr(sys.modules.get(module), "__file__", None)
    if not isinstance(file, str) or is_taken(module.partition(".")[0]):
        return None
    return Path(file) if Path(file).is_relative_to(project) and not is_installed(Path(file)) else None


def _imports_in(node: ast.AST, package: str | None, is_in_class: bool = False) -> Iterator[str]:
    """Methods count, because workers call them. Functions do not, because one of them may be `topology()`."""
    if isinstance(node, ast.Import):
        yield from (alias.name for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        with suppress(ImportError):
            parent = resolve_name("." * node.level + (node.module or ""), package)
            yield from (f"{parent}.{alias.name}" for alias in node.names)
    elif is_in_class or not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        skipped = node.body if isinstance(node, ast.If) and ast.unparse(node.test) in NEVER_TRUE else []
        for child in ast.iter_child_nodes(node):
            if child not in skipped and not isinstance(child, ast.expr):
                yield from _imports_in(child, package, is_in_class or isinstance(node, ast.ClassDef))
