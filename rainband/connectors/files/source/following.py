"""Decides how a spout follows its files: as logs, or as the versions of a value.

The files alone cannot tell. A link that returns to a log must continue it, and one that returns to rules or a table
must make them the latest again. So the consumers decide, and they decide only this:

    Rotations are always followed. If a spout feeds only side inputs or broadcasts, an earlier target of a link is left
    after a minute, and a copy that is not named like a rotation at once. A file or target that returns is read again.
"""

from __future__ import annotations

import os
from collections.abc import Callable

from rainband import TopologyContext
from rainband.connectors.files.source.links import Links, VersionLinks
from rainband.connectors.files.source.listing import Entry, Files, LocalFiles
from rainband.connectors.files.source.tracking import Tracker, family_of
from rainband.connectors.files.source.versions import READ_AS_LOG, feeds_only_latest_values, feeds_shared_value


class Following:
    """Adds rotated files and earlier targets to each listing for `tracker`. The task reads what `is_own`."""

    def __init__(self, files: Files, tracker: Tracker, task: TopologyContext, is_own: Callable[[str], bool]) -> None:
        self.tracker = tracker
        self.task = task
        reads_versions = feeds_only_latest_values(task)
        self.reports_moves = not reads_versions and feeds_shared_value(task)
        links_class = VersionLinks if reads_versions else Links
        self.links = links_class(files, tracker, is_own) if isinstance(files, LocalFiles) else None

    def extend(self, matching: list[Entry], now: float) -> tuple[list[Entry], list[Entry]]:
        """Return the `matching` files with their targets, and the files beside them. Raises FileNotFoundError."""
        if self.links is None:
            return matching, []
        self.links.release_old_files(now)
        matching, beside = self.links.extend(matching, self._list_beside(self.links.files, matching))
        if self.reports_moves and self.links.moves:
            self.task.report_notice(READ_AS_LOG.format(path=min(self.links.moves)))
        return matching, beside

    def _list_beside(self, files: LocalFiles, matching: list[Entry]) -> list[Entry]:
        families = {family_of(file.path) for file in self.tracker.files.values()}
        folders = set(map(os.path.dirname, families))
        paths = {entry.path for entry in matching}
        return files.beside(folders, lambda path: path not in paths and family_of(path) in families)
