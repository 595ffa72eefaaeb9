"""Notices when the rows of one key of a sink come from several tasks of a step, which may have reordered them."""

from __future__ import annotations

from collections.abc import Sequence

from rainband.errors import UsageError
from rainband.topology.tuples import Source, Tuple

KEYS_MAX = 100_000


class KeySenders:
    """Remembers from which task of the `steps` each recent value of the `key` has come."""

    def __init__(self, key: Sequence[str], steps: Sequence[str]) -> None:
        self.key = key
        self.tasks_by_step: dict[str, dict[object, int]] = {step: {} for step in steps}
        self.restored = 0  # so many of the next tuples are from a checkpoint, and other tasks may have sent them
        self.source: Source | None = None
        self.positions: list[int] = []  # of the key, in the tuples of that source

    def is_from_other_task(self, tup: Tuple) -> bool:
        """Whether the tuple's key has come from another task of the same step before."""
        if self.restored > 0:
            self.restored -= 1
            return False
        source = tup._source
        tasks = self.tasks_by_step.get(source.component)
        if tasks is None or source.is_replay:
            return False
        key = self._read_key(tup)
        if key is None:
            return False
        if len(tasks) >= KEYS_MAX:
            tasks.clear()
        try:
            return tasks.setdefault(key, source.task) != source.task
        except TypeError:  # it has a list or a dict
            return tasks.setdefault(repr(key), source.task) != source.task

    def _read_key(self, tup: Tuple) -> object:
        """Return None for a row without a key, such as the truncation of a table."""
        if tup._source is not self.source:
            self.source = tup._source
            self.positions = [tup.fields.index(name) for name in self.key if name in tup.fields]
        values = tup._values
        if len(self.positions) == 1:
            return values[self.positions[0]]
        parts = [values[position] for position in self.positions]
        return tuple(parts) if any(part is not None for part in parts) else None

    def make_error(self, tup: Tuple) -> UsageError:
        """Return the error for a tuple that is from another task."""
        return UsageError(
            f"'{tup._source.component}' changes the key {list(self.key)}, so its tasks can reorder the rows of one key",
            "Group it by the new key, or give it parallelism=1. If the order does not matter, give the sink "
            "ordered=False",
        )
