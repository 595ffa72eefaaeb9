"""Assigns files to the tasks of a source. Pure.

Only a file's path decides, because tasks list a folder at different times, and each stores only its own positions.
"""

from __future__ import annotations

import re
from hashlib import blake2b

from rainband.sources.contract import LAST_NUMBER

FULL_HOUR = re.compile(r"(\d*?(?:[01]\d|2[0-3]))00(?:00)?")  # such as 0700 or 20260301070000
NOTICE_BYTES_MIN = 256 * 1024  # nobody waits for less


class SpreadAssignment:
    """Deals out files that differ only in a final counter or hour in turn, and all others by a hash of their path."""

    name = "spread"

    def task_of(self, path: str, tasks: int) -> int:
        number = LAST_NUMBER.search(path)
        if number is None:
            return _hash(path) % tasks
        hour = FULL_HOUR.fullmatch(number[1])
        # Only two digits count as a turn: a timestamp may grow in steps that are a multiple of the number of tasks.
        hundreds, turn = divmod(int(hour[1] if hour else number[1]), 100)
        return (_hash(f"{path[: number.start()]}{hundreds}{path[number.end(1) :]}") + turn) % tasks


def _hash(text: str) -> int:
    return int.from_bytes(blake2b(text.encode(errors="replace"), digest_size=8).digest())


def describe_idle_tasks(busy: int, tasks: int, is_rotated: bool) -> str:
    """The notice for a source of whose `tasks` only `busy` have a file. `is_rotated`: it follows local files."""
    problem = f"only {busy} of its {tasks} tasks {'has' if busy == 1 else 'have'} a file to read"
    if is_rotated:
        reason = "one task follows all files with the same name prefix, which may be rotations of one log"
        return f"{problem}: {reason}. Use more prefixes or folders, or set parallelism={busy}"
    reason = "each file is read by one task, which its name determines"
    return f"{problem}: {reason}. Split the input into files named part-0, part-1 and so on, or set parallelism={busy}"
