from typing import Any

from rainband.formats.arrow_json.scanning import Plan

def scan_records(
    plan: Plan, parts: tuple[bytes | tuple[object, ...], ...], allows_other_keys: bool, others_max: int, /
) -> list[Any]:
    """Read the plain records of `parts`. Each part is either complete lines, or a tuple of messages.

    Returns `[unread_keys, rows, others]`. `unread_keys` has the top-level keys that the plan lacks, each followed by
    the byte 0xFF. `rows` is a struct column, and each column is `[validity, offsets, values, unread_keys, *children]`,
    where only nested structs have keys. `others` has the indexes of the records that are not plain. If there are more
    than `others_max`, the scan stops early, and `rows` is None.
    """

def list_keys(records: tuple[object, ...], /) -> bytes | None:
    """List the keys of JSON texts at every depth, each followed by the byte 0xFF. It checks nothing else.

    Returns None if a record is not `bytes`, or a key is not plain.
    """
