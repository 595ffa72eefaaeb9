"""Hashes of keys, by which changing rows are sent to buckets and found in a `Store`.

They are stored, so they must never change. That is why they are not DuckDB's. Equal keys have equal hashes, and other
keys may have them too.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any
from zlib import crc32

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from rainband.sql.plan import HASH
from rainband.sql.running.tables import BUCKETS_MAX, Arrow, filtered

BUCKET_SHIFT = np.uint64(58)  # the bits above tell the bucket, so rows in the order of hashes are in that of buckets
NULL = np.uint64(0x5BD1E9955BD1E995)


def hashes_of(table: Arrow, keys: Sequence[str]) -> Any:
    """One for each row. Without keys it is 0."""
    return _of_all([table[key].combine_chunks() for key in keys], len(table))


def buckets_of(hashes: Any, buckets: int) -> Any:
    return ((hashes >> BUCKET_SHIFT) // np.uint64(BUCKETS_MAX // buckets)).astype(np.uint8)


def lowest_hash(bucket: int, buckets: int) -> int:
    return bucket * (BUCKETS_MAX // buckets) << int(BUCKET_SHIFT)


def distinct_hashes(*tables: Arrow) -> Any:
    hashes = np.sort(np.concatenate([table[HASH].to_numpy() for table in tables]))
    return hashes[np.concatenate([[True], hashes[1:] != hashes[:-1]])] if len(hashes) else hashes


def among(table: Arrow, hashes: Any, *, invert: bool = False) -> Arrow:
    """The rows that have one of these hashes, or with `invert` the others."""
    return filtered(table, np.isin(table[HASH].to_numpy(), hashes, invert=invert))


def are_lone(rows: Arrow, others: Arrow) -> Any:
    """For each of the `rows`, whether no other row of the two tables has its hash."""
    hashes = np.sort(np.concatenate([table[HASH].to_numpy() for table in (rows, others)]))
    repeated = hashes[1:][hashes[1:] == hashes[:-1]]
    return ~pc.is_in(rows[HASH], pa.array(repeated)).to_numpy()


def stable_order(numbers: Any) -> Any:
    """Return what a stable `argsort` does for numbers that are not negative, several times as fast if they are mixed.

    NumPy's fast sort takes only plain numbers, so each index goes into the low bits of its number. If that has cut
    bits off, the result is nearly sorted, and a stable sort finishes it in one pass.
    """
    index_bits = len(numbers).bit_length()
    cut_bits = max(0, int(numbers.max(initial=0)).bit_length() + index_bits - 64)
    packed = numbers.astype(np.uint64) >> np.uint64(cut_bits) << np.uint64(index_bits)
    packed |= np.arange(len(numbers), dtype=np.uint64)
    packed.sort()
    order = packed.view(np.int64) & ((1 << index_bits) - 1)
    return order[numbers[order].argsort(kind="stable")] if cut_bits else order


def _of_all(columns: Sequence[Any], length: int) -> Any:
    hashes = np.zeros(length, np.uint64)
    for values in columns:
        if values.null_count == length:
            hashes += NULL
        elif values.null_count:
            hashes += np.where(values.is_null().to_numpy(zero_copy_only=False), NULL, _numbers(values))
        else:
            hashes += _numbers(values)
        _mix(hashes)
    return hashes


def _mix(numbers: Any) -> None:
    """A step of SplitMix64, in place."""
    numbers += np.uint64(0x9E3779B97F4A7C15)
    numbers ^= numbers >> np.uint64(30)
    numbers *= np.uint64(0xBF58476D1CE4E5B9)
    numbers ^= numbers >> np.uint64(27)
    numbers *= np.uint64(0x94D049BB133111EB)
    numbers ^= numbers >> np.uint64(31)


def _numbers(values: Any) -> Any:
    """64 bits for each value. Those for NULL mean nothing."""
    kind, types = values.type, pa.types
    if types.is_dictionary(kind):
        return _numbers(values.dictionary_decode())
    if types.is_temporal(kind) and not types.is_interval(kind):
        return _numbers(values.view(pa.int64() if kind.bit_width == 64 else pa.int32()))
    if types.is_integer(kind) or types.is_boolean(kind):
        return values.cast(pa.int64(), safe=False).fill_null(0).to_numpy().view(np.uint64)
    if types.is_floating(kind):
        floats = values.cast(pa.float64()).fill_null(0).to_numpy() + 0.0  # which turns -0.0 into 0.0
        return np.where(np.isnan(floats), np.inf, floats).view(np.uint64)
    if types.is_decimal(kind):
        return _numbers(values.cast(pa.string()))
    if types.is_string(kind) or types.is_binary(kind):
        encoded = values.cast(pa.binary()).fill_null(b"").dictionary_encode()
        return np.fromiter(map(crc32, encoded.dictionary.to_pylist()), np.uint64)[encoded.indices.to_numpy()]
    if types.is_struct(kind):
        return _of_all(values.flatten(), len(values))
    if types.is_list(kind) or types.is_fixed_size_list(kind):
        items, sums = pc.list_flatten(values), np.zeros(len(values), np.uint64)
        owners = np.repeat(np.arange(len(values)), pc.list_value_length(values).fill_null(0).to_numpy())
        np.add.at(sums, owners, _of_all([items], len(items)))
        return sums
    return np.zeros(len(values), np.uint64)  # such as intervals, which can be equal with other parts
