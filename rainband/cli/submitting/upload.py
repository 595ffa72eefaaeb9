"""What `submit` sends to the cluster, and what stays behind."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from rainband.errors import UsageError

NOTABLE_BYTES = 10_000_000


def choose_project(chosen: str, default: Path | None) -> Path:
    """The directory given with --project. Raises UsageError unless it contains the topology's code."""
    project = Path(chosen).resolve()
    if default is not None and not default.resolve().is_relative_to(project):
        what = f"--project {chosen} does not contain {default}, which the topology is imported from"
        raise UsageError(what, "Choose that directory or one above it")
    return project


def describe_upload(project: Path | None) -> str:
    return "no directory: the code is an installed package, which every host needs" if project is None else str(project)


def print_left_behind(modules: Sequence[str], report: Callable[[str], None]) -> None:
    from rainband.packaging.side_effects import has_side_effects

    if modules := [name for name in modules if has_side_effects(name)]:
        report(
            f"workers will not import {', '.join(modules)}; they load your steps without running that top-level code. "
            "If it only builds the topology, nothing is missing. If it sets something up that the steps need, such as "
            "logging or a registry, list the module in topology.worker.imports"
        )


def print_upload_size(project: Path, report: Callable[[str], None], files: Collection[tuple[str, Path]] = ()) -> None:
    """Report the size of the upload, with further `files`, if it is unusually large."""
    from rainband.packaging.project import measure_upload

    size = measure_upload(project, files)
    if size.total_bytes >= NOTABLE_BYTES:
        report(
            f"uploading {size.total_bytes / 1e6:,.0f} MB from {project} to every worker's host; the largest of "
            f"{size.files:,} files is {size.largest} with {size.largest_bytes / 1e6:,.0f} MB. List files that workers "
            "do not need in .rainbandignore"
        )
