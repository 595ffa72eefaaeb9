from typing import Any

from rainband.formats.arrow_json.scanning import Plan

def scan_records(
    plan: Plan, parts: tuple[bytes | tuple[object, ...], ...], allows_other_keys: bool, others_max: int, /
) -> list[Any]:
    """Read the plain records of `parts`. Each part is either complete lines, or a tuple of messages.

    Returns `[rows, unread_keys, others]`. `rows` is a struct column, and each column is
    `[validity, offsets, values, *children]`. `unread_keys` has the top-level keys that the plan lacks, each followed by
    the byte 0xFF. `others` has the indexes of the records that are not plain. If there are more than `others_max`, the
    scan stops early, and `rows` is None.
    """
