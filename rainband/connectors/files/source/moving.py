"""Finds the files that were read again when a deploy gives them another path.

    read as "orders/1.csv", listed as "/data/orders/1.csv"       the folder is the same
    read as "old/1.csv", listed as "new/1.csv"                   the name and the first bytes are the same

Only paths that the patterns no longer match are looked for. Otherwise today's file in a folder per day could be taken
for yesterday's, which has been deleted.
"""

from __future__ import annotations

import os
import re
from collections import defaultdict, deque
from collections.abc import Callable, Mapping, Sequence
from fnmatch import fnmatchcase
from functools import cache
from itertools import chain
from typing import Any
from urllib.parse import urlsplit

from rainband.connectors.files.source.listing import Entry, Files, LocalFiles
from rainband.connectors.files.source.tracking import Fits, Position, path_of
from rainband.core.pattern_index import PatternIndex


def paths_read(patterns: Sequence[str], folder: str) -> dict[str, list[str]]:
    """For `reads_from`. A relative path also counts as it is, because each checkout of a project has its own folder."""
    found = []
    for pattern in patterns:
        if "://" in pattern:
            url = urlsplit(pattern.rpartition("::")[2])  # its query and its user may be credentials
            found.append(f"{url.scheme}://{url.netloc.rpartition('@')[2]}{url.path}".rstrip("/"))
        else:
            found += [os.path.normpath(pattern), os.path.realpath(os.path.join(folder, pattern))]
    containers = list(filter(None, map(container_of, patterns)))  # separate, because older plans lack them
    return {"path": found, "container": containers} if containers else {"path": found}


def container_of(url: str) -> str:
    """The container in a URL such as abfss://raw@account/events, or ""."""
    match = re.search(r"\b(?:abfss?|az)://([^/@:]+)@", url)
    return match[1] if match else ""


def moved_files(
    positions: Mapping[str, Any],
    files: Files,
    head_of: Callable[[Entry], bytes],
    fits_recoded: Fits = lambda position, entry: False,
) -> dict[str, str]:
    """The new name of each partition whose file has another path now."""
    patterns = PatternIndex(files.patterns)
    lost = [name for name in positions if not patterns_matching(patterns, path_of(name))]
    if not lost:
        return {}
    entries, known, head_of = files.matching(), set(map(path_of, positions)), cache(head_of)

    @cache
    def real(folder: str) -> str:
        return os.path.realpath(os.path.join(files.folder, folder)) if isinstance(files, LocalFiles) else folder

    def fits(position: Position, entry: Entry) -> bool:
        return position.fits(head_of(entry)) or fits_recoded(position, entry)

    folders = {real(folder): folder for folder in {os.path.dirname(entry.path) for entry in entries}}
    free: defaultdict[object, deque[Entry]] = defaultdict(deque)  # by name, and by inode
    for entry in entries:
        if entry.path not in known:
            for sign in filter(None, (os.path.basename(entry.path), entry.inode)):
                free[sign].append(entry)
    found: dict[str, str] = {}
    taken: set[str] = set()
    for name in sorted(lost):
        path, position = path_of(name), Position.from_tuple(positions[name])
        folder, file = os.path.split(path)
        while free[file] and free[file][0].path in taken:  # thousands of folders may have a file of this name
            free[file].popleft()
        candidates = chain(free[position.inode], free[file]) if position.head_size else ()
        fitting = (entry.path for entry in candidates if entry.path not in taken and fits(position, entry))
        if real(folder) in folders and folders[real(folder)] != folder:
            new = os.path.join(folders[real(folder)], file) + name.removeprefix(path)
        else:
            new = next(fitting, "")
        if new and new not in positions and new not in taken:
            found[name] = new
            taken.add(new)
    if files.unlisted and len(found) < len(lost):
        problem = f"{next(iter(files.unlisted.values()))}. Files that were already read may have moved there"
        raise OSError(f"{problem}. Restore access to that folder, or exclude it from the spout's new path")
    return found


def patterns_matching(patterns: PatternIndex, path: str) -> list[str]:
    return [pattern for pattern in patterns.candidates(path) if matches(pattern, path)]


def matches(pattern: str, path: str) -> bool:
    """Whether a listing of the pattern would have a file under this path."""
    if path == pattern or path.startswith(pattern.rstrip("/") + "/"):
        return True
    if os.path.isabs(pattern) != os.path.isabs(path):
        return False
    if "**" in pattern:
        return fnmatchcase(path, pattern.replace("**/", "*"))
    wanted, parts = pattern.rstrip("/").split("/"), path.split("/")
    return len(parts) >= len(wanted) and all(map(fnmatchcase, parts, wanted))
