"""Keeps the link that `rainband up` prints in its state directory, so that a bookmark outlives a restart.

The file has mode 0600, as the cluster's key has, which allows more than the link's token does.
"""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from rainband.runtime.host.directories import write_file

FILE = "ui-link"
LINK = re.compile(r"(?P<address>http://\S+)/#token=(?P<token>[\w-]{43})\s*", re.ASCII)


class SavedLink(NamedTuple):
    """Where the web UI was last served, and the token in its link. Both are empty if none was saved."""

    address: str = ""
    token: str = ""


def read_link(state: Path) -> SavedLink:
    """Return the link in a state directory. A file that is missing or damaged has none."""
    with suppress(OSError, UnicodeError):
        if found := LINK.fullmatch((state / FILE).read_text()):
            return SavedLink(**found.groupdict())
    return SavedLink()


def save_link(state: Path, link: str) -> None:
    """Replace the link in a state directory. If that cannot be written, the link ends with this process."""
    with suppress(OSError):
        write_file(state / FILE, f"{link}\n".encode())
