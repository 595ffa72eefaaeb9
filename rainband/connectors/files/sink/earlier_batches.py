"""Recognizes a batch that an earlier release has begun to write into other files, so that its retry replaces those."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from urllib.parse import quote

from rainband import Batch, FailTuple
from rainband.connectors.files.sink.folders import folder_at
from rainband.connectors.files.sink.partition_folders import Naming, check_length
from rainband.connectors.files.sink.staging import Piece, is_of_batch


@lru_cache(maxsize=4096)
def name_former_folder(field: str, text: str) -> str:
    """The name before 0.15.0, which escaped each byte of UTF-8."""
    return check_length(field, f"{quote(field, safe='')}={quote(text, safe='')}")


class EarlierBatches:
    """Finds the files that an earlier release has begun for a batch.

    Only the first batches of a writer can have been begun, so it stops listing the folder once one has not.
    """

    def __init__(self) -> None:
        self.uniting_writer = ""  # whose later batches cannot be split by their fields
        self.new_writer = ""  # whose later batches cannot be in folders with their former names

    def was_split(self, path: str, batch: Batch, partitions: set[str]) -> bool:
        """Whether 0.18.0 has begun to write this batch with a file for each set of fields, which must be replaced."""
        if batch.writer == self.uniting_writer:
            return False
        folder = folder_at(path)
        written = []
        with suppress(PermissionError):  # the sink may only write
            written = [name for each in partitions for name in folder.names_in(each) if is_of_batch(name, batch)]
        if not written:
            self.uniting_writer = batch.writer
        return any(name.startswith(f"{batch}_") for name in written)

    def find_former_pieces(
        self, path: str, batch: Batch, partitions: set[str], encode: Callable[[Naming], list[Piece]]
    ) -> list[Piece]:
        """If this batch was begun in folders with former names, return its pieces, so that no row is in two folders."""
        if batch.writer == self.new_writer:
            return []
        folder = folder_at(path)
        with suppress(FailTuple, PermissionError):  # a name was too long then, or the sink may only write
            pieces = encode(name_former_folder)
            former = {piece.partition for piece in pieces} - partitions
            if any(is_of_batch(name, batch) for partition in former for name in folder.names_in(partition)):
                return pieces
        self.new_writer = batch.writer
        return []
