"""Remembers the files that this host has sent for a savepoint, so that it need not fetch them back from Nimbus, and
can send them again if Nimbus finds its own copy damaged.

They are symbolic links named by digest, which keep no file on the disk. For a file at a `topology.state.url`, a small
file has its name.
"""

from __future__ import annotations

import contextlib
import hashlib
from pathlib import Path

from rainband.runtime.host.directories import SENT, is_id


def note_sent(home: Path, digest: str, file: Path) -> None:
    with contextlib.suppress(OSError):
        (home / SENT).mkdir(mode=0o700, exist_ok=True)
        for link in (home / SENT).iterdir():
            if link.name == digest or not link.exists():
                link.unlink()
        (home / SENT / digest).symlink_to(file.absolute())


def note_sent_remote(home: Path, digest: str, name: str) -> None:
    with contextlib.suppress(OSError):
        (home / SENT).mkdir(mode=0o700, exist_ok=True)
        (home / SENT / f"{digest}.name").write_text(name)


def name_of_sent(home: Path, digest: str) -> str | None:
    """The name of the state file with this digest, if it was sent from this home."""
    with contextlib.suppress(OSError):
        return str((home / SENT / digest).readlink())
    with contextlib.suppress(OSError, ValueError):
        return (home / SENT / f"{digest}.name").read_text()
    return None


def have_sent(topologies: Path) -> list[str]:
    """The ids of the topologies that have sent files from here."""
    return [path.parent.name for path in topologies.glob(f"*/{SENT}")]


def find_sent(topologies: Path, topology_id: str, digest: str) -> Path | None:
    """The file with this digest, if that topology has sent it from here, and it is unchanged."""
    link = topologies / topology_id / SENT / digest
    with contextlib.suppress(OSError):
        if is_id(topology_id):
            # It was read when it was sent. Reading all files again would take as long as the state is large.
            is_untouched = link.stat().st_mtime_ns < link.lstat().st_mtime_ns
            if is_untouched or hashlib.sha256(link.read_bytes()).hexdigest() == digest:
                return link.resolve()
    return None
