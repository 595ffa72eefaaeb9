"""Makes the models that tell sinks the types of a script's columns."""

from __future__ import annotations

from decimal import Decimal
from typing import Annotated, Any

import pyarrow as pa

from rainband.formats.script_types import ParquetType, make_model
from rainband.sql.database import connect, empty, parse_type
from rainband.sql.plan import Columns
from rainband.sql.types import ZONELESS_IDS, list_parts, python_type

VAGUE_TYPES = ("TIMESTAMP_S", "TIMESTAMP_MS", "TIMESTAMP_NS", "UBIGINT")
# By the id of DuckDB's type, where its own Arrow type does not fit the values that sinks get.
STORED_TYPES = {
    **dict.fromkeys(("interval", "enum", "bit", "bignum", "time with time zone"), pa.string()),
    **dict.fromkeys(ZONELESS_IDS, pa.timestamp("us")),
    "time_ns": pa.time64("us"),
}
SHAPELESS_IDS = ("tuple", "union", "variant")  # their values decide


def make_written_model(columns: Columns, *, for_parquet: bool) -> Any:
    """Return the model for a sink. Where Python's type leaves open how a column is stored, it is annotated."""
    notes = _find_notes(columns) | (find_parquet_types(columns) if for_parquet else {})
    types = {name: python_type(kind) for name, kind in columns.items()}
    types |= {name: Annotated[types[name], note] for name, note in notes.items()}
    return make_model(types, columns)


def _find_notes(columns: Columns) -> dict[str, Any]:
    """Only new tables heed a whole field of Arrow. A bare type also holds for files."""
    types = {name: python_type(kind) for name, kind in columns.items()}
    in_files = {name: kind for name, kind in columns.items() if types[name] is Decimal or kind == "TIMESTAMP"}
    in_tables = {name: kind for name, kind in columns.items() if types[name] in (list, dict) or kind in VAGUE_TYPES}
    vague = in_files | in_tables
    fields = connect().sql(empty(vague)).to_arrow_table().schema if vague else ()
    return {field.name: field.type if field.name in in_files else field for field in fields}


def find_parquet_types(columns: Columns) -> dict[str, ParquetType]:
    """Return the types of those columns whose values alone would give each file another type, or a wrong one."""
    notes = {}
    for name, kind in columns.items():
        is_open = python_type(kind) in (list, dict, Any) or kind in ("JSON", "INTERVAL", *VAGUE_TYPES)
        if is_open and _has_shape(parsed := parse_type(kind)):
            notes[name] = ParquetType(_arrow_type(parsed, pa.json_()), _arrow_type(parsed, pa.string()))
    return notes


def _has_shape(kind: Any) -> bool:
    return kind.id not in SHAPELESS_IDS and all(_has_shape(part) for _, part in list_parts(kind))


def _arrow_type(kind: Any, json_type: Any) -> Any:
    parts = [(name, _arrow_type(part, json_type)) for name, part in list_parts(kind)]
    if kind.id in ("list", "array"):  # pyarrow cannot read a column of fixed-size lists in which one is NULL
        return pa.list_(parts[0][1])
    if kind.id == "map":
        return pa.map_(parts[0][1], parts[1][1])
    if kind.id == "struct":
        return pa.struct(parts)
    if str(kind) == "JSON":
        return json_type
    return STORED_TYPES.get(kind.id) or connect().sql(empty({"value": str(kind)})).to_arrow_table().schema.types[0]
