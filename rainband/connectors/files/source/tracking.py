"""Recognises files by their content, so that none is read twice or skipped when names change.

A partition is the content of one file, named after the path at which it was first seen:

    access.log is read as "access.log"
    it is renamed, or copied and truncated       "access.log" continues in access.log.1, later in access.log.2.gz
    access.log has other content now             that is "access.log//2", from its beginning
"""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from itertools import chain, count
from math import inf
from typing import Any, NamedTuple, Protocol
from zlib import crc32

from rainband.connectors.files.source.listing import Entry, in_order

ROTATED = re.compile(r"(.+\.[A-Za-z]+|[^.]+?)[.-](\d[\d_.T-]*|old)(\.gz|\.bz2|\.xz|\.zst)?")
# As loguru, lumberjack and Log4j name them, with the date before the suffix.
DATED = re.compile(r"(.+?)[._-]\d{4}-?\d\d-?\d\d[\d_.T-]*(\.[A-Za-z]+)(\.gz|\.bz2|\.xz|\.zst|\.zip)?")
MARKS_AT = 10  # in a stored position
ENDED_KEPT = 1000  # files that are gone are remembered for a while, because a log may come back and be rotated at once


class Position(NamedTuple):
    """Where reading stands, and what identifies the file: the checksums of its first and of its last bytes so far.

    `read_size` is the size at which the file was read to its end, or -1. The `item` fields are for `ItemRecords`, and
    `target` is that of its `Entry`. `encoding` is the one that the spout named, or None if that was not stored.
    `sample` identifies rows that were read: see exports.py. `download` has the values of a `Download`, if any.
    """

    offset: int = 0
    line: int = 1
    tail_check: int = 0
    head_size: int = 0
    head_check: int = 0
    inode: int = 0
    changed_at: float = 0.0
    read_size: int = -1
    items: int = 0
    item_check: int = 0
    item_mark: str = ""
    target: str = ""
    encoding: str | None = None
    sample: bytes = b""
    download: tuple[int, ...] = ()

    @classmethod
    def from_tuple(cls, stored: Sequence[Any]) -> Position:
        if len(stored) <= MARKS_AT or isinstance(stored[MARKS_AT], str):
            return cls(*stored)
        item_mark, encoding, sample, *download = stored[MARKS_AT]
        return cls(*stored)._replace(item_mark=item_mark, encoding=encoding, sample=sample, download=tuple(download))

    def to_tuple(self) -> tuple[object, ...]:
        """Return the stored form, which has eleven values, or twelve with a `target`."""
        stored = (*self[:MARKS_AT], (self.item_mark, self.encoding, self.sample, *self.download))
        return (*stored, self.target) if self.target else stored

    def fits(self, head: bytes) -> bool:
        return len(head) >= self.head_size and crc32(head[: self.head_size]) == self.head_check

    def has_version_of(self, entry: Entry) -> bool:
        """Whether the listing alone shows that this is the remote file that was read."""
        return not entry.inode and 0 < entry.identity == self.inode and self.read_size in (-1, entry.size)


@dataclass
class Tracked:
    """`entry` is where it was last seen, `is_gone` says that it is nowhere now, and `not_in` is a file that only
    begins like it. `was_replaced`: another file has its path. `is_earlier_version`: it may vanish without a loss.
    `is_copy`: it continues in a copy, which no writer of the original has open. `saved_again_as` is a file at its
    path that repeats its rows, and must not be read."""

    name: str
    position: Position
    entry: Entry | None = None
    not_in: Entry | None = None
    is_gone: bool = False
    was_replaced: bool = False
    is_earlier_version: bool = False
    is_copy: bool = False
    saved_again_as: Entry | None = None

    @property
    def path(self) -> str:
        return self.entry.path if self.entry is not None and not self.entry.link else path_of(self.name)

    def is_unchanged_in(self, entry: Entry) -> bool:
        """Whether `entry` is this file as it was last listed, or else as it was read before a stop."""
        if self.entry is not None:
            return entry == self.entry
        known = self.position
        return (entry.inode, entry.size, entry.changed_at) == (known.inode, known.read_size, known.changed_at)


Fits = Callable[[Position, Entry], bool]


class Successions(Protocol):
    """Decides what becomes of the new files at the paths of known ones."""

    def resolve(self, known: list[Tracked], listing: Listing) -> dict[str, Position]:
        """Take the files that are not to begin out of the listing, and return the positions at which others begin."""


class Listing:
    """The files of one moment that no partition has claimed yet."""

    def __init__(self, entries: list[Entry], head_of: Callable[[Entry], bytes], fits_recoded: Fits) -> None:
        self.fits_recoded = fits_recoded
        self.free = {entry.path: entry for entry in entries}
        self.paths = set(self.free)
        self.by_inode = {entry.inode: entry for entry in entries if entry.inode}
        self.head_of = cache(head_of)

    @cached_property
    def families(self) -> defaultdict[str, list[Entry]]:
        """The files that were free when it was first used, by `family_of`."""
        families = defaultdict(list)
        for entry in self.free.values():
            families[family_of(entry.link or entry.path)].append(entry)
        return families

    def fits(self, position: Position, entry: Entry) -> bool:
        return position.fits(self.head_of(entry)) or self.fits_recoded(position, entry)

    def claim(self, file: Tracked, candidates: Iterable[Entry | None]) -> bool:
        """Give `file` the first candidate that has its content. Returns whether there is one."""
        position, not_in = file.position, file.not_in
        for entry in candidates:
            if entry is None or entry.path not in self.free:
                continue
            if not_in is not None and (entry.path, entry.inode) == (not_in.path, not_in.inode):
                continue
            is_unchanged = entry == file.entry or position.has_version_of(entry)
            if is_unchanged or not position.head_size or self.fits(position, entry):
                if entry.identity != position.inode:
                    file.is_copy = True
                file.entry = self.free.pop(entry.path)
                file.position = position._replace(inode=entry.identity, target=entry.target or position.target)
                return True
        return False


class Tracker:
    """`head_of` reads the first bytes of a file. Unless files are `rotated`, each is looked for at its path only.

    `fits_recoded` tells whether a file begins as a position says that was counted in another encoding.
    """

    def __init__(
        self,
        head_of: Callable[[Entry], bytes],
        rotated: bool,
        fits_recoded: Fits = lambda position, entry: False,
        successions: Successions | None = None,
    ) -> None:
        self.head_of = head_of
        self.fits_recoded = fits_recoded
        self.successions = successions
        self.rotated = rotated
        self.files: dict[str, Tracked] = {}
        self.used: set[str] = set()  # names that may still have a position
        self.since: dict[str, float] = {}  # by path: what was rotated away before this time is not to be read
        self.ended: list[str] = []  # the used names that have no position any more, oldest first

    def add(self, name: str, position: Position, entry: Entry | None = None) -> None:
        self.files[name] = Tracked(name, position, entry)
        self.used.add(name)
        self.since[path_of(name)] = min(position.changed_at, self.since.get(path_of(name), inf))

    def update(self, matching: list[Entry], beside: list[Entry], unlisted: Collection[str] = ()) -> None:
        """Find the known files again, also among those `beside`, and add new ones. The `unlisted` stay as they are."""
        listing = Listing([*beside, *matching], self.head_of, self.fits_recoded)
        known = [file for file in self.files.values() if not file.is_gone and file.name not in unlisted]
        resumed = [file for file in known if file.entry is None]
        self._find([file for file in known if file.position.head_size], listing)
        self._find([file for file in known if not file.position.head_size], listing)  # anything fits these
        inherited = self.successions.resolve(known, listing) if self.successions else {}
        missed = [entry for entry in beside if entry.changed_at > self.since.get(_came_from(entry), inf)]
        current = newest_by_path(resumed)
        dated = _find_dated_rotations(current, beside, listing)
        new = [entry for entry in [*in_order(dated), *missed, *matching] if entry.path in listing.free]
        if self.rotated and new:
            new = _continue_in_copies(new, known, listing)
            kin = _by_original([file.entry for file in known if file.entry and not file.is_gone])
            new = [entry for entry in new if not _is_copy(entry, kin, listing.head_of)]
            new.sort(key=lambda entry: entry.changed_at if entry in dated or _rotated_from(entry) else inf)
        for entry in new:
            position = Position(inode=entry.identity, changed_at=entry.changed_at, target=entry.target)
            name = self._choose_name(entry)
            self.add(name, inherited.get(entry.path, position), entry)
            if entry.path in inherited and not listing.fits(inherited[entry.path], entry):
                self.files[name].saved_again_as = entry

    def _choose_name(self, entry: Entry) -> str:
        path = entry.link or entry.path
        names = (path if number == 1 else f"{path}//{number}" for number in count(1))
        return next(name for name in names if name not in self.used)

    def release(self, file: Tracked) -> None:
        """End a file that still exists, so that it is not taken for a missed rotation either."""
        file.is_gone = True
        path = path_of(file.name)
        self.since[path] = max(self.since[path], file.position.changed_at)

    def ignore_backups(self, links: list[Entry], beside: list[Entry]) -> None:
        """Take no file for a missed rotation of a link's target that has not changed, and so was not rotated."""
        by_path = {link.path: link for link in links}
        files = [file for file in self.files.values() if not file.is_gone and file.path in by_path]
        unchanged = {file.path for file in files if file.is_unchanged_in(by_path[file.path])}
        for entry in beside if unchanged else ():
            path = _rotated_from(entry)
            is_of_earlier_target = path in by_path and entry.link and entry.target != by_path[path].target
            if path in unchanged and not is_of_earlier_target:
                self.since[path] = max(self.since.get(path, -inf), entry.changed_at)

    def forget_ended(self) -> None:
        """Free old names for new files. The engine must get a list of partitions before the next `update`."""
        if len(self.ended) > 2 * ENDED_KEPT:
            self.used.difference_update(self.ended[:-ENDED_KEPT])
            del self.ended[:-ENDED_KEPT]
            self.since = {path: self.since[path] for path in map(path_of, self.used)}

    def _find(self, files: list[Tracked], listing: Listing) -> None:
        if self.rotated:
            files = [file for file in files if not listing.claim(file, [listing.by_inode.get(file.position.inode)])]
        for file in files:
            family = listing.families[family_of(file.path)] if self.rotated and file.position.head_size else []
            file.is_gone = not listing.claim(file, chain([listing.free.get(file.path)], family))
            file.was_replaced = file.is_gone and file.path in listing.paths


def path_of(name: str) -> str:
    """The path at which a partition was first seen."""
    return re.sub(r"//\d+$", "", name)


def family_of(path: str) -> str:
    """What rotation leaves of a path: "logs/app" of logs/app.log, logs/app.log.1 and logs/app-2026-03-04.log."""
    folder, name = os.path.split(path)
    return os.path.join(folder, re.split(r"\.|[-_]\d", name)[0])


def original_of(path: str) -> str:
    """ "app.log" for app.log.2.gz, and "" for a name that is not that of a rotated file."""
    folder, name = os.path.split(path)
    found = ROTATED.fullmatch(name)
    return os.path.join(folder, found[1]) if found else ""


def _rotated_from(entry: Entry) -> str:
    """The followed path that a file was rotated away from, or ""."""
    return _followed_path(entry, original_of(entry.path))


def _came_from(entry: Entry) -> str:
    """The same, but also for an earlier target of a link, where a new log may have begun before the link moved."""
    return entry.link if entry.link and entry.path == entry.target else _rotated_from(entry)


def _dated_from(entry: Entry) -> str:
    """The same for a name such as app.2026-03-04.log, which may as well be that of a backup or another log."""
    folder, name = os.path.split(entry.path)
    dated = DATED.fullmatch(name)
    return _followed_path(entry, os.path.join(folder, dated[1] + dated[2])) if dated else ""


def _followed_path(entry: Entry, original: str) -> str:
    if original and entry.link:
        return entry.link if original in (entry.target, original_of(entry.target)) else ""
    return original


def newest_by_path(files: list[Tracked]) -> dict[str, Tracked]:
    """Of the stored partitions that began at one path, the last. The others had been rotated away before."""
    oldest_first = sorted(files, key=lambda file: (file.position.changed_at, len(file.name), file.name))
    return {path_of(file.name): file for file in oldest_first}


def _find_dated_rotations(current: dict[str, Tracked], beside: list[Entry], listing: Listing) -> set[Entry]:
    """Return the dated files that a stop has left unread. They count only if the log itself has moved to such a name.

    `current` has the partition that was at each path before the stop.
    """
    moved = {path: file.entry for path, file in current.items() if file.entry and _dated_from(file.entry) == path}
    rotations = set()
    for entry in beside if moved else ():
        path = _dated_from(entry)
        is_newer = path in moved and entry.changed_at >= current[path].position.changed_at
        is_being_compressed = os.path.splitext(entry.path)[0] in listing.paths
        if is_newer and not is_being_compressed and not _is_backup(entry, moved[path], listing.free.get(path), listing):
            rotations.add(entry)
    return rotations


def _is_backup(entry: Entry, old_log: Entry, new_log: Entry | None, listing: Listing) -> bool:
    """Whether a file is a copy of either log, rather than one that came between them."""
    head = listing.head_of(entry)
    old_head = listing.head_of(old_log)
    if old_head.startswith(head) or (new_log is not None and listing.head_of(new_log).startswith(head)):
        return True
    return head.startswith(old_head) and old_head.count(b"\n") > 1  # a single line may be the header of all


def _continue_in_copies(new: list[Entry], known: list[Tracked], listing: Listing) -> list[Entry]:
    """If a link's new target begins with all of an earlier one, let that partition continue there. Returns the rest."""
    by_path = {entry.path: entry for entry in new if entry.target}
    if not by_path:
        return new
    for file in reversed(known):
        old = file.entry
        if old is None or old.link not in by_path or file.is_gone or not file.position.head_size:
            continue
        entry = by_path[old.link]
        is_other_target = old.target != entry.target
        if is_other_target and old.size <= entry.size and listing.head_of(entry).startswith(listing.head_of(old)):
            listing.claim(file, [entry])
    return [entry for entry in new if entry.path in listing.free]


def _by_original(entries: list[Entry]) -> defaultdict[str, list[Entry]]:
    """The files by their own path, and by the one that they were rotated from."""
    kin = defaultdict(list)
    for entry in entries:
        kin[entry.path].append(entry)
        kin[_rotated_from(entry)].append(entry)
    return kin


def _is_copy(entry: Entry, kin: defaultdict[str, list[Entry]], head_of: Callable[[Entry], bytes]) -> bool:
    """Whether a rotation is copying or compressing a known file into this one."""
    original = _came_from(entry) or os.path.splitext(entry.path)[0]
    if entry.target and original == entry.path:  # a link without a suffix, whose earlier targets are not its originals
        return False
    return any(head_of(other).startswith(head_of(entry)) for other in kin[original])
