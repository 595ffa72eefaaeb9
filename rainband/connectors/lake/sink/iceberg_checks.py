"""Finds out whether PyIceberg can commit to a table, before any row is staged for it.

The library does not list what it supports, so the steps of a write are tried in memory.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import pyarrow as arrow
from pyarrow import parquet
from pyiceberg.avro.codecs import CODEC_MAPPING_ICEBERG_TO_AVRO, KNOWN_CODECS
from pyiceberg.io import pyarrow as pyiceberg_arrow
from pyiceberg.manifest import DataFileContent, FileFormat
from pyiceberg.schema import assign_fresh_schema_ids, sanitize_column_names
from pyiceberg.table import TableProperties
from pyiceberg.transforms import UnknownTransform

from rainband.connectors.lake.sink.table import Unwritable


def takes_names(fields: Sequence[Any]) -> bool:
    """False for an empty name, and for names that become equal, such as "a.b" and the field "b" of a struct "a"."""
    try:
        schema = pyiceberg_arrow._pyarrow_to_schema_without_ids(arrow.schema(fields))
        sanitize_column_names(assign_fresh_schema_ids(schema))
    except ValueError:
        return False
    return True


def check_metadata(name: str, metadata: Any) -> None:
    """Raises Unwritable."""
    properties = metadata.properties
    if metadata.format_version > 2:
        problem = f"the table '{name}' has format version {metadata.format_version}, which PyIceberg cannot write"
        raise Unwritable(problem, "Write to a table with format-version 1 or 2")
    if (files := properties.get("write.format.default", "parquet")).lower() != "parquet":
        problem = f"the table '{name}' requires {files} files, but PyIceberg writes only Parquet"
        raise Unwritable(problem, "Set its property write.format.default to parquet")
    with _trying(name, "column names", "Rename that column or field"):
        sanitize_column_names(metadata.schema())
    with _trying(name, "partitions", "Remove that partition field"):
        _try_partitions(metadata.spec(), metadata.schema())
    with _trying(name, "Parquet files", "Correct its write.parquet properties"):
        options = pyiceberg_arrow._get_parquet_writer_kwargs(properties)
        parquet.write_table(arrow.table({"trial": [0]}), arrow.BufferOutputStream(), **options)
    with _trying(name, "manifests", f"Set its property {TableProperties.WRITE_AVRO_COMPRESSION} to gzip"):
        wanted = properties.get(TableProperties.WRITE_AVRO_COMPRESSION, TableProperties.WRITE_AVRO_COMPRESSION_DEFAULT)
        if codec := KNOWN_CODECS[CODEC_MAPPING_ICEBERG_TO_AVRO.get(wanted, wanted)]:
            codec.compress(b"trial")


@contextmanager
def _trying(name: str, what: str, fix: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        reason = str(error).rstrip(".")
        raise Unwritable(f"PyIceberg cannot write the {what} of the table '{name}': {reason}", fix) from None


def _try_partitions(spec: Any, schema: Any) -> None:
    if spec.is_unpartitioned():
        return
    for field in spec.fields:
        source = schema.find_field(field.source_id)
        if isinstance(field.transform, UnknownTransform):
            raise ValueError(f"'{field.name}' has an unknown transform")
        first = spec.fields_by_source_id(field.source_id)[0]
        if field != first:
            raise ValueError(f"'{field.name}' uses the same column as '{first.name}'")
        values = arrow.nulls(1, pyiceberg_arrow.schema_to_pyarrow(source.field_type))
        field.transform.pyarrow_transform(source.field_type)(values)


def check_files(name: str, table: Any) -> None:
    """Raises Unwritable if an upsert could not read them. This reads all manifests."""
    snapshot = table.current_snapshot()
    for manifest in snapshot.manifests(table.io) if snapshot else ():
        for entry in manifest.fetch_manifest_entry(table.io):
            if entry.data_file.content == DataFileContent.EQUALITY_DELETES:
                problem = f"the table '{name}' has equality deletes, which PyIceberg cannot read for an upsert"
                raise Unwritable(problem, "Compact the table, and stop other writers from adding such deletes")
            if entry.data_file.file_format == FileFormat.AVRO:
                problem = f"the table '{name}' has Avro data files, which PyIceberg cannot read for an upsert"
                raise Unwritable(problem, "Rewrite them as Parquet, for example with Spark's rewrite_data_files")
