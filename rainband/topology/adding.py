"""`Adder`, which `TopologyContext.adder` returns."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol


class Adder(Protocol):
    """Emits rows (key, number) on one stream. Its user must know that all numbers of a key can be added or compared."""

    def add(self, key: object, number: object) -> bool:
        """Emit the row as part of the current call. Returns False if it must be given to `emit` instead."""

    def take_rows(
        self, key: str, number: str, plain_until: Callable[[list[Any], int, int, int], int], since: Callable[[], float]
    ) -> None:
        """Say that the bolt only adds these two fields of most rows (1 if `number` is ""), and need not be called.

        `plain_until(rows, start, key_at, number_at)` gives the index of the first item for which that does not hold.
        Neither does it for rows before the event time `since()`.
        """
