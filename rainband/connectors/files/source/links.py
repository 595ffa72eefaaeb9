"""Finds the files behind followed links: those that a link's target was rotated into, and its earlier targets.

A link may be the file itself, as in Kubernetes, or one of its folders, such as `current` in a folder of releases.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import cache
from math import inf
from typing import NamedTuple

from rainband.connectors.files.source.listing import Entry, LocalFiles
from rainband.connectors.files.source.tracking import DATED, Position, Tracked, Tracker, family_of, original_of, path_of

LINGER_S = 60.0  # before a target is left, because its writer may have last lines, and a removed link may return
EARLIER_FILES_MAX = 50  # of each link, because one that moves on every hour would collect them without end


class Move(NamedTuple):
    """The link that is listed as `entry` had the target `source` before."""

    entry: Entry
    source: str


class Links:
    """Resolves the links among local `files`, whose targets are logs. It looks at a file again only if that changes."""

    def __init__(self, files: LocalFiles, tracker: Tracker, is_own: Callable[[str], bool]) -> None:
        self.files = files
        self.tracker = tracker
        self.is_own = is_own
        self.resolved: dict[Entry, Entry] = {}
        self.removed_at: dict[str, float] = {}  # by link
        self.targets: dict[str, str] = {}  # by link, when it was last listed
        self.moves: dict[str, Move] = {}  # by link, in the last listing

    def release_old_files(self, now: float) -> None:
        """End each link's oldest files, and all those of a link that was removed a while ago, once they are read."""
        by_link = defaultdict(list)
        for file in self.tracker.files.values():
            if file.entry is not None and file.entry.link and not file.is_gone:
                by_link[file.entry.link].append(file)
        self.removed_at = {link: self.removed_at.get(link, now) for link in by_link if not is_link(self.files, link)}
        for link, files in by_link.items():
            if not all(map(_is_read, files)):
                continue
            files.sort(key=lambda file: file.position.changed_at)
            is_removed = now - self.removed_at.get(link, now) >= LINGER_S
            for file in files if is_removed else files[:-EARLIER_FILES_MAX]:
                self.tracker.release(file)

    def extend(self, matching: list[Entry], beside: list[Entry]) -> tuple[list[Entry], list[Entry]]:
        """Return both lists with their targets. `beside` gains the files around those and the earlier targets.

        Raises FileNotFoundError if a link changes meanwhile.
        """
        real_folder = cache(lambda folder: os.path.realpath(os.path.join(self.files.folder, folder)))
        before = self.resolved
        self.resolved = {entry: before.get(entry) or self._resolve(entry, real_folder) for entry in matching + beside}
        matching = [self.resolved[entry] for entry in matching]
        beside = [self.resolved[entry] for entry in beside]
        linked = self._list_linked()
        self._note_moves(matching, linked)
        links = {file.position.target: path_of(file.name) for file in linked}
        links |= {entry.target: entry.path for entry in matching if entry.target and self.is_own(entry.path)}
        if not links:
            return matching, beside

        def locate(entry: Entry) -> str:
            return entry.target or os.path.normpath(os.path.join(real_folder(""), entry.path))

        listed = set(map(locate, matching))
        beside = [entry for entry in beside if locate(entry) not in listed]
        listed.update(map(locate, beside))
        # A target that is reached only through a linked folder has its rotated files in `beside` already.
        elsewhere = {target: link for target, link in links.items() if target != _in_real_folder(link, real_folder)}
        return matching, beside + self._around(elsewhere, listed)

    def _list_linked(self) -> list[Tracked]:
        return [file for file in self.tracker.files.values() if file.position.target and not file.is_gone]

    def _note_moves(self, matching: list[Entry], linked: list[Tracked]) -> None:
        before = self.targets
        links = [entry for entry in matching if entry.target]
        moved = [link for link in links if before.get(link.path, link.target) != link.target]
        self.moves = {link.path: Move(link, before[link.path]) for link in moved}
        # A link dangles while its target is rotated.
        self.targets = {link: before[link] for link in before.keys() & {path_of(file.name) for file in linked}}
        self.targets |= {link.path: link.target for link in links}

    def _resolve(self, entry: Entry, real_folder: Callable[[str], str]) -> Entry:
        target = _in_real_folder(entry.path, real_folder)
        if os.path.islink(target):
            target = os.path.realpath(target)
        if target == os.path.normpath(os.path.join(real_folder(""), entry.path)):
            return entry
        if os.stat(target).st_ino != entry.inode:
            raise FileNotFoundError(entry.path)
        return entry._replace(target=target)

    def _around(self, links: dict[str, str], listed: set[str]) -> list[Entry]:
        """Return the files in the families of the targets, except those `listed`. `links` has the link by target."""
        by_family = {family_of(target): target for target in links}
        by_original = {original_of(target) or target: target for target in links}
        folders = set(map(os.path.dirname, links))
        entries = []
        for entry in self.files.beside(folders, lambda path: path not in listed and family_of(path) in by_family):
            if entry.path in links:
                target = entry.path
            else:
                target = by_original.get(original_of(entry.path)) or by_family[family_of(entry.path)]
            entries.append(entry._replace(target=target, link=links[target]))
        return entries


class VersionLinks(Links):
    """Links whose targets replace each other, so that the current one must be the last to be read from its start."""

    def __init__(self, files: LocalFiles, tracker: Tracker, is_own: Callable[[str], bool]) -> None:
        super().__init__(files, tracker, is_own)
        self.left_at: dict[str, float] = {}  # by earlier target

    def release_old_files(self, now: float) -> None:
        """Also end copies, and the files of each target that was left a while ago. An edit there must not go live."""
        super().release_old_files(now)
        target_of = cache(lambda link: os.path.realpath(os.path.join(self.files.folder, link)))  # even if it dangles
        by_target = defaultdict(list)
        for file in self._list_linked():
            if file.entry is None or not file.entry.link:
                continue
            if file.position.target != target_of(file.entry.link):
                by_target[file.position.target].append(file)
            elif file.is_copy and _has_unrelated_name(file.entry) and _is_read(file):
                self.tracker.release(file)  # at once, because a restart forgets that it is a copy
        self.left_at = {target: self.left_at.get(target, now) for target in by_target}
        for target, files in by_target.items():
            if now - self.left_at[target] >= LINGER_S and all(map(_is_read, files)):
                for file in files:
                    self.tracker.release(file)

    def extend(self, matching: list[Entry], beside: list[Entry]) -> tuple[list[Entry], list[Entry]]:
        """Also end the partitions of files and targets that have returned, and leave out the unused versions."""
        resumed = [file for file in self.tracker.files.values() if file.entry is None and not file.is_gone]
        oldest_first = _sort_oldest_first(resumed)
        self.targets |= {path_of(file.name): file.position.target for file in oldest_first if file.position.target}
        matching, beside = super().extend(matching, beside)
        for file in resumed:
            if not file.position.target:  # 0.15.0 stored none, so the link may have moved
                file.is_earlier_version = is_link(self.files, file.path)
        self._release_restored(matching)
        self.tracker.ignore_backups([entry for entry in matching if entry.target], beside)
        unused = self._find_unused_versions(beside)
        if self.moves:
            skipped = self._find_skipped(unused) if resumed else set()
            unused -= skipped
            self._supersede(restarted={entry.link for entry in skipped})
        return matching, [_with_own_target(entry) for entry in beside if entry not in unused]

    def _release_restored(self, matching: list[Entry]) -> None:
        """End each file that was moved away and is back at its path, so that it is read again from its start."""
        by_path = {entry.path: entry for entry in matching}
        for file in self._list_moved_away():
            entry = by_path.get(path_of(file.name))
            if entry is not None and self._is_same_file(file.position, entry):
                file.is_earlier_version = True
                self.tracker.release(file)

    def _list_moved_away(self) -> list[Tracked]:
        """Return the files that were last seen under another name than the one that they began with."""
        files = self.tracker.files.values()
        moved = [file for file in files if file.entry is not None and file.entry.path != path_of(file.name)]
        if resumed := [file for file in files if file.entry is None]:
            # A position stores no name, but only the newest file of a path can have been there before the stop.
            newest = {path_of(file.name): file for file in _sort_oldest_first(files)}
            moved += [file for file in resumed if newest[path_of(file.name)] is not file]
        return [file for file in moved if not file.is_gone]

    def _is_same_file(self, position: Position, entry: Entry) -> bool:
        """Compare the content too, because inodes are reused."""
        if entry.inode != position.inode or not position.head_size:
            return False
        return position.fits(self.tracker.head_of(entry)) or self.tracker.fits_recoded(position, entry)

    def _find_unused_versions(self, beside: list[Entry]) -> set[Entry]:
        """Return the files that are numbered like a target, but are neither being read, nor compressed from one."""
        files = [file for file in self.tracker.files.values() if not file.is_gone]
        inodes = {file.position.inode for file in files}
        targets = {file.position.target for file in files}
        return {
            entry
            for entry in beside
            if _is_numbered_like_target(entry)
            and entry.inode not in inodes
            and os.path.splitext(entry.path)[0] not in targets
        }

    def _find_skipped(self, unused: set[Entry]) -> set[Entry]:
        """Return the versions that a link may have had during a stop, between its last target and its current one."""
        skipped = set()
        for entry in unused:
            move = self.moves.get(entry.link)
            if move and self.tracker.since.get(entry.link, inf) < entry.changed_at <= move.entry.changed_at:
                skipped.add(entry)
        return skipped

    def _supersede(self, restarted: set[str]) -> None:
        """Have each new target read from its start. A copy of the last one is continued, unless it is `restarted`."""
        for file in self._list_linked():
            link = path_of(file.name)
            if (move := self.moves.get(link)) is None:
                continue
            file.is_earlier_version = True
            if file.position.target == move.source and link not in restarted:
                continue
            file.not_in = move.entry
            if (file.position.target, file.position.inode) == (move.entry.target, move.entry.inode):
                self.tracker.release(file)


def _sort_oldest_first(files: Iterable[Tracked]) -> list[Tracked]:
    """Sort partitions by the number in their name, which counts the files that have had their path."""
    return sorted(files, key=lambda file: (len(file.name), file.name))


def _has_unrelated_name(entry: Entry) -> bool:
    """Whether it is rules.txt.bak or rules.draft.txt beside the target rules.txt, and so not named like a rotation."""
    is_rotation = original_of(entry.path) or DATED.fullmatch(os.path.basename(entry.path))
    return entry.path != entry.target and not is_rotation


def _with_own_target(entry: Entry) -> Entry:
    """Make a numbered version an earlier target, which is left in time, and not a rotation of the current one."""
    return entry._replace(target=entry.path) if _is_numbered_like_target(entry) else entry


def _is_numbered_like_target(entry: Entry) -> bool:
    """Whether it is rules.txt.3 beside the target rules.txt.2, and so another version rather than a rotation."""
    original = original_of(entry.path)
    return bool(entry.link and original) and entry.path != entry.target and original != entry.target


def is_link(files: LocalFiles, path: str) -> bool:
    """Whether a followed path or one of its folders is a link, even a dangling one."""
    path = os.path.join(os.path.realpath(files.folder), path)
    return os.path.realpath(path) != os.path.normpath(path)


def _is_read(file: Tracked) -> bool:
    return file.entry is not None and file.position.read_size == file.entry.size


def _in_real_folder(path: str, real_folder: Callable[[str], str]) -> str:
    folder, name = os.path.split(path)
    return os.path.join(real_folder(folder), name)
