"""Writes rows as Parquet."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import IO, Any

import pyarrow as arrow
from pyarrow import parquet

from rainband import UsageError
from rainband.formats.arrow.columns import ColumnTypes
from rainband.formats.plain import Columns

CODECS = ("zstd", "snappy", "gzip", "brotli", "lz4", "none")
ROW_GROUP_BYTES = 32 << 20


class ParquetWriter(ColumnTypes):
    """Makes the pieces of Parquet files."""

    def __init__(self, annotations: Mapping[str, Any], compression: str) -> None:
        if compression.lower() not in CODECS:
            raise UsageError(f"Parquet: compression is {compression!r:.80}", f"Use one of {', '.join(CODECS)}")
        super().__init__(annotations)
        self.compression = compression

    def file(self, columns: Columns) -> tuple[bytes, bytes]:
        """The schema and the bytes of a file with the chosen types. Raises ValueError if a value does not fit."""
        return self.write_table(self.table(columns))

    def write_table(self, table: Any) -> tuple[bytes, bytes]:
        """Return the schema and the bytes of a file with an Arrow table that has the chosen types."""
        stream = arrow.BufferOutputStream()
        parquet.write_table(table, stream, compression=self.compression)
        return bytes(table.schema.serialize()), bytes(stream.getvalue())


def merge_parquet(files: Iterable[bytes], target: IO[bytes], compression: str) -> None:
    """Write the rows of files with the same schema into one, with row groups large enough to be read fast."""
    tables = (parquet.ParquetFile(arrow.BufferReader(data)).read(use_threads=False) for data in files)
    group = [next(tables)]
    size = group[0].nbytes
    with parquet.ParquetWriter(target, group[0].schema, compression=compression) as writer:
        for table in tables:
            if size >= ROW_GROUP_BYTES:
                writer.write_table(arrow.concat_tables(group))
                group, size = [], 0
            group.append(table)
            size += table.nbytes
        writer.write_table(arrow.concat_tables(group))
