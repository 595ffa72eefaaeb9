"""Decides where the relative paths of sinks lead, and keeps what sinks write into a home, which ends with its run.

    <state>/outputs/<name>/           where relative paths lead, in all versions of a topology
    <state>/shared-outputs            a link to the `outputs` of another supervisor, which then takes their place
    <home>/sink-paths                 the paths in the home that sinks write to. Workers append to it
    <state>/outputs/<name>/<run>/     what was there when the home was deleted, laid out as in `code/`

A path beside `code/`, such as `../out`, is kept below `_parent`. rainband never deletes anything in `outputs`.
"""

from __future__ import annotations

import itertools
import os
import shutil
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath

from rainband.errors import InvalidTopology
from rainband.runtime.host.directories import BUNDLE, CODE, PLAN, name_of_run, read_plan
from rainband.topology.plan import Plan

OUTPUTS = "outputs"
SHARED_OUTPUTS = "shared-outputs"
SINK_PATHS = "sink-paths"
PARENT = "_parent"
SEPARATOR = b"\0"
JOURNAL_SUFFIXES = ("-wal", "-shm", "-journal")


def find_output_directory(home: Path, plan: Plan) -> Path | None:
    """Return where the relative paths of sinks begin, or None for the worker's working directory."""
    if plan.directory:
        return None
    if plan.output_directory:
        return Path(plan.output_directory)
    state = home.parent.parent
    outputs = state / SHARED_OUTPUTS if (state / SHARED_OUTPUTS).is_symlink() else state / OUTPUTS
    return outputs.resolve() / plan.name


def share_outputs(state: Path, other: Path) -> None:
    """Let the sinks of the supervisor in `state` write where those of the supervisor in `other` do. Raises OSError."""
    state.mkdir(mode=0o700, exist_ok=True)
    with suppress(FileExistsError):
        (state / SHARED_OUTPUTS).symlink_to(os.path.relpath(other / OUTPUTS, state))


def start_sink_paths(home: Path) -> None:
    """Create the empty list of a new home. Raises OSError."""
    (home / SINK_PATHS).touch(mode=0o600)


def note_sink_path(home: Path, path: str) -> Path | None:
    """Record that a sink writes to `path`. Return where it will be kept, or None if it is outside the home.

    Raises OSError.
    """
    target = Path(os.path.realpath(path))
    if not target.is_relative_to(home):
        return None
    name = target.relative_to(home).as_posix()
    known = read_sink_paths(home)
    if name not in known:
        # An earlier release has left no list, so the first entry also covers what its workers wrote.
        names = [name] if (home / SINK_PATHS).exists() else [*known, name]
        with (home / SINK_PATHS).open("ab") as file:
            file.write(b"".join(os.fsencode(entry) + SEPARATOR for entry in names))
            file.flush()
            os.fsync(file.fileno())
    return folder_of_run(home) / kept_name(name)


def read_sink_paths(home: Path) -> list[str]:
    """Return the paths that sinks write to. In a home of an earlier release, that may be any new file in `code/`."""
    try:
        entries = (home / SINK_PATHS).read_bytes().split(SEPARATOR)
    except FileNotFoundError:
        return [CODE] if may_have_sinks(home) else []
    return sorted({os.fsdecode(entry) for entry in entries[:-1]})


def may_have_sinks(home: Path) -> bool:
    try:
        plan = read_plan(home)
    except InvalidTopology:
        return True
    return plan is not None and plan.has_state


def folder_of_run(home: Path) -> Path:
    return home.parent.parent / OUTPUTS / name_of_run(home.name) / home.name


def kept_name(name: str) -> PurePosixPath:
    """Convert a path in a home to its path in the folder of the run."""
    path = PurePosixPath(name)
    if path.is_relative_to(CODE):
        return path.relative_to(CODE)
    return PARENT / path


def keep_outputs(home: Path) -> Path | None:
    """Move the sinks' output out of a home. Return its new folder, or None if there is no output.

    Raises OSError. The home must then stay, and the next call continues the move.
    """
    folder = folder_of_run(home)
    unfinished = folder.with_name(f"{folder.name}.part")
    for name in list_outputs(home):
        destination = unfinished / kept_name(name)
        folder.parent.parent.mkdir(mode=0o700, exist_ok=True)
        destination.parent.mkdir(parents=True, exist_ok=True)
        shutil.move(home / name, destination)
    if not unfinished.exists():
        return None
    # A run that has left this host may return to it, and then has a second home.
    later_folders = (folder.with_name(f"{folder.name}.{number}") for number in itertools.count(2))
    unused = next(path for path in itertools.chain([folder], later_folders) if not path.exists())
    return unfinished.rename(unused)


def list_outputs(home: Path) -> Iterator[str]:
    """Yield the files and whole folders that sinks have written. The caller moves each before it asks for the next."""
    paths = read_sink_paths(home)
    if not paths:
        return
    upload = Upload(home)
    for path in paths:
        # A database moves first, because only its journal may show that it has changed.
        for suffix in ("", *JOURNAL_SUFFIXES):
            yield from upload.list_changes(path + suffix)


class Upload:
    """The files that a home got from its bundle. A sink may share a folder with them, or write to one of them."""

    def __init__(self, home: Path) -> None:
        self._home = home
        self._files: dict[str, zipfile.ZipInfo] = {}
        self._folders = {".", CODE}
        try:
            with zipfile.ZipFile(home / BUNDLE) as archive:
                self._files = {entry.filename: entry for entry in archive.infolist()}
        except OSError, zipfile.BadZipFile:
            return  # then nothing counts as uploaded, so more is kept
        self._folders.update(str(parent) for name in self._files for parent in PurePosixPath(name).parents)
        # A database may have all its changes in its journal, which is useless without it.
        self._files = {name: entry for name, entry in self._files.items() if not self._has_journal(name)}

    def _has_journal(self, name: str) -> bool:
        return any(os.path.exists(f"{self._home}/{name}{suffix}") for suffix in JOURNAL_SUFFIXES)

    def _is_as_uploaded(self, name: str) -> bool:
        """Compare the contents, because a copy of the state directory may have lost the times of its files."""
        entry = self._files.get(name)
        path = self._home / name
        if entry is None or path.stat().st_size != entry.file_size:
            return False
        return zlib.crc32(path.read_bytes()) == entry.CRC

    def list_changes(self, name: str) -> Iterator[str]:
        """Yield what is new or changed at this path. A folder without uploaded files is yielded whole."""
        path = self._home / name
        if name in (SINK_PATHS, PLAN, BUNDLE) or not os.path.lexists(path):
            return
        if name in self._folders:
            for entry in sorted(os.listdir(path)):
                yield from self.list_changes(str(PurePosixPath(name, entry)))
        elif not self._is_as_uploaded(name):
            yield name
