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
import zipfile
from collections.abc import Iterator, Mapping, Sequence
from importlib import import_module
from pathlib import Path

from rainband.core.config.settings import Config
from rainband.errors import Refused
from rainband.errors.extras import list_optional_requirements, missing_extra, requirements_of
from rainband.packaging.markers import add_other_platforms, split_marker
from rainband.packaging.requirements import (
    BUILT_WHEELS,
    CHECKS_HASHES,
    EXCLUDED,
    HASH,
    OF_EXTRA,
    OVERRIDDEN,
    PROJECT_ITSELF,
    REQUIRE_HASHES,
    SOURCE,
    cache_folder,
    folder_in,
    package_in,
    read_constraints,
    with_hashes,
)
from rainband.runtime.host.directories import CODE, write_file
from rainband.supervisor.code.index_logins import refuse_tokens
from rainband.topology.plan import Plan

POINTER = "environment"  # in a home: the name of its environment
SUPPLIED = ("rainband", "streamparse", "pystorm")
PORTABLE = re.compile(r"[\w.-]+(==| @ (?!file:)[\w+]+://)")
NAME_OR_URL = re.compile(r"\w[\w.-]*(?<!\.whl)\s*[\[(<>=!~@;]|(?!file:)[\w+]+://")
EXACT = re.compile(r"==[^*,]+$|://")  # uv ignores the hashes of any other requirement
UNUSED_S = 7 * 86400
UV_S = 1800


def find_uv() -> str | None:
    with contextlib.suppress(ImportError, FileNotFoundError):
        return str(import_module("uv").find_uv_bin())
    return shutil.which("uv")


def resolve(lines: Sequence[str], directory: Path) -> list[str]:
    """Pin the version of each package, so that all hosts, and a later rollback, get the same. Raises Refused."""
    refuse_tokens(lines)
    pins = _compile(lines, directory)
    for pin in pins:
        if not PORTABLE.match(pin):
            fix = "Build a wheel for it, require it by name, and pass its folder with --wheels"
            raise Refused(f"the requirement {pin!r} exists only on this machine", fix)
    sources = list(dict.fromkeys(filter(SOURCE.fullmatch, lines)))
    foreign = _list_foreign(lines)
    pins = add_other_platforms(with_hashes(pins, lines), lines, foreign)
    refuse_tokens(pins)
    if REQUIRE_HASHES in lines:
        _check_hashed(pins, lines, foreign, directory)
        if pins or set(foreign) - list_optional_requirements():
            pins += [CHECKS_HASHES, *sorted(OF_EXTRA + line for line in list_optional_requirements() & set(lines))]
    return [*sources, *pins] if pins else []


def _list_foreign(lines: Sequence[str]) -> list[str]:
    """Return the lines that are only for other platforms, which uv leaves out of its pins."""
    markers = {line: split_marker(line)[1] for line in filter(NAME_OR_URL.match, lines)}
    holding = set(filter(is_for_this_host, set(markers.values())))
    return [line for line, marker in markers.items() if marker not in holding and package_in(line) not in SUPPLIED]


def _compile(lines: Sequence[str], directory: Path, constraints: Sequence[str] = ()) -> list[str]:
    arguments = ["pip", "compile", "-", "--no-header", "--no-annotate", "--no-strip-markers", *_choose_strategy(lines)]
    if "--pre" in lines:
        arguments.append("--prerelease=allow")
    listed = [line for line in lines if line not in ("--pre", REQUIRE_HASHES)]
    with _limits(lines, constraints) as limits:
        pins = _uv([*arguments, *limits], listed, directory).splitlines()
    return [pin for pin in pins if pin not in PROJECT_ITSELF]


def _choose_strategy(lines: Sequence[str]) -> list[str]:
    """Let uv go on to the next index for a version that the first one lacks, if hashes rule out a substitute."""
    named = [line for line in lines if line[:1].isalnum() and "://" not in line]
    return ["--index-strategy=unsafe-first-match"] if named and all(map(HASH.search, named)) else []


def _check_hashed(pins: Sequence[str], lines: Sequence[str], foreign: Sequence[str], directory: Path) -> None:
    """Check that each pin has a hash, unless one of rainband's extras needs it. Raises Refused."""
    of_extras = list_optional_requirements().intersection(lines)
    exact = [pin for pin in pins if EXACT.search(split_marker(pin)[0])]
    unhashed = {package_in(pin) for pin in exact if not HASH.search(pin)}
    # A loose line is covered by this host's pin, unless it is for other hosts. Then only a constraint can cover it.
    unhashed |= set(map(package_in, set(foreign) - set(exact) - of_extras))
    unhashed -= {package_in(line) for line in read_constraints(lines) if HASH.search(line)}
    _refuse_unhashed(unhashed, of_extras, lines, directory)


def _pin_hashed(lines: Sequence[str], project: Path) -> list[str]:
    """Pin all packages that this host needs, with their hashes. Raises Refused if one has none.

    The client cannot check that, because a package may have other dependencies on its platform.
    """
    pins = [pin for pin in with_hashes(_compile(lines, project), lines) if BUILT_WHEELS not in pin]
    unhashed = {package_in(pin) for pin in pins if not HASH.search(pin)}
    of_extras = {line.removeprefix(OF_EXTRA) for line in lines if line.startswith(OF_EXTRA)}
    _refuse_unhashed(unhashed, of_extras, lines, project, versions=[split_marker(pin)[0] for pin in pins])
    return pins


def _refuse_unhashed(
    unhashed: set[str], of_extras: set[str], lines: Sequence[str], directory: Path, versions: Sequence[str] = ()
) -> None:
    """Raise Refused for the `unhashed` packages, except those that rainband's extras need at these `versions`."""
    if unhashed and of_extras:
        sources = dict.fromkeys(filter(SOURCE.fullmatch, lines))
        unhashed = unhashed - set(map(package_in, _compile([*sources, *of_extras], directory, versions)))
    if unhashed:
        raise Refused(
            f"the requirements have {REQUIRE_HASHES}, but no hash for {', '.join(sorted(unhashed))}. "
            "Nothing was installed",
            "Generate the file again with all dependencies, as in: uv pip compile --generate-hashes --universal",
        )


def export_lock(project: Path, *, check: bool, indexes: Sequence[str] = ()) -> str:
    """Return what a uv project needs at run time, from its lock. With `check`, an outdated lock raises Refused.

    The check is offline if there are `indexes`, and accepts them in addition to those that are configured.
    """
    options = ["--no-default-groups", "--no-emit-project", "--no-header", "--no-annotate"]
    if indexes:
        options += ["--offline", *[f"--index={url}" for url in indexes]]
    return _uv(["export", "--locked" if check else "--frozen", *options], (), project)


def resolve_project(project: Path, pins: Sequence[str]) -> str:
    """Return what a uv project needs at run time, without changing any of the `pins`. Raises Refused."""
    options = ["--constraints=-", "--index-strategy=unsafe-first-match", "--no-header", "--no-annotate"]
    return _uv(["pip", "compile", "pyproject.toml", *options], pins, project)


def is_for_this_host(marker: str) -> bool:
    """Whether an environment marker holds. uv shows that by looking for a package with it, where there is none."""
    if not marker:
        return True
    try:
        _uv(["pip", "compile", "-", "--no-index", "--no-config"], [f"rainband-marker-test ; {marker}"], Path.cwd())
    except Refused:
        return True
    return False


def build_wheel(package: Path) -> Path:
    """Build the wheel of a local package, unless it is one, and return its path in the cache. Raises Refused.

    The path depends only on the wheel's contents, because people change their own packages without a new version.
    """
    (cache := cache_folder() / BUILT_WHEELS).mkdir(mode=0o700, parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache) as scratch:
        if package.suffix == ".whl" and package.is_file():
            shutil.copy(package, scratch)
        else:
            # setuptools would leave a folder `build` in the package, whose stale files get into the next wheel.
            settings = Path(scratch, "setuptools.cfg")
            base = scratch.replace("%", "%%")
            settings.write_text(f"[build]\nbuild_base = {base}/build\n[egg_info]\negg_base = {base}\n", "utf-8")
            arguments = ["build", "--quiet", "--wheel", "--out-dir", scratch, str(package)]
            _uv(arguments, (), package.parent, variables={"DIST_EXTRA_CONFIG": str(settings)})
        (wheel,) = Path(scratch).glob("*.whl")
        digest = hashlib.sha256()
        with zipfile.ZipFile(wheel) as archive:
            for name in sorted(archive.namelist()):
                digest.update(hashlib.sha256(name.encode()).digest() + hashlib.sha256(archive.read(name)).digest())
        (folder := cache / digest.hexdigest()[:20]).mkdir(exist_ok=True)
        return wheel.replace(folder / wheel.name)


def build(lines: Sequence[str], project: Path, cache: Path) -> Path:
    """The environment with these requirements, built in `cache` unless it is there. Raises Refused."""
    environment = cache / _name_of(lines, project)
    if not environment.is_dir():
        hashed_pins = _pin_hashed(lines, project) if CHECKS_HASHES in lines else []
        cache.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache) as scratch, _limits(lines) as limits:
            fresh = Path(scratch, "new")
            _uv(["venv", "--relocatable", "--no-project", str(fresh)], (), project)
            # Without bytecode, the first worker would need four times as long to import a library such as pandas.
            options = ["--compile-bytecode", *limits, *_choose_strategy(lines)]
            _uv(["pip", "install", "-r", "-", *options], [*lines, *hashed_pins], project, str(fresh / "bin" / "python"))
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
    names = {package_in(line).replace("-", "_") for line in lines}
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
def _limits(lines: Sequence[str], constraints: Sequence[str] = ()) -> Iterator[list[str]]:
    """Arguments that keep requirements from replacing rainband, or one of its libraries by a version too old.

    They also apply the overrides and exclusions of a lock, because its project's settings may not be on this host.
    """
    limits = {
        "constraints": [*requirements_of(None), *constraints],
        "excludes": [*SUPPLIED, *[line.removeprefix(EXCLUDED) for line in lines if line.startswith(EXCLUDED)]],
        "overrides": [line for line in lines if OVERRIDDEN + package_in(line) in lines],
    }
    with tempfile.TemporaryDirectory() as scratch:
        arguments = []
        for option in filter(limits.get, limits):
            (file := Path(scratch, f"{option}.txt")).write_text("\n".join(limits[option]), "utf-8")
            arguments += [f"--{option}", str(file)]
        yield arguments


def _uv(
    arguments: list[str],
    lines: Sequence[str],
    directory: Path,
    python: str = sys.executable,
    variables: Mapping[str, str] | None = None,
) -> str:
    uv = find_uv()
    if uv is None:
        raise missing_extra("a topology with requirements", "uv", "requirements")
    argv = [uv, *arguments, "--python", python, "--no-python-downloads", "--color", "never"]
    text = "\n".join(lines)
    env = {**os.environ, **(variables or {})}
    try:
        done = subprocess.run(
            argv, input=text, cwd=directory, env=env, capture_output=True, encoding="utf-8", timeout=UV_S
        )
    except subprocess.TimeoutExpired:
        raise Refused(f"installing the requirements took more than {UV_S} s", "Build wheels for them first") from None
    if done.returncode:
        said = " ".join(re.sub("[×╰─▶├│]", "", done.stderr).split())[:700].removeprefix("error: ").rstrip(".")
        clashes = [f"rainband needs {ours}. " for ours in requirements_of(None) if ours.lower() in said]
        fix = "Correct the requirements; without internet, pass a folder of wheels with --wheels"
        raise Refused(f"cannot install the requirements: {said}", "".join(clashes) + fix)
    return done.stdout
