"""Finds the uv.lock of a project or workspace, and turns its export into the requirements of a topology."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import msgspec

from rainband.errors import UsageError
from rainband.errors.passwords import without_credentials
from rainband.packaging.requirements import (
    EXCLUDED,
    OVERRIDDEN,
    package_in,
    read_pyproject,
    read_text,
    split_lines,
    tidy_lines,
)

LOCK = "uv.lock"
PYPROJECT = "pyproject.toml"
LOCAL = re.compile(r"(?:-e )?((?:\.|/|file:).*?)(?: ; (.*?))?(?:\s+--hash.*)?")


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


class Manifest(msgspec.Struct):
    overrides: list[dict[str, Any]] = []
    excludes: list[Any] = []


class LockContents(msgspec.Struct):
    package: list[LockedPackage] = []
    manifest: Manifest = msgspec.field(default_factory=Manifest)


@dataclass(frozen=True)
class Lock:
    """A uv.lock in the folder `root`, and the folder of the `project` whose dependencies are wanted."""

    root: Path
    project: Path
    packages: list[LockedPackage]
    manifest: Manifest

    @property
    def file(self) -> Path:
        return self.root / LOCK

    def list_members(self) -> list[Path]:
        folders = [package.locate(self.root, "editable", "virtual") for package in self.packages]
        return [folder for folder in folders if folder is not None]

    def list_registries(self) -> list[str]:
        """Return the URLs of the indexes from which the packages were locked."""
        registries = {str(package.source.get("registry")) for package in self.packages}
        return sorted(url for url in registries if "://" in url)

    def split_export(self, export: str) -> tuple[list[str], list[tuple[Path, str]]]:
        """Return the requirement lines in the output of `uv export`, and each local package with its marker."""
        needed = self._find_needed()
        supplied = [
            package.locate(self.root, "editable", "directory", "path")
            for package in self.packages
            if package.name == "rainband"
        ]
        pins, local_packages = parse_export(export, self.root)
        pins = [pin for pin in pins if package_in(pin) in needed]
        lines = [*self._list_indexes(), *tidy_lines(pins, self.file)] if pins else []
        return [*lines, *self._list_exceptions()], [entry for entry in local_packages if entry[0] not in supplied]

    def _list_exceptions(self) -> list[str]:
        """Return the lines for the packages of which the lock does not install what other packages require."""
        required = {dependency.name for package in self.packages for dependency in package.dependencies}
        # A member without code is never installed, and the index may have somebody else's package of that name.
        virtual = [package.name for package in self.packages if "virtual" in package.source]
        excluded = [*filter(required.__contains__, virtual), *self.manifest.excludes]
        lines = [OVERRIDDEN + override["name"] for override in self.manifest.overrides if "name" in override]
        return lines + [EXCLUDED + name for name in excluded if isinstance(name, str)]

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
            explicit = [i for i in uv.index if i.explicit and without_credentials(i.url).rstrip("/") in used]
            lines += tidy_lines([*uv.index_lines(), *[index.as_line() for index in explicit]], folder / PYPROJECT)
        defaults = [line for line in lines if line.startswith("--index-url")]
        return [line for line in lines if line not in defaults[1:] or line == defaults[0]]


def parse_export(export: str, folder: Path) -> tuple[list[str], list[tuple[Path, str]]]:
    """Return the pins that uv has printed, and each local package with its marker. Paths are relative to `folder`."""
    pins = []
    local_packages = []
    for line in split_lines(export):
        if local := LOCAL.fullmatch(line):
            path = unquote(local[1].removeprefix("file://")) if local[1].startswith("file:") else local[1]
            local_packages.append(((folder / path).resolve(), local[2] or ""))
        else:
            pins.append(line)
    return pins, local_packages


def find_lock(file: Path, script: Path) -> Lock | None:
    """Return the lock for a pyproject.toml or uv.lock, or None if the project has none. Raises UsageError.

    In a workspace, a uv.lock stands for the member that contains the topology's `script`.
    """
    folder = file.resolve().parent
    if file.name == LOCK:
        lock = _read_lock(folder / LOCK, folder)
        members = [member for member in lock.list_members() if script.is_relative_to(member)]
        return replace(lock, project=max(members, key=lambda member: len(member.parts), default=folder))
    if file.name != PYPROJECT or not file.is_file():
        return None
    for root in (folder, *folder.parents):
        if (root / LOCK).is_file():
            lock = _read_lock(root / LOCK, folder)
            if root == folder or folder in lock.list_members():
                return lock
    return None


def _read_lock(file: Path, project: Path) -> Lock:
    try:
        contents = msgspec.toml.decode(read_text(file), type=LockContents)
    except msgspec.DecodeError as error:
        raise UsageError(f"cannot read {file}: {error}", "Repair it, or delete it and run: uv lock") from None
    return Lock(file.parent, project, contents.package, contents.manifest)
