"""Counts how often the state of each name was dropped, which makes supervisors delete its overflow files. Pure.

    drops/<name>   that number

Each number has its own folder on a supervisor. So a new topology never sees the letters of a dropped one, and those go
whenever their host reports them: also after it was down, or after a worker that was stopping has added some.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from rainband.nimbus.store.interface import Put

PREFIX = "drops/"


class Drops:
    """The numbers as they are stored."""

    def __init__(self, values: Mapping[str, bytes]) -> None:
        self._counts = {
            key.removeprefix(PREFIX): int(value)
            for key, value in values.items()
            if key.startswith(PREFIX) and value.isdigit()
        }

    def count(self, name: str) -> int:
        return self._counts.get(name, 0)

    def make_change(self, name: str) -> Put:
        """Return the write for one more drop. Call `add` once it is stored."""
        return Put(PREFIX + name, b"%d" % (self.count(name) + 1))

    def add(self, name: str) -> None:
        self._counts[name] = self.count(name) + 1

    def select_dropped(self, folders: Iterable[tuple[str, int]]) -> tuple[tuple[str, int], ...]:
        """Return those of the overflow folders, each a name and a number, that are to be deleted."""
        return tuple([(name, drops) for name, drops in folders if drops < self.count(name)])
