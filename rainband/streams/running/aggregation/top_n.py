"""`top(n)`. A window has its `best` n counts, and collects up to n *candidates* before it sorts them in.

So a key costs about the same for any n, and the state is at most twice as large as the result.
"""

from __future__ import annotations

from typing import Any

from rainband import Scope
from rainband.records.checkpoints import KEEPS_CANDIDATES
from rainband.windows import WindowOperator


def ranked(counts: list[Any], limit: int) -> tuple[Any, ...]:
    """The pairs (key, count) with the highest counts. Of equal counts, the smaller key comes first."""
    try:
        counts.sort(key=lambda pair: (-pair[1], pair[0]))
    except TypeError:  # the keys have no order
        counts.sort(key=lambda pair: (-pair[1], repr(pair[0])))
    return tuple(counts[:limit])


class TopOperator(WindowOperator):
    """Keeps the candidates in `_tuples`, a state that the plans of all releases have."""

    def __init__(self, bolt: Any) -> None:
        super().__init__(bolt)
        self.count: int = bolt.count

    def layout(self) -> dict[str, str]:
        return {**super().layout(), KEEPS_CANDIDATES: ""}

    def open(self, scope: Scope) -> None:
        super().open(scope)
        self.bolt.add_count = self.add_count

    def add_count(self, key: Any, count: Any) -> None:
        candidates = self.kept.read()
        if len(candidates) < self.count:
            self.kept.table.check_value(key)
            self.kept.append((key, count))
            return
        self.bolt.best = ranked([*self.bolt.best, *candidates, (key, count)], self.count)
        if candidates:
            self.kept.replace(0, len(candidates), [])

    def give_up(self, at: float, name: Any) -> dict[str, Any]:
        self.scope.enter(name)
        candidates = self.kept.read()
        self.scope.enter(None)
        letter = super().give_up(at, name)
        letter["state"] = {"best": ranked([*letter["state"].get("best", ()), *candidates], self.count)}
        return letter
