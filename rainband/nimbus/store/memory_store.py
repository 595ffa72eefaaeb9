"""The cluster's state in memory, for clusters in one process and for tests. It outlives a Nimbus, but not the process.
"""

from __future__ import annotations

import secrets
from collections.abc import Sequence

from rainband.nimbus.store.interface import FIRST_FORMAT, Change, Put, StoredState, check_changes, stale_epoch


class MemoryStore:
    """A `Store` as a dict."""

    allowed_format = FIRST_FORMAT  # later ones only save writes to a disk

    def __init__(self, cluster_id: str = "") -> None:
        self.cluster_id = cluster_id or secrets.token_hex(16)
        self._epoch = 0
        self._version = 0
        self._values: dict[str, bytes] = {}

    def lead(self, above: int = 0) -> int:
        self._epoch = max(self._epoch, above) + 1
        return self._epoch

    def read_all(self, only: tuple[str, ...] = ()) -> StoredState:
        return StoredState(self.cluster_id, self._epoch, self._version, dict(self._values))

    def write(self, epoch: int, changes: Sequence[Change]) -> None:
        checked = check_changes(changes)
        if epoch == 0 or epoch != self._epoch:
            raise stale_epoch(epoch, self._epoch)
        for change in checked:
            if isinstance(change, Put):
                self._values[change.key] = bytes(change.value)
            else:
                self._values.pop(change.key, None)
        self._version += 1

    def purge(self) -> None:
        """Do nothing, because this store has no files."""

    def close(self) -> None:
        """Do nothing."""
