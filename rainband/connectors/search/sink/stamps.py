"""Gives each batch a permanent stamp, above those of all earlier batches. Documents carry it as their version.

Batch numbers cannot be versions, because they restart with each topology. The index `rainband_batches` has one document
for the last batch of each writer, versioned by its number so that two copies of a task agree, and one for the highest
stamp. A stamp covers two versions: the lower one for a truncation, and the higher one for the rows after it.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime

import msgspec

from rainband import Batch
from rainband.connectors.search.connection import (
    CONFLICT,
    EXISTING_INDEX,
    MISSING_INDEX,
    SearchConnection,
    versioned_action,
)

BATCHES = "rainband_batches"
HIGHEST = "highest"
DEFINITION = {"settings": {"number_of_shards": 1, "auto_expand_replicas": "0-1"}, "mappings": {"enabled": False}}
CLAIMS_MAX = 5


class Entry(msgspec.Struct):
    """A writer's last batch. `index_id` identifies the index that it was written to, if that is known."""

    number: int = -1
    stamp: int = 0
    index_id: str = ""


def claim_stamp(
    search: SearchConnection, index: str, index_id: str, batch: Batch, on_loss: Callable[[], None]
) -> int | None:
    """Return the stamp of the batch, or None if its writer has begun a later batch, and so has written this one.

    Calls `on_loss` if the previous batch is unknown, or was written to an index that has been replaced since.
    """
    previous = Batch(batch.previous or batch)
    entry_id = f"{index}|{batch.writer}"
    for _ in range(CLAIMS_MAX):
        entry, before, highest = _read(search, entry_id, f"{index}|{previous.writer}", HIGHEST)
        if entry.number > batch.number:
            return None
        if entry.number == batch.number:
            _write(search, _raise_highest(entry.stamp))
            return entry.stamp
        is_replaced = index_id and before.index_id and before.index_id != index_id
        if batch.previous and (before.number < previous.number or is_replaced):
            on_loss()
        entry = Entry(batch.number, _stamp_above(max(entry.stamp, highest.stamp)), index_id)
        claim = versioned_action(BATCHES, entry_id, batch.number, msgspec.json.encode(entry), "external")
        if _write(search, claim, _raise_highest(entry.stamp)):
            return entry.stamp
    raise search.server.failure(f"another program keeps changing the index {BATCHES}")


def new_stamp(search: SearchConnection) -> int:
    """Return a stamp for a write that belongs to no batch."""
    stamp = _stamp_above(highest_version(search))
    _write(search, _raise_highest(stamp))
    return stamp


def highest_version(search: SearchConnection) -> int:
    """Return the highest version that any sink may have written. A higher one comes from another program."""
    return _read(search, HIGHEST)[0].stamp + 1


def _stamp_above(stamp: int) -> int:
    """The clock only matters if the stamps were lost, or for documents that other programs have written."""
    return max(stamp + 2, int(datetime.now(UTC).timestamp() * 1_000_000))


def _raise_highest(stamp: int) -> bytes:
    return versioned_action(BATCHES, HIGHEST, stamp, msgspec.json.encode({"stamp": stamp}))


def _read(search: SearchConnection, *ids: str) -> list[Entry]:
    documents = search.request("POST", f"/{BATCHES}/_mget", {"ids": ids})["docs"]
    error = next((document["error"] for document in documents if "error" in document), None)
    if error and error.get("type") != MISSING_INDEX:
        raise search.server.failure(f"it cannot read {BATCHES}: {error.get('reason')}")
    if error:
        search.request("PUT", f"/{BATCHES}", DEFINITION, allowed=[EXISTING_INDEX])
    return [msgspec.convert(document.get("_source", {}), Entry) for document in documents]


def _write(search: SearchConnection, *actions: bytes) -> bool:
    """Return whether the first action was applied. It is not if another copy of the task was faster."""
    rejections = search.bulk(actions)
    for rejection in rejections.values():
        if rejection.kind != CONFLICT:
            raise search.server.failure(f"it cannot write {BATCHES}: {rejection}")
    return 0 not in rejections
