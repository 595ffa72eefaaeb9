"""Refuses a call whose key has another type than the keys of its bolt, because it would find no state."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any

from rainband.errors import UsageError
from rainband.groupings.key_types import NULL, name_type
from rainband.state.disk.cached_rows import CachedRows
from rainband.state.keys import key_of_row
from rainband.state.rows import ABSENT
from rainband.topology.plan import ComponentPlan
from rainband.worker.bolts.stateful.processor import TransactionProcessor

SAMPLE_KEYS = 100  # of each table, so that a wrong call does not stop the worker for long


class KeyTypeCheck:
    """Knows the types of the key's fields from the model of the bolt's input, and from the keys in this worker."""

    def __init__(self, bolt: ComponentPlan) -> None:
        self._bolt = bolt
        self._types = [set(bolt.key_types.get(field, ())) for field in bolt.key_fields]
        self.processors: list[TransactionProcessor] = []  # of the bolt's tasks here

    def check(self, key: object, owner: TransactionProcessor) -> None:
        """Raises UsageError if a field of the key has a wrong type. Until any type is known, only null is wrong."""
        names = self._name_parts(key)
        if all(name in known for name, known in zip(names, self._types, strict=True)):
            return
        if any(table.rows.get(key) is not ABSENT for table in owner.state.tables.values()):
            self._learn(key)
        for processor in self.processors:
            for stored in self._sample_keys(processor):
                self._learn(stored)
        for field, name, known in zip(self._bolt.key_fields, names, self._types, strict=True):
            if name not in known and (name == NULL or known - {NULL}):
                wanted = " or ".join(sorted(known - {NULL})) or "a value"
                fix = "Send that type, or convert the request with serve(of=Model)"
                raise UsageError(f"the request's {field} is {name}, but '{self._bolt.id}' is keyed by {wanted}", fix)

    def _name_parts(self, key: Any) -> Sequence[str]:
        return [name_type(type(part)) for part in ((key,) if len(self._types) == 1 else key)]

    def _learn(self, key: object) -> None:
        if len(self._types) == 1 or (isinstance(key, tuple) and len(key) == len(self._types)):
            for name, known in zip(self._name_parts(key), self._types, strict=True):
                known.add(name)

    def _sample_keys(self, processor: TransactionProcessor) -> Iterator[object]:
        yield from islice(processor.time.by_key or (), SAMPLE_KEYS)
        for table in processor.state.tables.values():
            if table.shared:
                continue
            rows = table.rows
            stored = list(islice((key for key, row in rows.by_key.items() if row.value is not ABSENT), SAMPLE_KEYS))
            if not stored and isinstance(rows, CachedRows) and not rows.has_all:
                stored = [rows.decode(data)[0] for _, _, data in rows.stored.page_from(0, 1)]
            yield from (key_of_row(key, self._bolt) for key in stored)
