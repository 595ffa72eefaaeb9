"""Prepares Beam's file sinks for a cluster, where workers have other directories and a rename may be replayed."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from apache_beam import ParDo
from apache_beam.io.filebasedsink import FileBasedSink
from apache_beam.io.fileio import WriteToFiles
from apache_beam.io.filesystems import FileSystems
from apache_beam.io.iobase import Write
from apache_beam.options.value_provider import StaticValueProvider

from rainband import UsageError


def prepare_sink(transform: Any) -> None:
    """Adjust `transform` if it belongs to a file sink. Call this before the transform is expanded."""
    if isinstance(transform, WriteToFiles):
        transform.path = absolute(transform.path)
    elif isinstance(transform, Write) and isinstance(sink := transform.sink, FileBasedSink):
        sink.file_path_prefix = absolute(sink.file_path_prefix)
        # Beam's pattern lacks the window, so a replay would not find the files that were renamed before the crash.
        sink.shard_name_glob_format = sink._template_replace_window(sink.shard_name_glob_format)
    elif isinstance(transform, ParDo) and transform.label == "FinalizeWrite":
        for sink in transform.args:  # copies, with which this step opens only empty shards
            if isinstance(sink, FileBasedSink):
                sink.open_writer = partial(open_last, sink.open_writer)


def check_later_pane(step: str, window: Any) -> None:
    """Raises UsageError if `step` would delete the files of the window's first pane, which have the same names."""
    if step.endswith("/WriteImpl/PreFinalize"):
        what = f"'{step.rsplit('/', 3)[0]}' got a second pane of the window {window}, which would replace its files"
        raise UsageError(what, "Give it windows without early and late panes, or use WriteToSink")


def absolute(path: Any) -> Any:
    """Resolve a relative path here, because a worker's working directory is deleted with the job."""
    if isinstance(path, StaticValueProvider) and FileSystems.get_scheme(path.get()) is None:
        return StaticValueProvider(str, os.path.join(Path.cwd(), path.get()))
    return path


def open_last(open_writer: Callable[[str, str], object], folder: str, name: str) -> object:
    """Shards are numbered in the order of their random names. In a replay, an empty one must not replace a full one."""
    return open_writer(folder, f"~{name}")
