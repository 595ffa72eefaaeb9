"""What the writer needs of a table, and the types of the columns that it creates."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple, Protocol

import pyarrow as arrow

from rainband import Batch, UsageError
from rainband.connectors.files.sink.folders import Folder

FOLDER = ".rainband-"  # and the id of the table, so that a new one of the same name does not get its staged rows
CREATED = "rainband.created"  # a property of the tables that gain a column for a new field
UNTYPED = "rainband.untyped"  # a property with the partition columns that are text because they began with None
FIELDS_MAX = 1000  # of a struct. A dict with ever new keys would otherwise make the table unusable
NOT_IN_NAMES = re.compile("[\0\ud800-\udfff]")  # readers cut a name at a NUL, and a lone surrogate has no UTF-8


class Change(NamedTuple):
    """One commit. It deletes all rows if it `truncates`, then those with `keys`, and adds `rows`."""

    rows: Any
    keys: Any = None
    truncates: bool = False


class Conflict(Exception):
    """Another commit came first. Load the table again."""


class Unwritable(UsageError):
    """No commit to this table could succeed, so no row may be staged for it."""


class LakeTable(Protocol):
    """A table as it was at the last `load`. The other methods need one that has returned True."""

    name: str
    types: tuple[Any, ...]
    """The types of Arrow that it can store, beside decimals, lists, structs and maps."""
    written_files: Sequence[str]
    """Paths that include the files of the last commit, at least on a disk that ignores case."""
    null_partitions: tuple[str, ...]
    """The texts that readers would take for null if they were the value of a partition."""
    grows_in_maps: bool
    """Whether a struct inside a map can gain a field."""

    def load(self) -> bool:
        """Read the newest version. Returns whether the table exists."""

    def check(self, upserts: bool, truncates: bool = False) -> None:
        """Raises Unwritable."""

    def repair(self) -> list[str]:
        """Make a table that a sink has created readable for other engines. Returns notices. Raises Conflict."""

    def takes_names(self, fields: Sequence[Any]) -> bool:
        """Whether these Arrow fields, and those inside them, can exist together. This needs no `load`."""

    def create(self, schema: Any, properties: Mapping[str, str]) -> None: ...

    def add_columns(self, schema: Any) -> None:
        """Add these columns, or the new fields of their structs. Raises Conflict."""

    def identity(self) -> str: ...

    def schema(self) -> Any: ...

    def schema_with_ids(self) -> Any:
        """If its columns can be renamed, each field has its id in its metadata."""

    def former_names(self) -> Mapping[int, Sequence[str]]:
        """By the id of each renamed column or field, its earlier names, the newest first."""

    def properties(self) -> Mapping[str, str]: ...

    def partition_columns(self) -> dict[str, int | None]:
        """Those whose values become the names of folders, each with the length to which text is cut there."""

    def folder(self) -> Folder: ...

    def mark(self, writer: str) -> int:
        """The number of the writer's last batch in the table, or -1."""

    def was_rolled_back(self) -> bool:
        """Whether commits of sinks were undone, although their marks are still there."""

    def scan(self, keys: Any = None) -> Iterator[Any]:
        """Its rows as tables of Arrow: all, or at least those with `keys`."""

    def commit(self, change: Change, last: Batch | None) -> None:
        """Make the change and mark the batch `last`. Raises Conflict if its writer's mark has changed since `load`."""

    def close(self) -> None: ...


def is_field_name(key: object) -> bool:
    return isinstance(key, str) and not NOT_IN_NAMES.search(key)


def storable(kind: Any, types: Sequence[Any]) -> Any:
    """The nearest type that a table has. Text takes the values for which it has none."""
    found = _storable(kind, types)
    return arrow.string() if found is None else found


def _storable(kind: Any, types: Sequence[Any]) -> Any:
    if arrow.types.is_timestamp(kind):
        return arrow.timestamp("us", kind.tz and "UTC")
    if arrow.types.is_decimal(kind):
        return arrow.decimal128(kind.precision, kind.scale) if kind.precision <= 38 else arrow.decimal128(38, 18)
    if arrow.types.is_integer(kind) and kind not in types:
        return arrow.decimal128(20, 0) if kind == arrow.uint64() else arrow.int64()
    if arrow.types.is_map(kind):
        return arrow.map_(storable(kind.key_type, types), storable(kind.item_type, types))
    if arrow.types.is_struct(kind):
        parts = {field.name: _storable(field.type, types) for field in kind}
        usable_names = {name.lower() for name in parts if is_field_name(name)}
        return arrow.struct(parts) if len(usable_names) == len(parts) and None not in parts.values() else None
    if arrow.types.is_dictionary(kind):
        return _storable(kind.value_type, types)
    if arrow.types.is_nested(kind) and not arrow.types.is_union(kind):
        item = _storable(kind.value_type, types)
        return None if item is None else arrow.list_(item)
    return kind if kind in types else None
