"""The batches that are staged in a table's hidden folder, and what users can do with them while no sink runs."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import msgspec
import pyarrow as arrow

from rainband import Batch
from rainband.connectors.files.sink.folders import Folder
from rainband.connectors.files.sink.staging import STAGED, staged_in
from rainband.connectors.lake.sink.table import LakeTable

HEAD = b"rainband"


class Head(msgspec.Struct):
    """Stored with a staged batch, because a sink with other arguments may commit it.

    `table` is the id of the table to which the ids of its fields belong, if they have any.
    """

    previous: str
    key: list[str]
    truncates: bool
    table: str = ""


def file_of(batch: Batch) -> str:
    return f"{STAGED}/.{batch}"


def batches_in(folder: Folder) -> list[Batch]:
    return sorted(staged_in(folder), key=lambda batch: batch.number)


def stage(folder: Folder, batch: Batch, rows: Any, head: Head) -> None:
    rows = rows.replace_schema_metadata({HEAD: msgspec.json.encode(head)})
    with folder.writing(file_of(batch)) as file, arrow.ipc.new_stream(file, rows.schema) as stream:
        stream.write_table(rows)


def read_staged(folder: Folder, batch: Batch) -> tuple[Any, Head]:
    """Raises FileNotFoundError."""
    rows = arrow.ipc.open_stream(folder.read(file_of(batch))).read_all()
    return rows, msgspec.json.decode(rows.schema.metadata[HEAD], type=Head)


def uncommitted(table: LakeTable) -> Iterator[tuple[Batch, Any]]:
    """The staged batches that a loaded table lacks, with their rows."""
    folder = table.folder()
    for batch in batches_in(folder):
        if batch.number > table.mark(batch.writer):
            with suppress(FileNotFoundError):  # a running sink has just committed it
                yield batch, read_staged(folder, batch)[0]
