"""The state of the current lane. Each of its records has a list of items and a note, and neither changes in place."""

from __future__ import annotations

from collections.abc import MutableSequence
from typing import Any

from rainband import Scope

Name = tuple[Any, ...]
PAGE_BYTES = 1 << 16


class Records:
    def __init__(self, scope: Scope, bolt: Any) -> None:
        self.scope, self.bolt = scope, bolt
        self.delete = scope.delete

    def items(self, name: Name) -> MutableSequence[Any]:
        self.scope.enter(name)
        items: MutableSequence[Any] = self.bolt.items
        return items

    def note(self, name: Name) -> Any:
        self.scope.enter(name)
        return self.bolt.note

    def set_note(self, name: Name, note: object) -> None:
        self.scope.enter(name)
        self.bolt.note = note


class Queue:
    """Byte strings in their order of arrival. They are spread over small records, its *pages*.

    So a checkpoint writes only the last page, and a memory budget can leave all others on disk.
    """

    def __init__(self, records: Records, name: Name) -> None:
        self.records, self.name = records, name
        note: tuple[int, int, int, int] = records.note(name) or (0, 0, 0, 0)
        self.first, self.last, self.last_bytes, self.size = note

    def append(self, data: bytes) -> None:
        if self.last_bytes >= PAGE_BYTES:
            self.last, self.last_bytes = self.last + 1, 0
        self.records.items((self.name, self.last)).append(data)
        self.last_bytes += len(data)
        self.size += len(data)
        self._save()

    def pop(self, limit_bytes: float) -> list[bytes]:
        """Remove whole pages from the front, until they exceed the limit or none is left."""
        taken: list[bytes] = []
        before = self.size
        while self.size and before - self.size < limit_bytes:
            page = list(self.records.items((self.name, self.first)))
            self.records.delete((self.name, self.first))
            taken += page
            self.first += 1
            self.size -= sum(map(len, page))
        if self.size:
            self._save()
        else:
            self.first = self.last = self.last_bytes = 0
            self.records.delete(self.name)
        return taken

    def _save(self) -> None:
        self.records.set_note(self.name, (self.first, self.last, self.last_bytes, self.size))
