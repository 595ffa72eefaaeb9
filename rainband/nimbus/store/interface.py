"""The interface to the cluster's state, a small map with epochs, and the checks that all backends share."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from rainband.errors import StoreError

KEY = re.compile(r"[a-z_]+(/[A-Za-z0-9][A-Za-z0-9_.-]{0,127})*\Z")
FIRST_FORMAT = 1  # of a new store, so that every release can join it
FORMAT = 2  # the newest that this release reads
VALUE_BYTES_MAX = 16 << 20
CHANGES_MAX = 10_000
EPOCH_MAX = 1 << 53  # the highest epoch accepted from others. Every backend can store higher ones


@dataclass(frozen=True, slots=True)
class Put:
    """Set `key` to `value`. The same transaction raises the store to `format`, which shuts out older releases."""

    key: str
    value: bytes
    format: int = FIRST_FORMAT


@dataclass(frozen=True, slots=True)
class Delete:
    """Remove `key`, if it is there."""

    key: str


Change = Put | Delete


@dataclass(frozen=True, slots=True)
class StoredState:
    """The whole state at one moment. `epoch` is that of the newest leader, `version` the number of batches written.

    `unreadable` has the error for each key whose value cannot be read. SQLite's `version` omits the batches of a
    process that crashed.
    """

    cluster_id: str
    epoch: int
    version: int
    values: dict[str, bytes]
    unreadable: dict[str, str] = field(default_factory=dict)


class Store(Protocol):
    """Stores the cluster's state for Nimbus. One thread at a time may use it. Epochs exclude other processes."""

    @property
    def cluster_id(self) -> str:
        """A random hexadecimal id, chosen when the state was created."""

    @property
    def allowed_format(self) -> int:
        """The newest format that may be written, because every Nimbus that could take over reads it."""

    def lead(self, above: int = 0) -> int:
        """Start a new epoch, higher than `above` and all earlier ones. Writes of earlier epochs fail from now on."""

    def read_all(self, only: tuple[str, ...] = ()) -> StoredState:
        """The whole state. Raises StoreError if it cannot be read.

        `only` names the kinds of keys that are needed, such as "plan". A backend may then omit the others, and read
        each value at a different moment, so that another process's writes cannot hold it up.
        """

    def write(self, epoch: int, changes: Sequence[Change]) -> None:
        """Write all changes or none. They are on disk on return. Raises StoreError (stale epoch, disk full, bad key).
        """

    def purge(self) -> None:
        """Remove the remains of deleted values from the files of this process. Raises StoreError."""

    def close(self) -> None:
        """Release files and locks. A second call does nothing."""


def check_changes(changes: Iterable[Change]) -> tuple[Change, ...]:
    """Raises StoreError for changes that a backend could fail on: odd keys, huge values, two changes of one key."""
    checked = tuple(changes)
    if len(checked) > CHANGES_MAX:
        raise StoreError(f"{len(checked)} changes in one write exceed {CHANGES_MAX}")
    seen: set[str] = set()
    for change in checked:
        if KEY.match(change.key) is None:
            raise StoreError(f"{change.key!r} is not a valid store key")
        if change.key in seen:
            raise StoreError(f"{change.key} is changed twice in one write")
        seen.add(change.key)
        if isinstance(change, Put) and len(change.value) > VALUE_BYTES_MAX:
            raise StoreError(f"{change.key}: {len(change.value)} bytes exceed {VALUE_BYTES_MAX}")
    return checked


def format_after(current: int, changes: Iterable[Change]) -> int:
    """The format of a store once it has these changes."""
    return max([current, *[change.format for change in changes if isinstance(change, Put)]])


def stale_epoch(epoch: int, newest: int) -> StoreError:
    """The error for a leader that was replaced, or that never led."""
    return StoreError(f"epoch {epoch} was superseded by epoch {newest}", "Another Nimbus took over: stop this one")
