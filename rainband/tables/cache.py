"""Remembers the answers of a table for a while. Pure: the caller passes the time, and the function that asks."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from rainband import UsageError

CACHE_S, CACHE_ROWS = 60.0, 100_000


def check_limits(cache_s: object, cache_rows: object) -> None:
    """Raises UsageError."""
    if isinstance(cache_s, bool) or not isinstance(cache_s, int | float) or not cache_s >= 0:
        raise UsageError(f"cache_s is {cache_s!r:.80}", "Write a number of seconds, or 0 to ask for every batch")
    if type(cache_rows) is not int or cache_rows < 0:
        raise UsageError(f"cache_rows is {cache_rows!r:.80}", f"Write a whole number, such as {CACHE_ROWS}")


class Cache:
    """An answer is used for `cache_s`. Beyond `cache_rows` keys, the one that was unused for longest is dropped."""

    def __init__(self, ask: Callable[[list[Any]], Mapping[Any, Any]], cache_s: float, cache_rows: int) -> None:
        self.ask = ask
        self.cache_s = cache_s
        self.cache_rows = cache_rows if cache_s else 0
        self.entries: OrderedDict[Any, tuple[float, Any]] = OrderedDict()

    def rows(self, keys: Iterable[Any], now: float) -> dict[Any, Any]:
        """The answer for each key, which is None if it has no row. An error is an answer too, but is not kept."""
        rows, missing, entries = dict.fromkeys(keys), [], self.entries
        for key in rows:
            entry = entries.get(key)
            if entry is not None and entry[0] > now:
                entries.move_to_end(key)
                rows[key] = entry[1]
            elif key is not None:
                missing.append(key)
                if entry is not None:
                    del entries[key]
        if missing:
            answers, until = self.ask(missing.copy()), now + self.cache_s
            for key in missing:
                row = rows[key] = answers.get(key)
                if not isinstance(row, Exception):
                    entries[key] = (until, row)
            for _ in range(len(entries) - self.cache_rows):
                entries.popitem(last=False)
        return rows
