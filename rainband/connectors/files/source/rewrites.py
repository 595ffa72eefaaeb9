"""Keeps the position of a file whose path has another file now, if that one may repeat its rows."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from rainband.connectors.files.source.exports import find_overlap
from rainband.connectors.files.source.listing import Entry
from rainband.connectors.files.source.tracking import Listing, Position, Tracked, newest_by_path, path_of

REMOVED_KEPT = 10_000


class Rewrites:
    """Examines each new file at the path of an earlier one, before it is read.

    `scan` yields the records of a file's blocks. One that keeps changing is examined after `settle_s`.
    Unless it `compares_rows`, each such file may repeat rows: no content shows that different rows are new.
    """

    def __init__(
        self, scan: Callable[[Entry], Iterable[Any]], now: Callable[[], float], settle_s: float, compares_rows: bool
    ) -> None:
        self.compares_rows = compares_rows
        self.scan = scan
        self.now = now
        self.settle_s = settle_s
        self.removed: dict[str, Position] = {}  # by path, oldest first
        self.changing: dict[str, tuple[Entry, float]] = {}  # by path: how it was last listed, and when it began

    def is_saved_again(self, position: Position, entry: Entry, head: bytes) -> bool:
        """Whether a file that does not continue at `position` has rows from before it."""
        return bool(position.head_size and self._judge(position, entry, position.fits(head)))

    def resolve(self, known: list[Tracked], listing: Listing) -> dict[str, Position]:
        """Take the files that are not to begin out of the listing, and return the positions at which others begin."""
        inherited = {}
        for path in self.removed.keys() & listing.free.keys():
            verdict = self._judge_listed(self.removed[path], listing.free[path], listing)
            if verdict is None:
                del listing.free[path]
                continue
            position = self.removed.pop(path)
            if verdict:
                inherited[path] = position
        for file in reversed(known):
            if file.is_gone and file.position.head_size:
                self._replace(file, listing)
        moved = [file for file in known if listing.free and not file.is_gone and path_of(file.name) in listing.free]
        for path, file in newest_by_path(moved).items():
            if self._repeats_moved(file.position, listing.free[path]):
                inherited[path] = file.position
        return inherited

    def _repeats_moved(self, position: Position, entry: Entry) -> bool:
        """Whether a file may repeat the one at its path before, which has become a backup or a rotated log."""
        if not self.compares_rows:
            return bool(position.head_size and entry.size)
        # Logs may well begin alike, so that proves nothing.
        return bool(position.sample) and find_overlap(position.sample, self.scan(entry)).has_all

    def _replace(self, file: Tracked, listing: Listing) -> None:
        """Let a file whose content is nowhere wait at its path, unless what is there has only other rows."""
        entry = listing.free.get(file.path)
        if entry is None:
            if file.path not in listing.paths:
                self._remember(file)
            return
        verdict = self._judge_listed(file.position, entry, listing)
        if verdict is False:
            return
        del listing.free[entry.path]
        file.is_gone = file.was_replaced = False
        if verdict:
            file.entry = file.saved_again_as = entry
            file.not_in = None

    def _remember(self, file: Tracked) -> None:
        self.removed[file.path] = file.position
        if len(self.removed) > REMOVED_KEPT:
            del self.removed[next(iter(self.removed))]

    def _judge_listed(self, position: Position, entry: Entry, listing: Listing) -> bool | None:
        before, since = self.changing.get(entry.path, (None, self.now()))
        self.changing[entry.path] = entry, since
        if entry != before and self.now() < since + self.settle_s:
            return None
        del self.changing[entry.path]
        return self._judge(position, entry, listing.fits(position, entry))

    def _judge(self, position: Position, entry: Entry, has_same_head: bool) -> bool | None:
        """Return whether the file repeats rows, or None while it has none."""
        if has_same_head:
            return True
        if not self.compares_rows:
            return True if entry.size else None
        if not position.sample:
            return False
        overlap = find_overlap(position.sample, self.scan(entry))
        return overlap.has_run or overlap.has_all if overlap.has_rows else None
