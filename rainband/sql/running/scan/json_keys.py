"""Lists the top-level keys of JSON lines, in memory that grows only with their size.

pyarrow can list keys in the pass that parses the records, by inferring the undeclared fields. But it makes a column of
each key at any depth, so keys that are data, as in `{"sku123": 1}`, cost rows times keys.
"""

from __future__ import annotations

import json

import msgspec

INFERRED_KEYS_MAX = 200

_split_objects = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode_lines


def list_keys(data: bytes) -> set[str]:
    """Return the keys of all objects in `data`. Raises ValueError if a line is not an object."""
    try:
        return set().union(*_split_objects(data))
    except msgspec.DecodeError, RecursionError:  # unlike some versions of pyarrow, it rejects NaN and Infinity
        return set().union(*[_parse_object(line) for line in data.splitlines() if line])


def _parse_object(line: bytes) -> dict[str, object]:
    try:
        record = json.loads(line)
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
    if not isinstance(record, dict):
        raise ValueError("it is not an object")
    return record


def is_flat(data: bytes, records: int) -> bool:
    """Whether it is certain that none of the `records` in `data` has a nested object."""
    braces = len(data) - len(data.replace(b"{", b""))  # several times faster than `count`
    return braces <= records
