"""--requirements of `local` and `submit`: this process needs the packages too, to import the topology's file."""

from __future__ import annotations

import contextlib
import os
import site
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from rainband.cli.text.output import print_note
from rainband.errors import Refused, UsageError

if TYPE_CHECKING:
    from rainband.packaging.locks import Lock
    from rainband.topology.graph import Topology

NONE = "none"


def requirements_options(command: Callable[..., Any]) -> Callable[..., Any]:
    wheels = "Install the requirements from this folder, offline."
    packages = (
        "A requirements file, pyproject.toml or uv.lock with the packages that the topology needs (repeatable; "
        f"default: those in the script's header; {NONE}: install nothing)."
    )
    command = click.option("--wheels", metavar="DIR", help=wheels)(command)
    return click.option("--requirements", metavar="FILE", multiple=True, help=packages)(command)


@dataclass
class ListedRequirements:
    """The requirements of a topology as they are written, before their versions are resolved."""

    directory: Path
    lines: list[str] = field(default_factory=list)
    built_wheels: dict[str, Path] = field(default_factory=dict)  # by requirement: the URL and any marker


def list_requirements(
    target: str, named: Sequence[str], wheels: str | None, warnings: list[str], *, submitting: bool
) -> ListedRequirements:
    """Read the `named` files, or else the header of the topology FILE[:NAME]. Raises a RainbandError.

    Warnings are added to `warnings`, and printed at once, because they may explain why the topology fails to load.
    """
    from rainband.packaging.requirements import FOLDER, HASH, REQUIRE_HASHES, read_header

    def warn(text: str) -> None:
        warnings.append(text)
        print_note(f"warning: {text}")

    script = Path(target if target.endswith(".py") else target.rpartition(":")[0]).resolve()
    # streamparse installs a project's list only on the cluster.
    default = _streamparse_list(script) if submitting else None
    named = [name for name in named if name]
    files = [] if named or default is None else [default]
    for name in named:
        files = [] if name == NONE else [*files, Path(name)]
    origin = files[0] if files else script
    listed = ListedRequirements(origin.parent)
    if not files and (named or not script.is_file()):
        return listed
    for file in files:
        _add_file(listed, file, script, warn)
    lines = listed.lines if files else read_header(script)
    if wheels and not lines and not listed.built_wheels:
        raise UsageError("--wheels was given, but the topology requires no packages", "Add --requirements FILE")
    if not lines and not wheels:
        return listed
    from rainband.supervisor.code import environments

    if not (named or wheels or environments.find_uv()):
        warn(f"the packages that {origin} lists are not installed without uv: pip install uv")
        return ListedRequirements(origin.parent)
    lines = list(dict.fromkeys(lines))  # uv rejects a second --index-url, even an equal one
    if wheels:
        if any(map(HASH.search, lines)):
            warn("--wheels skips the check of hashes, which a wheel that you have built cannot match")
        lines = [HASH.sub("", line) for line in lines if line != REQUIRE_HASHES]
        lines += ["--no-index", f"{FOLDER}{Path(wheels).resolve()}"]
    listed.lines = lines
    return listed


def _add_file(listed: ListedRequirements, file: Path, script: Path, warn: Callable[[str], None]) -> None:
    """Add the packages of one file. Those of a project come from its lock, if that satisfies them."""
    from rainband.packaging.locks import LOCK, find_lock
    from rainband.packaging.requirements import read_requirements
    from rainband.supervisor.code.environments import build_wheel, export_lock, is_for_this_host

    newest = "so the job gets the newest versions that are allowed, which you may not have tested"
    untested = f"{newest}. Run: uv lock"
    try:
        lock = find_lock(file, script)
    except UsageError as error:
        if file.name == LOCK:
            raise
        warn(f"{error.message}, {newest}. {error.fix}")
        listed.lines += read_requirements(file)
        return
    if lock is None:
        lines = read_requirements(file)
        if file.suffix.lower() == ".toml" and any(not line.startswith("-") for line in lines):
            warn(f"{file} has no {LOCK}, {untested}")
        listed.lines += lines
        return
    export = _export_if_satisfying(lock)
    if export is None:
        if file.name != LOCK:
            warn(f"{lock.file} is out of date, or uv cannot check it, {untested}")
            listed.lines += read_requirements(file)
            return
        export = export_lock(lock.project, check=False)
        warn(f"{lock.file} is out of date, or uv cannot check it, so the job may lack packages. Run: uv lock")
    print_note(f"using the versions in {lock.file}")
    lines, local_packages = lock.split_export(export)
    listed.lines += lines
    for path, marker in local_packages:
        try:
            wheel = build_wheel(path)
        except (Refused, FileNotFoundError):
            if is_for_this_host(marker):
                raise
            warn(f"{path} cannot be built here, so hosts with {marker} will lack it. Submit from such a host")
            continue
        listed.built_wheels[f"{wheel.as_uri()} ; {marker}" if marker else wheel.as_uri()] = wheel


def _export_if_satisfying(lock: Lock) -> str | None:
    """Return the export of a lock, or None if it does not satisfy the dependencies of its project."""
    from rainband.packaging.locks import parse_export
    from rainband.packaging.requirements import HASH, package_in
    from rainband.supervisor.code.environments import export_lock, is_for_this_host, resolve_project

    with contextlib.suppress(Refused):
        return export_lock(lock.project, check=True)
    # uv also calls a lock outdated if it was made with another index, as it is behind a mirror.
    if registries := lock.list_registries():
        with contextlib.suppress(Refused):
            return export_lock(lock.project, check=True, indexes=registries)
    # Or it objects to something that the job does not need, such as a dependency group or the project's version.
    with contextlib.suppress(Refused):
        export = export_lock(lock.project, check=False)
        pins, local_packages = parse_export(export, lock.root)
        needed, needed_local = parse_export(resolve_project(lock.project, pins), lock.project)
        locked = {package_in(pin) for pin in pins if is_for_this_host(HASH.sub("", pin).partition(" ; ")[2])}
        if locked.issuperset(map(package_in, needed)) and dict(needed_local).keys() <= dict(local_packages).keys():
            return export
    return None


def install_listed(listed: ListedRequirements) -> list[str]:
    """Pin the requirements, and make their packages importable here. Returns the pins. Raises a RainbandError."""
    if not listed.lines and not listed.built_wheels:
        return []
    from rainband.packaging.requirements import EXCLUDED, OVERRIDDEN, cache_folder
    from rainband.supervisor.code import environments

    pinned = environments.resolve(listed.lines, listed.directory) if listed.lines else []
    pinned += listed.built_wheels.keys()
    if pinned:
        pinned += [line for line in listed.lines if line.startswith((OVERRIDDEN, EXCLUDED))]
        environment = environments.build(pinned, Path.cwd(), cache_folder() / "environments")
        sys.path.insert(0, str(environments.packages_of(environment)))
        site.addsitedir(sys.path[0])
        os.environ["PATH"] = f"{environment / 'bin'}{os.pathsep}{os.environ.get('PATH', os.defpath)}"
    return pinned


def with_requirements(topology: Topology, pinned: list[str]) -> Topology:
    from rainband.packaging.requirements import as_uploaded

    if not pinned:
        return topology
    return topology.with_config({"topology.requirements": as_uploaded(pinned, topology.project)})


def _streamparse_list(script: Path) -> Path | None:
    roots = [root for root in script.parents if (root / "config.json").is_file()]
    return next((file for root in roots if (file := root / "virtualenvs" / f"{script.stem}.txt").is_file()), None)
