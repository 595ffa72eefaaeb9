"""What `submit --if-changed` compares: a fingerprint of everything that the user gave to `submit`.

Pickles and resolved versions are left out, because they differ from run to run.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec

from rainband.build import VERSION
from rainband.cli.options import split_target
from rainband.cli.requirements import ListedRequirements
from rainband.client.client import Client
from rainband.errors import TopologyNotFound, UsageError
from rainband.packaging.module_paths import locate
from rainband.packaging.packages import list_package_files
from rainband.packaging.project import project_files
from rainband.packaging.requirements import constraints_in, folder_in
from rainband.topology.graph import Topology
from rainband.topology.plan import Plan


def find_running_plan(client: Client, name: str) -> Plan | None:
    """Return the plan of the topology with this name, or None if there is none or it is being killed."""
    try:
        summary = client.topology(name).summary()
    except TopologyNotFound:
        return None
    return None if summary.status == "KILLED" else Plan.decode(summary.plan)


def make_fingerprint(
    topology: Topology,
    *,
    target: str,
    arguments: Sequence[str],
    project: Path | None,
    requirements: ListedRequirements,
    revision: str,
) -> str:
    """Return a digest that does not depend on where the project is checked out, or on the times of its files."""
    file, attribute = split_target(target)
    if os.path.isfile(file):
        path = Path(file).resolve()
        file = str(path.relative_to(project)) if project and path.is_relative_to(project) else path.name
    parts = {
        "release": [VERSION, *sys.version_info[:2]],
        "target": [file, attribute, topology.script, *arguments, revision],
        "settings": {key: value for key, value in topology.plan.settings.items() if key != "topology.requirements"},
        "files": _hash_code(project, file) | _hash_files(list_package_files(topology.plan).items()),
        "requirements": _describe_requirements(requirements),
    }
    return hashlib.sha256(ascii(msgspec.to_builtins(parts, order="sorted")).encode()).hexdigest()


def _hash_code(project: Path | None, module: str) -> dict[str, str]:
    """Hash the files that are uploaded or, if the topology is an installed package, those of that package."""
    if project is not None:
        return _hash_files(project_files(project))
    with contextlib.suppress(UsageError):  # it is not a Python module
        located = locate(module)
        package = located.root / located.module.partition(".")[0]
        return _hash_files(project_files(package) if package.is_dir() else [(located.module, located.path)])
    return {}


def _describe_requirements(requirements: ListedRequirements) -> list[object]:
    """Return the lines as they are written, with the contents of the files that they name in place of the paths."""
    described: list[object] = [wheel.parent.name for wheel in requirements.built_wheels.values()]
    for line in requirements.lines:
        if folder := folder_in(line):
            described.append(_hash_files((wheel.name, wheel) for wheel in folder.glob("*.whl")))
        elif constraints := constraints_in(line):
            described.append(_hash_files([("constraints", constraints)]))
        else:
            described.append(line)
    return described


def _hash_files(files: Iterable[tuple[str, Path]]) -> dict[str, str]:
    digests = {}
    for name, path in files:
        # Packing the project reports a file that cannot be read.
        with contextlib.suppress(OSError), path.open("rb") as file:
            digests[name] = hashlib.file_digest(file, "sha256").hexdigest()
    return digests
