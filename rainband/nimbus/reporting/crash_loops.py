"""The recent deaths of a topology's workers, by which a crash loop is known. Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Container

from rainband.runtime.health.trends import LATELY_S

IN_A_ROW_S = 2 * LATELY_S  # a supervisor waits up to a minute before a restart
DEATHS_MAX = 1000


class CrashLoop:
    """The deaths that have followed each other closely: when, where, and how many rows were lost."""

    def __init__(self) -> None:
        self._series: deque[tuple[float, object, int]] = deque(maxlen=DEATHS_MAX)

    def add(self, now: float, slot: object, lost: int) -> None:
        if self._series and now - self._series[-1][0] > IN_A_ROW_S:
            self._series.clear()
        self._series.append((now, slot, lost))

    def in_a_row(self, now: float, slots: Container[object]) -> int:
        """How often the worker that died last has died, or 0 if that is a while ago. A reboot ends each only once.

        It is also 0 if that worker has moved away from the topology's `slots`.
        """
        if not self._series or now - self._series[-1][0] > LATELY_S or self._series[-1][1] not in slots:
            return 0
        return sum(slot == self._series[-1][1] for _, slot, _ in self._series)

    def lost(self, now: float) -> int:
        return sum(lost for at, _, lost in self._series if now - at <= LATELY_S)
