"""Limits the size of a heartbeat. What does not fit goes with the next ones. Pure.

A heartbeat above the size limit of messages never arrives, and its sender would be declared dead. Positions get half of
a message, errors an eighth, and counters the rest.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Generic, TypeVar

import msgspec

from rainband.records.heartbeats import ErrorRecord, WorkerHeartbeat

POSITIONS_BYTES_MAX = 8 * 1024 * 1024
ERRORS_BYTES_MAX = 2 * 1024 * 1024

K = TypeVar("K", int, tuple[int, int])


class PositionTurns(Generic[K]):
    """Picks the positions for one heartbeat: all if they fit into `bytes_max`, otherwise as many as fit, in turn."""

    def __init__(self, bytes_max: int = POSITIONS_BYTES_MAX) -> None:
        self.bytes_max = bytes_max
        self._last: K | None = None

    def take(self, positions: Mapping[K, bytes]) -> dict[K, bytes]:
        """The positions for this heartbeat. One larger than `bytes_max` is never sent."""
        if sum(map(len, positions.values())) <= self.bytes_max:
            return dict(positions)
        last = self._last
        keys = sorted(positions)
        if last is not None:
            keys = [key for key in keys if key > last] + [key for key in keys if key <= last]
        taken: dict[K, bytes] = {}
        room = self.bytes_max
        for key in keys:
            size = len(positions[key])
            if size > self.bytes_max:
                continue
            if size > room:
                break
            room -= size
            taken[key] = positions[key]
            self._last = key
        return taken


def share_positions(beats: Sequence[WorkerHeartbeat], turns: PositionTurns[tuple[int, int]]) -> list[WorkerHeartbeat]:
    """The heartbeats of all workers on a host, with only as many of their positions as fit into one message."""
    every = {(beat.port, task): position for beat in beats for task, position in beat.positions.items()}
    taken = turns.take(every)
    if len(taken) == len(every):
        return list(beats)
    positions: dict[int, dict[int, bytes]] = {beat.port: {} for beat in beats}
    for (port, task), position in taken.items():
        positions[port][task] = position
    return [msgspec.structs.replace(beat, positions=positions[beat.port]) for beat in beats]


def first_errors(
    errors: Sequence[ErrorRecord], bytes_max: int = ERRORS_BYTES_MAX
) -> tuple[tuple[ErrorRecord, ...], tuple[ErrorRecord, ...]]:
    """Split into the first errors, which fit into `bytes_max` (at least one), and the rest."""
    room = bytes_max
    for count, error in enumerate(errors):
        room -= len(msgspec.msgpack.encode(error))
        if room < 0 and count:
            return tuple(errors[:count]), tuple(errors[count:])
    return tuple(errors), ()
