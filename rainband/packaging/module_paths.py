"""Finds the module that a user names by file or by dotted name, and the directory from which it must be imported."""

from __future__ import annotations

import ast
import importlib.util
import sys
import sysconfig
from dataclasses import dataclass
from functools import cache
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path

from rainband.errors import UsageError

MAIN_GUARDS = ("__name__ == '__main__'", "'__main__' == __name__")


@dataclass(frozen=True)
class Located:
    """A module that was found. Messages call it `shown`. With `root` on sys.path, `import module` loads `path`."""

    shown: str
    path: Path
    root: Path
    module: str


def locate(target: str | Path) -> Located:
    """Find a `.py` file, or a module such as `myapp.web` in the current directory or among the installed packages.

    A file is a top-level module, as for `python FILE`. Only a file that imports from the package around it is imported
    as part of that package. Raises UsageError if nothing fits.
    """
    path = Path(target)
    if path.suffix != ".py" and not path.exists() and all(part.isidentifier() for part in str(target).split(".")):
        return _named(str(target))
    if path.is_dir():
        raise UsageError(f"{path} is a directory", "Specify the .py file in it that contains the topology")
    if not path.is_file():
        raise UsageError(f"the file {path} does not exist")
    if path.suffix != ".py":
        raise UsageError(f"{path} is not a .py file")
    if is_taken(path.stem) or "." in path.stem:
        raise UsageError(f"{path} would be imported as '{path.stem}', which is a reserved name", "Rename the file")
    real = path.resolve()
    root, names = real.parent, [real.stem]
    while (root / "__init__.py").is_file() and not is_taken(root.name):
        root, names = root.parent, [root.name, *names]
    if not _imports_from(real, names[0]):
        root, names = real.parent, [real.stem]
    return Located(str(path), real, root, ".".join(names))


def _named(name: str) -> Located:
    here = Path.cwd()
    top = name.partition(".")[0]
    if is_taken(top):
        raise UsageError(f"{name} cannot be a topology's module: '{top}' is a reserved name", "Rename it")
    inside = here.joinpath(*name.split("."))
    for path in (inside / "__init__.py", inside.with_name(inside.name + ".py")):
        if path.is_file():
            return Located(name, path, here, name)
    spec = _installed(name)
    if spec is None or not spec.has_location or spec.origin is None:
        fix = "Run this from the directory above its package, or name the .py file"
        raise UsageError(f"there is no module {name} in {here} or among the installed packages", fix)
    path = Path(spec.origin).resolve()
    return Located(name, path, import_root_of(path, name), name)


def _installed(name: str) -> ModuleSpec | None:
    """Find an installed module. Unlike `importlib.util.find_spec`, this does not import the packages around it."""
    top, *rest = name.split(".")
    try:
        spec = importlib.util.find_spec(top)
    except ValueError:  # a module in sys.modules that was created by hand, and has no spec
        return None
    for part in rest:
        if spec is None or spec.submodule_search_locations is None:
            return None
        spec = PathFinder.find_spec(f"{spec.name}.{part}", spec.submodule_search_locations)
    return spec


def is_taken(name: str) -> bool:
    """Whether a user's module cannot have that name, because Python or rainband needs it."""
    return name == "rainband" or name in sys.stdlib_module_names or name.startswith("__")


def _imports_from(path: Path, package: str) -> bool:
    """Whether a file uses relative imports, or imports from `package` by name."""
    try:
        tree = ast.parse(path.read_bytes())
    except (OSError, SyntaxError, ValueError):
        return False
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom):
            if node.level or str(node.module).partition(".")[0] == package:
                return True
        elif isinstance(node, ast.Import) and any(alias.name.partition(".")[0] == package for alias in node.names):
            return True
    return False


def import_root_of(path: Path, module: str) -> Path:
    """The directory on sys.path from which the module in the file `path` was imported."""
    return path.parents[module.count(".") + (path.name == "__init__.py")]


def is_installed(path: Path) -> bool:
    """Whether a file belongs to Python or to an installed package. Such files must be on every host already."""
    if not {"site-packages", "dist-packages"}.isdisjoint(path.parts):  # also the user's, and the system's
        return True
    return not _find_library_folders().isdisjoint(path.parents)


@cache
def _find_library_folders() -> set[Path]:
    return {Path(sysconfig.get_path(name)).resolve() for name in ("stdlib", "platstdlib", "purelib", "platlib")}
