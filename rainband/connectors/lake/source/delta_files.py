"""Reads one data file of a Delta Lake table in the table's current schema."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from operator import attrgetter
from typing import IO, Any, NamedTuple

import pyarrow as arrow
from pyarrow import compute

from rainband.connectors.files.source.parquet import ParquetRows
from rainband.connectors.lake.source.history import Lost
from rainband.formats.fields import Fields

PHYSICAL_NAME = b"delta.columnMapping.physicalName"
CHANGE_TYPE = "_change_type"
OLD_ROWS = ("delete", "update_preimage")
NEW_ROWS = ("insert", "update_postimage")


class DataFile(NamedTuple):
    """An open Parquet file, and the values of its `partition`.

    Of a file with a deletion vector, only the rows in `mask` count. Of a change file, only those with `change_types`.
    """

    stream: IO[bytes]
    partition: Mapping[str, Any]
    mask: Any
    change_types: Sequence[str]


def read_rows(file: DataFile, fields: Sequence[Any]) -> Iterator[Any]:
    """Yield record batches with these Arrow fields of the table. Raises Lost."""
    mask = file.mask
    wanted = Fields([*map(physical_name, fields), CHANGE_TYPE], optional=True)
    for stored in ParquetRows(file.stream, "", wanted).batches(0):
        batch = arrow.record_batch({field.name: _find_column(stored, field, file.partition) for field in fields})
        if mask is not None:
            batch = batch.filter(mask[: len(stored)])
            mask = mask[len(stored) :]
        elif file.change_types:
            batch = batch.filter(compute.is_in(stored[CHANGE_TYPE], arrow.array(file.change_types)))
        yield batch


def make_plain_type(kind: Any) -> Any:
    """Return the type in which a column is read."""
    return _rename_parts(kind, attrgetter("name"))


def _find_column(stored: Any, field: Any, partition: Mapping[str, Any]) -> Any:
    """A file lacks its partition columns, and those that were added later. Delta Lake ignores the case of names."""
    name = physical_name(field)
    kind = make_plain_type(field.type)
    spellings = [spelling for spelling in stored.schema.names if spelling.lower() == name.lower()]
    try:
        if spellings and name not in partition:
            return stored[spellings[0]].cast(_rename_parts(field.type, physical_name)).view(kind)
        return arrow.repeat(_parse_partition(partition.get(name, partition.get(field.name)), kind), len(stored))
    except (arrow.ArrowInvalid, arrow.ArrowNotImplementedError, arrow.ArrowTypeError) as error:
        raise Lost(f"the column '{field.name}' had another type then ({error})") from None


def _parse_partition(value: Any, kind: Any) -> Any:
    """A commit has the value as text, in which a time may lack its zone. The library gives it with its type."""
    if value == "":
        value = None
    elif isinstance(value, str) and arrow.types.is_timestamp(kind):
        value = datetime.fromisoformat(value)
    return arrow.scalar(value).cast(kind)


def physical_name(field: Any) -> str:
    return str((field.metadata or {}).get(PHYSICAL_NAME, b"").decode() or field.name)


def _rename_parts(kind: Any, name_of: Callable[[Any], str]) -> Any:
    """Return the type with other names in its structs, and without required parts."""
    if arrow.types.is_struct(kind):
        return arrow.struct({name_of(field): _rename_parts(field.type, name_of) for field in kind})
    if arrow.types.is_map(kind):
        return arrow.map_(_rename_parts(kind.key_type, name_of), _rename_parts(kind.item_type, name_of))
    return arrow.list_(_rename_parts(kind.value_type, name_of)) if arrow.types.is_list(kind) else kind
