"""Tells a later restore that the stored manifests are outdated. See `nimbus/checkpointing/manifests.py`."""

from __future__ import annotations

from rainband.runtime.checkpoints.files import StateFiles


class GapMarks:
    """Stores the marks that assignments name. Each worker does, because any of them may be the first to write rows."""

    def __init__(self, files: StateFiles, worker: str) -> None:
        self.files = files
        self.worker = worker
        self.stored = ""
        self.writing = ""

    def store_now(self, mark: str) -> None:
        """Wait until the mark is durable. Raises StoreError."""
        if mark:
            self.files.adopt(self._name_of(mark), bytes, None)
            self.stored = mark

    def is_stored(self, mark: str) -> bool:
        """Whether the mark is durable. If not, it is being written. Raises StoreError, and then starts again."""
        if mark in ("", self.stored):
            return True
        if self.writing != mark:
            self.files.write(self._name_of(mark), b"")
        self.writing = ""
        if self.files.written(self._name_of(mark)):
            self.stored = mark
        else:
            self.writing = mark
        return self.stored == mark

    def store_again_if_missing(self, listed: frozenset[str]) -> None:
        """The next `is_stored` writes it."""
        if f"{self.stored}.{self.worker}" not in listed:
            self.stored = ""

    def _name_of(self, mark: str) -> str:
        return f"{self.files.root}{mark}.{self.worker}"
