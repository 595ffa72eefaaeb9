"""Counts the bytes of large rows on their way to a task. A limit in rows alone would let them fill the memory."""

from __future__ import annotations

from array import array
from collections import deque
from itertools import islice
from typing import Any, Final

from mypy_extensions import i64

from rainband.messaging.codec.columns import SURE_TYPES, shapes

BULKY_BYTES: Final = 1024
SKIPPED_ROWS: Final = 30  # between two rows that are weighed, while all are small
WATCHED_ROWS: Final = 256  # that are all weighed after a large one
VALUE_BYTES: Final = 16
SAMPLED_ITEMS: Final = 4
SAMPLED_FIELDS: Final = 64
ROW_ITEMS_MAX: Final = 16  # a list this short may be a row, whose items differ in size
DEPTH: Final = 5
UNLIMITED: Final = 1 << 60


def size_of(value: Any, depth: i64) -> i64:
    """Roughly how many bytes a value has. Of a long list, only the first items are looked at."""
    if isinstance(value, (str, bytes)):
        return VALUE_BYTES + len(value)
    if depth == 0 or type(value) in SURE_TYPES:
        return VALUE_BYTES
    if isinstance(value, (list, set, frozenset)):
        return size_of_parts(value, ROW_ITEMS_MAX if len(value) <= ROW_ITEMS_MAX else SAMPLED_ITEMS, depth)
    if isinstance(value, (tuple, dict)):
        return size_of_parts(value.values() if isinstance(value, dict) else value, SAMPLED_FIELDS, depth)
    return size_of_object(value, depth)


def size_of_object(value: Any, depth: i64) -> i64:
    """The size of a table, an array or a model. It calls no method that a user may have written."""
    if type(value) is deque:
        return size_of_parts(value, SAMPLED_ITEMS, depth)
    if type(value) in (bytearray, memoryview, array):
        return memoryview(value).nbytes
    library = type(value).__module__.partition(".")[0]
    if library in ("numpy", "pyarrow"):
        return int(getattr(value, "nbytes", 0) or getattr(value, "size", 0))
    if library == "torch" and hasattr(value, "element_size") and hasattr(value, "numel"):
        return int(value.numel() * value.element_size())
    if library == "PIL" and hasattr(value, "getbands"):
        return int(value.width * value.height * len(value.getbands()))
    if library == "polars" and hasattr(value, "estimated_size"):
        return int(value.estimated_size())
    if library == "pandas":
        return size_of_frame(value, depth) if hasattr(value, "iloc") else VALUE_BYTES
    kind: Any = type(value)
    # A source weighs its items before any is emitted, so their class may not be in `shapes` yet.
    fields: Any = (
        shapes.get(kind) or getattr(kind, "__struct_fields__", None) or getattr(kind, "__dataclass_fields__", None)
    )
    if fields is None and hasattr(kind, "__attrs_attrs__"):
        fields = [attribute.name for attribute in kind.__attrs_attrs__]
    if fields is None:
        return size_of(getattr(value, "__dict__", None), depth - 1)
    return size_of_parts([getattr(value, name, None) for name in fields], SAMPLED_FIELDS, depth)


def size_of_frame(frame: Any, depth: i64) -> i64:
    """The size of a DataFrame or Series, whose cells may be long texts."""
    first = frame.iloc[:1].to_numpy(dtype=object).ravel().tolist()
    return size_of_parts(first, SAMPLED_FIELDS, depth) * len(frame)


def size_of_parts(parts: Any, sampled: i64, depth: i64) -> i64:
    count: i64 = len(parts)
    size: i64 = 0
    for part in parts if count <= sampled else islice(parts, sampled):
        size += size_of(part, depth - 1)
    return size if count <= sampled else size * count // sampled


class Bulk:
    """The `bytes` of the large rows that this worker has given to one task, and that the task has not taken yet.

    If the task runs in another worker, `sent` has the number and the size of each.
    """

    def __init__(self) -> None:
        self.limit: i64 = UNLIMITED
        self.bulky: i64 = BULKY_BYTES
        self.bytes: i64 = 0
        self.rows: i64 = 0
        self.rows_min: i64 = 0
        self.sent: deque[tuple[int, int]] = deque()
        self.skipped: i64 = 0  # how many rows need not be weighed
        self.watched: i64 = 0
        self.row_bytes: i64 = 0  # of the last row that was weighed

    def set_limit(self, bytes_max: int, rows_max: int, rows_min: int) -> None:
        """Rows need not be counted if `rows_max` of their size stay below the limit. `rows_min` always fit."""
        self.rows_min = rows_min
        self.limit = bytes_max
        self.bulky = min(BULKY_BYTES, bytes_max // rows_max)

    @property
    def is_full(self) -> bool:
        return self.bytes >= self.limit and self.rows >= self.rows_min

    def weigh(self, row: tuple[object, ...]) -> i64:
        """Count a row. Returns its size, or 0 if it is small or was not looked at."""
        if self.skipped > 0:
            self.skipped -= 1
            return 0
        size: i64 = 0
        for value in row:
            size += size_of(value, DEPTH)
        self.row_bytes = size
        if size >= self.bulky:
            self.watched = WATCHED_ROWS
            self.bytes += size
            self.rows += 1
            return size
        if self.watched > 0:
            self.watched -= 1
        else:
            self.skipped = SKIPPED_ROWS
        return 0

    def taken(self, upto: i64) -> None:
        """The task has taken the rows up to this number."""
        while self.sent and self.sent[0][0] <= upto:
            self.bytes -= self.sent.popleft()[1]
            self.rows -= 1

    def clear(self) -> None:
        if self.bytes > 0:
            self.bytes = 0
            self.rows = 0
            self.sent.clear()
