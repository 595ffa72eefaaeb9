"""Recognizes the files of a lake table. Its folder also has files that it has replaced, or never committed."""

from __future__ import annotations

import glob
import os
import posixpath
from collections.abc import Callable, Sequence
from functools import cache
from typing import Any

from rainband.connectors.files.source.listing import Entry, Files, RemoteFiles
from rainband.errors.kinds import is_network
from rainband.formats import Raw
from rainband.sources.contract import Impasse, SourceContext

REFUSED_NOTE = "refused lake table"
RANDOM_PREFIX = 2  # characters in the names of the folders of a Delta table with column mapping
ICEBERG_METADATA = "[v0-9][0-9]*.metadata.json"  # such as v1.metadata.json, or 00001-UUID.metadata.json
SPOUTS = {"Delta Lake": ("DeltaSpout", "delta"), "Iceberg": ("IcebergSpout", "iceberg")}


class LakeCheck:
    """Refuses the files of a lake table for a new job. One that has run before gets a notice."""

    def __init__(self, context: SourceContext) -> None:
        self.context = context
        self.is_done = isinstance(context.decoder.format, Raw)  # which copies files, not rows
        # Without a feed, it loads a static table, which it does again at each start and has no position for.
        task = context.task
        self.has_run = context.feed is None and task.plan.has_state and not task.is_first_start

    def note_resumed(self) -> None:
        feed = self.context.feed
        self.has_run = feed is None or REFUSED_NOTE not in feed.stored_notes
        if feed is not None and not self.has_run:
            feed.notes[REFUSED_NOTE] = True

    def check(self, files: Files, entries: Sequence[Entry]) -> None:
        """Look at the first listing that has any files. Raises Impasse."""
        if self.is_done or not entries:
            return
        refusal = explain_lake_files(files, entries)
        feed = self.context.feed
        notes = {} if feed is None else feed.notes
        if refusal is not None and not self.has_run:
            notes[REFUSED_NOTE] = True
            raise refusal
        notes.pop(REFUSED_NOTE, None)
        self.is_done = True
        if refusal is not None:
            self.context.task.report_notice(str(refusal))


def explain_lake_files(files: Files, entries: Sequence[Entry]) -> Impasse | None:
    """Return the error for Parquet files that a folder or a glob has matched, if they belong to a table."""
    named = set(map(os.path.normpath, files.patterns))
    paths = [entry.path for entry in entries if entry.path.endswith(".parquet")]
    paths = [path for path in paths if os.path.normpath(path) not in named]  # which also merges the slashes of a URL
    if isinstance(files, RemoteFiles):
        paths = paths[:1]  # each further folder would take requests
        has_match = _quietly(files.system.glob)
    else:
        paths = [os.path.abspath(os.path.join(files.folder, path)) for path in paths]
        has_match = cache(lambda pattern: any(glob.iglob(pattern)))
    for folder in dict.fromkeys(map(posixpath.dirname, paths)):
        if system := _find_system(folder, has_match):
            spout, connector = SPOUTS[system]
            problem = (
                f"the files in {folder} belong to a table of {system}, so they may have rows that were deleted, "
                "and others twice"
            )
            return Impasse(problem, f"Read the table with {spout}, or in SQL with connector = '{connector}'")
    return None


def _find_system(folder: str, has_match: Callable[[str], bool]) -> str:
    """Return the format of the table that has its data files in this folder, or ""."""
    may_be_delta = True
    while name := posixpath.basename(folder):
        parent = posixpath.dirname(folder)
        if may_be_delta and has_match(f"{glob.escape(folder)}/_delta_log/*.json"):
            return "Delta Lake"
        if name == "data" and has_match(f"{glob.escape(parent)}/metadata/{ICEBERG_METADATA}"):
            return "Iceberg"
        may_be_delta = may_be_delta and ("=" in name or len(name) == RANDOM_PREFIX)
        folder = parent
    return ""


def _quietly(find: Callable[[str], Any]) -> Callable[[str], bool]:
    """A policy may forbid the folders above those that are read, and each driver has its own error for that."""

    def has_match(pattern: str) -> bool:
        try:
            return bool(find(pattern))
        except Exception as error:
            if is_network(error):
                raise
            return False

    return has_match
