"""Measures how much memory a worker's imports take, and how much each `open` and `prepare` adds."""

from __future__ import annotations

from collections.abc import Callable

from rainband.records.heartbeats import LoadedMemory
from rainband.worker.scheduling.garbage import PAGE_BYTES, rss_bytes


def measure_own_bytes() -> int:
    """Return the resident memory of this process. On Linux, mapped files are left out, as the limit does."""
    try:
        with open("/proc/self/statm", "rb") as file:
            _, resident, shared, *_ = map(int, file.read().split())
    except OSError:
        return rss_bytes()
    return (resident - shared) * PAGE_BYTES


class LoadMeter:
    """Follows the calls of `open` and `prepare` in one process. `measure` returns its memory, in bytes.

    A component is measured only when it first starts here. After a recovery, it would reuse the memory of its
    earlier instances, or find its model in a cache.
    """

    def __init__(self, measure: Callable[[], int]) -> None:
        self._measure = measure
        self._component = ""
        self._before_bytes = 0
        self._added: dict[str, list[int]] = {}
        self._imports_bytes: int | None = None
        self.loaded: LoadedMemory | None = None

    def note_opening(self, component: str) -> None:
        """Record that a task of `component` is about to open or, with '', that all tasks have opened."""
        used_bytes = self._measure()
        if self._imports_bytes is None:
            self._imports_bytes = used_bytes
        if self._component:
            self._added.setdefault(self._component, []).append(max(0, used_bytes - self._before_bytes))
        self._component = component
        self._before_bytes = used_bytes
        if not component:
            earlier = self.loaded.components if self.loaded is not None else {}
            added = {name: tuple(sizes) for name, sizes in self._added.items()}
            self.loaded = LoadedMemory(self._imports_bytes, added | earlier)
            self._added = {}
