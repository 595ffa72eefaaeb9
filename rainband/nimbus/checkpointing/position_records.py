"""Stores the positions of stateless spouts, so that they survive the loss of their host together with Nimbus. Pure.

    positions/<id>   the positions by task
    letters/<id>     the dead letters that those positions have passed. They are large, and change seldom

An assignment takes over all positions when a task moves. So a record counts only until the next move.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress

import msgspec

from rainband.errors import StoreError
from rainband.messaging.codec.positions import TOO_LARGE_CURE
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.store.interface import VALUE_BYTES_MAX, Put, Store
from rainband.nimbus.topologies import KnownTopology
from rainband.records.health import Finding
from rainband.records.heartbeats import WorkerHeartbeat
from rainband.runtime.health.checks import degraded
from rainband.runtime.health.diagnosis import sentence

SAVE_S = 3.0
SAVE_MAX_S = 60.0
BYTES_PER_S = 10_000  # for each topology: large records are stored less often
CHANGES_PER_WRITE = 500


def save_positions(topologies: Iterable[KnownTopology], store: Store, epoch: int, now: float) -> None:
    """Store the changed positions that are due, in one write. Raises StoreError."""
    due = [known for known in topologies if now >= known.positions_due and not known.entry.plan.has_state]
    changes: list[Put] = []
    saved = []
    for known in sorted(due, key=lambda known: known.positions_due):
        if known.reported_positions != known.stored_positions and len(changes) < CHANGES_PER_WRITE:
            records = _changed_records(known)
            size = sum([len(record.value) for record in records])
            known.positions_due = now + min(max(SAVE_S, size / BYTES_PER_S), SAVE_MAX_S)
            if any(len(record.value) > VALUE_BYTES_MAX for record in records):  # it would fail the others' write too
                reason = f"they exceed {VALUE_BYTES_MAX >> 20} MiB in all"
                known.positions_error = StoreError(reason, TOO_LARGE_CURE)
                continue
            changes += records
            saved.append(known)
    try:
        if changes:
            store.write(epoch, changes)
    except StoreError as error:
        for known in saved:
            known.positions_error = error
        raise
    for known in saved:
        known.stored_positions = dict(known.reported_positions)
        known.positions_error = None


def find_unstored_positions(known: KnownTopology, workers: Iterable[WorkerHeartbeat]) -> Iterator[Finding]:
    """Yield the health findings for positions that a host or Nimbus cannot store."""
    problems = {name: (beat.host, *problem) for beat in workers for name, problem in beat.position_problems.items()}
    for name, (host, reason, cure) in problems.items():
        text = f"`{name}` on {host} cannot store its position, so a failure or deploy may repeat its rows: {reason}"
        yield degraded("no_position", sentence(text), sentence(cure), name)
    if (error := known.positions_error) and known.reported_positions != known.stored_positions:
        text = f"Nimbus cannot store the spouts' positions, so a failover may repeat rows: {error.message}"
        yield degraded("no_position", sentence(text), sentence(error.fix or "Free up space or repair Nimbus's store"))


def read_positions(values: Mapping[str, bytes], entry: TopologyEntry) -> dict[int, bytes]:
    """The stored positions that are newer than the assignment. A damaged record only means that more rows repeat."""
    found: dict[int, bytes] = {}
    # The letters come first, because positions without them would skip their rows.
    with suppress(msgspec.DecodeError):
        for kind in ("letters", "positions"):
            if (data := values.get(f"{kind}/{entry.topology_id}")) is not None:
                move, positions = msgspec.msgpack.decode(data, type=tuple[int, dict[int, bytes]])
                if move == _last_move(entry):
                    found |= positions
    return found


def _changed_records(known: KnownTopology) -> list[Put]:
    entry, stored = known.entry, _by_kind(known.stored_positions)
    return [
        Put(f"{kind}/{entry.topology_id}", msgspec.msgpack.encode((_last_move(entry), reported)))
        for kind, reported in _by_kind(known.reported_positions).items()
        if reported != stored[kind]
    ]


def _by_kind(positions: Mapping[int, bytes]) -> dict[str, dict[int, bytes]]:
    """Dead letters have negative keys: see `letters_key`."""
    return {
        "positions": {key: value for key, value in positions.items() if key >= 0},
        "letters": {key: value for key, value in positions.items() if key < 0},
    }


def _last_move(entry: TopologyEntry) -> int:
    placements = entry.assignment.placements if entry.assignment is not None else ()
    return max([placement.number for placement in placements], default=0)
