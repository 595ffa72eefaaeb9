"""Virtual environments for topologies that have requirements. uv builds one for each set, and it is used again.

An environment holds only the required packages. Behind them it sees those of this Python, rainband among them.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import shutil
import site
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from importlib import import_module
from pathlib import Path

from rainband.config.settings import Config
from rainband.errors import Refused
from rainband.extras import missing_extra, requirements_of
from rainband.host.directories import CODE, write_file
from rainband.packaging.requirements import SOURCE, folder_in, with_hashes
from rainband.topology.plan import Plan

POINTER = "environment"  # in a home: the name of its environment
SUPPLIED = ("rainband", "streamparse", "pystorm")
PORTABLE = re.compile(r"[\w.-]+(==| @ (?!file:)[\w+]+://)")
UNUSED_S = 7 * 86400
UV_S = 1800


def find_uv() -> str | None:
    with contextlib.suppress(ImportError, FileNotFoundError):
        return str(import_module("uv").find_uv_bin())
    return shutil.which("uv")


def resolve(lines: Sequence[str], directory: Path) -> list[str]:
    """Pin the version of each package, so that all hosts, and a later rollback, get the same. Raises Refused."""
    with _limits() as limits:
        pins = _uv(["pip", "compile", "-", "--no-header", "--no-annotate", *limits], lines, directory).splitlines()
    for pin in pins:
        if not PORTABLE.match(pin):
            fix = "Build a wheel for it, require it by name, and pass its folder with --wheels"
            raise Refused(f"the requirement {pin!r} exists only on this machine", fix)
    return [*dict.fromkeys(filter(SOURCE.fullmatch, lines)), *with_hashes(pins, lines)] if pins else []


def build(lines: Sequence[str], project: Path, cache: Path) -> Path:
    """The environment with these requirements, built in `cache` unless it is there. Raises Refused."""
    environment = cache / _name_of(lines, project)
    if not environment.is_dir():
        cache.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache) as scratch, _limits() as limits:
            fresh = Path(scratch, "new")
            _uv(["venv", "--relocatable", "--no-project", str(fresh)], (), project)
            _uv(["pip", "install", "-r", "-", *limits], lines, project, str(fresh / "bin" / "python"))
            # --system-site-packages would miss a rainband that is in a virtual environment itself.
            ours = "".join([f"import site; site.addsitedir({path!r})\n" for path in _own_sites()])
            (packages_of(fresh) / "zz-rainband.pth").write_text(ours)
            with contextlib.suppress(OSError):  # another build of the same set was faster
                fresh.rename(environment)
    os.utime(environment)
    return environment


def packages_of(environment: Path) -> Path:
    return Path(sysconfig.get_path("purelib", "venv", {"base": str(environment)}))


def prepare_environment(home: Path, plan: Plan) -> None:
    """Build what the workers of `home` need, and delete environments that have long been unused."""
    lines = Config.layer(plan.config)["topology.requirements"]
    if not lines:
        return
    built = build(lines, home / CODE, _cache_of(home))
    write_file(home / POINTER, built.name.encode())
    with contextlib.suppress(FileNotFoundError):  # a home was removed meanwhile
        used = {pointer.read_text() for pointer in home.parent.glob(f"*/{POINTER}")}
        for other in built.parent.iterdir():
            if other.name not in used and other.stat().st_mtime < built.stat().st_mtime - UNUSED_S:
                shutil.rmtree(other, ignore_errors=True)


def inside(home: Path, command: list[str], variables: Mapping[str, str]) -> tuple[list[str], Mapping[str, str]]:
    """A Python command and its environment variables, changed to run in the environment of `home`, if it has one."""
    try:
        environment = _cache_of(home) / (home / POINTER).read_text()
    except FileNotFoundError:
        return command, variables
    path = f"{environment / 'bin'}{os.pathsep}{variables.get('PATH', os.defpath)}"
    python = str(environment / "bin" / "python")
    return [python, *command[1:]], {**variables, "PATH": path, "VIRTUAL_ENV": str(environment)}


def _cache_of(home: Path) -> Path:
    return home.parents[1] / "environments"


def _own_sites() -> list[str]:
    return [path for path in (site.getusersitepackages(), *site.getsitepackages()) if path in sys.path]


def _name_of(lines: Sequence[str], project: Path) -> str:
    """A hash of all that decides the contents. People rebuild their own wheels without changing the version."""
    digest = hashlib.sha256(repr((list(lines), sys.version, _own_sites(), requirements_of(None))).encode())
    names = {re.split(r"[^\w-]", line)[0].replace("-", "_").lower() for line in lines}
    for folder in filter(None, map(folder_in, lines)):
        if not (project / folder).is_dir():
            fix = "Keep it in the project, where no ignore file names it, or at the same path on every host"
            raise Refused(f"the wheel folder {folder} is not on this host", fix)
        for wheel in sorted((project / folder).glob("*.whl")):
            if wheel.name.partition("-")[0].lower() in names:
                with wheel.open("rb") as file:
                    digest.update(hashlib.file_digest(file, "sha256").digest())
    return digest.hexdigest()[:20]


@contextlib.contextmanager
def _limits() -> Iterator[list[str]]:
    """Arguments that keep requirements from replacing rainband, or one of its libraries by a version too old."""
    with tempfile.TemporaryDirectory() as scratch:
        constraints, excludes = Path(scratch, "constraints.txt"), Path(scratch, "excludes.txt")
        constraints.write_text("\n".join(requirements_of(None)))
        excludes.write_text("\n".join(SUPPLIED))
        yield ["--constraints", str(constraints), "--excludes", str(excludes)]


def _uv(arguments: list[str], lines: Sequence[str], directory: Path, python: str = sys.executable) -> str:
    uv = find_uv()
    if uv is None:
        raise missing_extra("a topology with requirements", "uv", "requirements")
    argv = [uv, *arguments, "--python", python, "--no-python-downloads", "--color", "never"]
    text = "\n".join(lines)
    try:
        done = subprocess.run(argv, input=text, cwd=directory, capture_output=True, encoding="utf-8", timeout=UV_S)
    except subprocess.TimeoutExpired:
        raise Refused(f"installing the requirements took more than {UV_S} s", "Build wheels for them first") from None
    if done.returncode:
        said = " ".join(re.sub("[×╰─▶├│]", "", done.stderr).split())[:700].removeprefix("error: ").rstrip(".")
        clashes = [f"rainband needs {ours}. " for ours in requirements_of(None) if ours.lower() in said]
        fix = "Correct the requirements; without internet, pass a folder of wheels with --wheels"
        raise Refused(f"cannot install the requirements: {said}", "".join(clashes) + fix)
    return done.stdout
