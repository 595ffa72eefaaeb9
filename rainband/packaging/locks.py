"""Finds the uv.lock of a project or workspace, and turns its export into the requirements of a topology."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import msgspec

from rainband.errors import UsageError
from rainband.packaging.requirements import package_in, read_pyproject, read_text, split_lines, tidy_lines

LOCK = "uv.lock"
PYPROJECT = "pyproject.toml"
LOCAL = re.compile(r"(?:-e )?((?:\.|/|file:).*?)(?: ;.*|\s+--hash.*)?")


class Dependency(msgspec.Struct):
    name: str


class LockedPackage(msgspec.Struct, rename="kebab"):
    name: str
    source: dict[str, Any] = {}
    dependencies: list[Dependency] = []
    optional_dependencies: dict[str, list[Dependency]] = {}

    def locate(self, root: Path, *kinds: str) -> Path | None:
        """Return the path of a local package, if its source is one of these kinds."""
        return next(((root / self.source[kind]).resolve() for kind in kinds if kind in self.source), None)


class LockContents(msgspec.Struct):
    package: list[LockedPackage] = []


@dataclass(frozen=True)
class Lock:
    """A uv.lock in the folder `root`, and the folder of the `project` whose dependencies are wanted."""

    root: Path
    project: Path
    packages: list[LockedPackage]

    @property
    def file(self) -> Path:
        return self.root / LOCK

    def split_export(self, export: str) -> tuple[list[str], list[Path]]:
        """Return the requirement lines in the output of `uv export`, and the local packages, which must be uploaded."""
        needed = self._find_needed()
        supplied = [
            package.locate(self.root, "editable", "directory", "path")
            for package in self.packages
            if package.name == "rainband"
        ]
        pins = []
        local_packages = []
        for line in split_lines(export):
            if local := LOCAL.fullmatch(line):
                path = unquote(local[1].removeprefix("file://")) if local[1].startswith("file:") else local[1]
                local_packages.append((self.root / path).resolve())
            elif package_in(line) in needed:
                pins.append(line)
        lines = [*self._list_indexes(), *tidy_lines(pins, self.file)] if pins else []
        return lines, [path for path in local_packages if path not in supplied]

    def _find_needed(self) -> set[str]:
        """Return the names of all packages but rainband and those that only its core needs. Every host has those."""
        waiting = [package.name for package in self.packages if package.locate(self.root, "editable", "virtual")]
        needed = set()
        while waiting:
            name = waiting.pop()
            if name in needed:
                continue
            needed.add(name)
            for package in self.packages:
                if package.name == name:
                    groups = list(package.optional_dependencies.values())
                    if name != "rainband":
                        groups.append(package.dependencies)
                    waiting += [dependency.name for group in groups for dependency in group]
        return needed - {"rainband"}

    def _list_indexes(self) -> list[str]:
        """Return the lines for the indexes of the project and its workspace, which supervisors need too."""
        used = {str(package.source.get("registry")).rstrip("/") for package in self.packages}
        lines = []
        for folder in dict.fromkeys([self.project, self.root]):
            uv = read_pyproject(folder / PYPROJECT).tool.uv
            # The lock has no user names.
            explicit = [i for i in uv.index if i.explicit and re.sub("//[^/]*@", "//", i.url).rstrip("/") in used]
            lines += tidy_lines([*uv.index_lines(), *[index.as_line() for index in explicit]], folder / PYPROJECT)
        defaults = [line for line in lines if line.startswith("--index-url")]
        return [line for line in lines if line not in defaults[1:] or line == defaults[0]]


def find_lock(file: Path, script: Path) -> Lock | None:
    """Return the lock for a pyproject.toml or uv.lock, or None if the project has none. Raises UsageError.

    In a workspace, a uv.lock stands for the member that contains the topology's `script`.
    """
    folder = file.resolve().parent
    if file.name == LOCK:
        packages = _read_packages(file)
        members = [member for member in _list_members(folder, packages) if script.is_relative_to(member)]
        return Lock(folder, max(members, key=lambda member: len(member.parts), default=folder), packages)
    if file.name != PYPROJECT or not file.is_file():
        return None
    for root in (folder, *folder.parents):
        if (root / LOCK).is_file():
            packages = _read_packages(root / LOCK)
            if root == folder or folder in _list_members(root, packages):
                return Lock(root, folder, packages)
    return None


def _list_members(root: Path, packages: list[LockedPackage]) -> list[Path]:
    folders = [package.locate(root, "editable", "virtual") for package in packages]
    return [folder for folder in folders if folder is not None]


def _read_packages(file: Path) -> list[LockedPackage]:
    try:
        return msgspec.toml.decode(read_text(file), type=LockContents).package
    except msgspec.DecodeError as error:
        raise UsageError(f"cannot read {file}: {error}", "Repair it, or delete it and run: uv lock") from None
