"""The folders on a supervisor for the letters that the stores of topologies have no room for.

overflow/<name>           all runs of that name on this host share it
overflow/<name>@<drops>   the same, after the state of that name was dropped so often

A file that moves to another host first gets a name that no other file has, and to which no worker appends. So sending
it again after a crash only replaces it.
"""

from __future__ import annotations

import os
import re
import secrets
from pathlib import Path

from rainband.core.storage.local_files import PART, locked, make_local_folders, sync_directory
from rainband.errors import Refused
from rainband.records.copies import OverflowFolder, StoreOverflow
from rainband.runtime.host.directories import is_id

OVERFLOW = "overflow"
_MOVED = re.compile(r"[a-z_]+-moved[0-9a-f]{16}-00000001\.jsonl")
_FOLDER = re.compile(r"([^@]+)(?:@([0-9]{1,18}))?")


def overflow_path(state: Path, name: str, drops: int) -> Path:
    """Return the folder of a topology in the `state` directory of a supervisor."""
    return state / OVERFLOW / (f"{name}@{drops}" if drops else name)


def find_overflow_folders(state: Path) -> dict[tuple[str, int], Path]:
    """Return the folders by name and number of drops."""
    matches = {path: _FOLDER.fullmatch(path.name) for path in state.glob(f"{OVERFLOW}/*")}
    return {(match[1], int(match[2] or 0)): path for path, match in matches.items() if match is not None}


def list_filled_folders(state: Path) -> tuple[OverflowFolder, ...]:
    """Return the folders that have files."""
    return tuple(sorted([folder for folder, path in find_overflow_folders(state).items() if any(path.glob("*.jsonl"))]))


def claim_files(folder: Path) -> list[Path]:
    """Give the files of a folder the names under which they move, and return them. Raises OSError."""
    with locked(folder):
        for path in list(folder.glob("*.jsonl")):
            if not _MOVED.fullmatch(path.name):
                kind = path.name.partition("-")[0]
                path.rename(folder / f"{kind}-moved{secrets.token_hex(8)}-00000001.jsonl")
        sync_directory(folder)
        return sorted(folder.glob("*.jsonl"))


def store_piece(state: Path, piece: StoreOverflow) -> None:
    """Store a piece of another host's file, which appears with its last piece. Raises OSError or Refused."""
    name, drops = piece.folder
    if not _MOVED.fullmatch(piece.name) or not is_id(name) or drops < 0:
        raise Refused(f"{name[:80]}/{piece.name[:80]} is not the name of an overflow file")
    path = overflow_path(state, name, drops) / piece.name
    unfinished = path.with_name(path.name + PART)
    make_local_folders(path.parent.parent, 0o700)
    make_local_folders(path.parent, 0o700)
    with open(unfinished, "ab", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        if file.tell() < piece.offset:
            raise Refused(f"the start of {piece.name} is missing")
        file.truncate(piece.offset)
        file.write(piece.data)
        file.flush()
        os.fsync(file.fileno())
    if piece.offset + len(piece.data) == piece.size:
        unfinished.replace(path)
        sync_directory(path.parent)
