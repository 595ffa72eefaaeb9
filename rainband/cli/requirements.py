"""--requirements of `local` and `submit`: this process needs the packages too, to import the topology's file."""

from __future__ import annotations

import os
import site
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from rainband.cli.output import print_note
from rainband.errors import UsageError

if TYPE_CHECKING:
    from rainband.topology.graph import Topology

NONE = "none"


def requirements_options(command: Callable[..., Any]) -> Callable[..., Any]:
    wheels = "Install the requirements from this folder, offline."
    packages = (
        "A requirements file or pyproject.toml with the packages that the topology needs (repeatable; default: those "
        f"in the script's header; {NONE}: install nothing)."
    )
    command = click.option("--wheels", metavar="DIR", help=wheels)(command)
    return click.option("--requirements", metavar="FILE", multiple=True, help=packages)(command)


def install_requirements(
    target: str, named: Sequence[str], wheels: str | None, warnings: list[str], *, submitting: bool
) -> list[str]:
    """Make the packages of the topology FILE[:NAME] importable here. Returns them, pinned. Raises a RainbandError.

    Warnings are added to `warnings`, and printed at once, because they may explain why the topology fails to load.
    """
    from rainband.packaging.requirements import FOLDER, HASH, read_header, read_requirements
    from rainband.supervisor import environments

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
    if not files and (named or not script.is_file()):
        return []
    lines = [line for file in files for line in read_requirements(file)] if files else read_header(script)
    origin = files[0] if files else script
    if wheels and not lines:
        raise UsageError("--wheels was given, but the topology requires no packages", "Add --requirements FILE")
    if not lines:
        return []
    lines = list(dict.fromkeys(lines))  # uv rejects a second --index-url, even an equal one
    if not (named or wheels or environments.find_uv()):
        warn(f"the packages that {origin} lists are not installed without uv: pip install uv")
        return []
    if wheels:
        if any(map(HASH.search, lines)):
            warn("--wheels skips the check of hashes, which a wheel that you have built cannot match")
            lines = [HASH.sub("", line) for line in lines]
        lines += ["--no-index", f"{FOLDER}{Path(wheels).resolve()}"]
    if pinned := environments.resolve(lines, origin.parent):
        cache = Path(os.environ.get("XDG_CACHE_HOME") or "~/.cache").expanduser() / "rainband" / "environments"
        environment = environments.build(pinned, Path.cwd(), cache)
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
