"""Encodes the newest checkpoint of a topology for the store, which gets up to ten of them a second. Pure.

    format 1    checkpoint/<id>        the Checkpoint as MessagePack
    format 2    checkpoint_base/<id>   a recent checkpoint, compressed
                checkpoint/<id>        COMPACT, then the newest one, compressed with the base as zlib's dictionary

Consecutive checkpoints are much alike, so format 2 writes little more than what has changed. zlib looks back only
32 KiB, which long paths would use up. So the prefix that the files of a part share is taken out first.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Mapping

import msgspec
from msgspec.structs import replace

from rainband.nimbus.store.interface import Put, Store
from rainband.records.checkpoints import Checkpoint

COMPACT_FORMAT = 2
COMPACT = b"\xc1"  # no MessagePack value begins with this byte
WRITES_PER_BASE = 32

Files = tuple[str, ...]


class CheckpointWriter:
    """Stores the checkpoints of one topology, in the newest format that the store allows."""

    def __init__(self) -> None:
        self._base = b""
        self._writes_left = 0  # until the base is renewed

    def write(self, store: Store, epoch: int, topology_id: str, checkpoint: Checkpoint) -> None:
        """Raises StoreError."""
        key = f"checkpoint/{topology_id}"
        if store.allowed_format < COMPACT_FORMAT:
            store.write(epoch, [Put(key, msgspec.msgpack.encode(checkpoint))])
            return
        encoded = msgspec.msgpack.encode(_with_files(checkpoint, _split_prefix))
        changes = []
        if not self._writes_left:
            self._base = encoded
            changes.append(Put(f"checkpoint_base/{topology_id}", zlib.compress(encoded), COMPACT_FORMAT))
        compressor = zlib.compressobj(zdict=self._base)
        changes.append(Put(key, COMPACT + compressor.compress(encoded) + compressor.flush(), COMPACT_FORMAT))
        store.write(epoch, changes)
        # Count only now, so that a base whose write has failed is written again.
        self._writes_left = (self._writes_left or WRITES_PER_BASE) - 1


def read_checkpoint(values: Mapping[str, bytes], topology_id: str) -> Checkpoint | None:
    """The stored checkpoint, in either format. Raises msgspec.DecodeError, so that no topology starts empty."""
    data = values.get(f"checkpoint/{topology_id}")
    if data is None:
        return None
    if not data.startswith(COMPACT):
        return msgspec.msgpack.decode(data, type=Checkpoint)
    try:
        base = zlib.decompress(values[f"checkpoint_base/{topology_id}"])
        encoded = zlib.decompressobj(zdict=base).decompress(data.removeprefix(COMPACT))
    except (KeyError, zlib.error) as error:
        raise msgspec.DecodeError(f"the stored checkpoint of {topology_id} is damaged: {error}") from None
    return _with_files(msgspec.msgpack.decode(encoded, type=Checkpoint), _join_prefix)


def _with_files(checkpoint: Checkpoint, convert: Callable[[Files], Files]) -> Checkpoint:
    parts = tuple([replace(part, files=convert(part.files)) for part in checkpoint.parts])
    before = None if checkpoint.before is None else _with_files(checkpoint.before, convert)
    return replace(checkpoint, parts=parts, before=before)


def _split_prefix(files: Files) -> Files:
    prefix, last = min(files, default=""), max(files, default="")
    while not last.startswith(prefix):
        prefix = prefix[:-1]
    return (prefix, *[name.removeprefix(prefix) for name in files])


def _join_prefix(files: Files) -> Files:
    prefix, *rests = files
    return tuple([prefix + rest for rest in rests])
