"""The folders on a supervisor for the letters that the stores of topologies have no room for.

overflow/<name>           all runs of that name on this host share it
overflow/<name>@<drops>   the same, after the state of that name was dropped so often
"""

from __future__ import annotations

import re
from pathlib import Path

OVERFLOW = "overflow"
_FOLDER = re.compile(r"([^@]+)(?:@([0-9]{1,18}))?")


def overflow_path(state: Path, name: str, drops: int) -> Path:
    """Return the folder of a topology in the `state` directory of a supervisor."""
    return state / OVERFLOW / (f"{name}@{drops}" if drops else name)


def find_overflow_folders(state: Path) -> dict[tuple[str, int], Path]:
    """Return the folders by name and number of drops."""
    matches = {path: _FOLDER.fullmatch(path.name) for path in state.glob(f"{OVERFLOW}/*")}
    return {(match[1], int(match[2] or 0)): path for path, match in matches.items() if match is not None}
