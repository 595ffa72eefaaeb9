"""Cuts files that are not text into blocks of records: Parquet, Avro, and whole files. Their offsets count rows."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from importlib import import_module
from itertools import islice
from typing import IO, Any
from urllib.parse import unquote

from rainband.extras import missing_extra
from rainband.formats import Avro, Format, Parquet
from rainband.formats.decoding import Decoder
from rainband.formats.fields import Decoded
from rainband.formats.schemas import avro_records
from rainband.sources.contract import Block
from rainband.sources.files.streams import Content, Damaged, is_damage
from rainband.sources.files.text import BLOCK_BYTES

ROWS_MAX = 65_536
AVRO_ROWS = 1000


class TableRecords:
    """Reads `content` from row `offset`."""

    def __init__(self, content: Content, format: Format, decoder: Decoder, bytes_max: int) -> None:
        self.content = content
        self.format = format
        self.decoder = decoder
        self.bytes_max = bytes_max
        self.offset, self.line, self.check = 0, 1, 0
        self.rows = 0  # of the whole file, if known
        self.batch: Any = ()
        self.batches = self._parquet() if isinstance(format, Parquet) else self._others()

    def take(self, path: str, limit: int, final: bool) -> Block | None:
        """The next records, or None after the last. Raises Damaged."""
        try:
            self.batch = self.batch or next(self.batches, ())
        except Exception as error:
            if not is_damage(error):
                raise
            raise Damaged(f"it cannot be read as {type(self.format).__name__}: {error}") from None
        if not self.batch:
            return None
        records, self.batch, first = self.batch[:limit], self.batch[limit:], self.offset + 1
        self.offset += len(records)
        is_arrow = isinstance(self.format, Parquet)
        for name, value in values_in(path).items() if is_arrow else ():
            if name not in records.schema.names:
                arrow = import_module("pyarrow")
                records = records.append_column(name, arrow.repeat(arrow.scalar(value, arrow.string()), len(records)))
        return Block(
            records,
            self._of_arrow if is_arrow else self.decoder.objects,
            lambda index: f"{path} row {first + index}",
            raw=(lambda index: records.slice(index, 1).to_pylist()[0]) if is_arrow else None,
            state=lambda index: (path, None),
            layout=self.format if is_arrow else None,
        )

    def unfinished(self) -> str:
        return ""

    def share_read(self, size: int) -> float:
        return self.offset / self.rows if self.rows else self.content.file.tell() / size

    def _of_arrow(self, batch: Any) -> list[Decoded]:
        fields = self.decoder.fields
        if fields.model is None and set(fields.names) <= set(batch.schema.names):
            return list(zip(*[batch[name].to_pylist() for name in fields.names], strict=True))
        return self.decoder.objects(batch.to_pylist())

    def _parquet(self) -> Iterator[Any]:
        file, skipped = parquet_file(self.content.file), self.offset
        self.rows, names = file.metadata.num_rows, file.schema_arrow.names
        places = self.decoder.fields.places_in(names)
        columns = [names[found[0]] for found in places] if all(places) else None  # an error names all that there are
        for number in range(file.num_row_groups):
            group = file.metadata.row_group(number)
            if skipped >= group.num_rows:
                skipped -= group.num_rows
                continue
            size = max(1, min(ROWS_MAX, group.num_rows * BLOCK_BYTES // max(group.total_byte_size, 1)))
            for batch in file.iter_batches(size, [number], columns, use_threads=False):
                if skipped < len(batch):
                    yield batch[skipped:]
                skipped = max(0, skipped - len(batch))

    def _others(self) -> Iterator[Sequence[Any]]:
        if isinstance(self.format, Avro):
            records = islice(avro_records(self.content.file), self.offset, None)
            yield from iter(lambda: list(islice(records, AVRO_ROWS)), [])
        elif self.offset == 0:
            if len(whole := self.content.read(self.bytes_max + 1)) > self.bytes_max:
                raise ValueError(f"it is larger than topology.max.value.bytes ({self.bytes_max:,})")
            yield [whole]


def values_in(path: str) -> dict[str, str | None]:
    """The columns that a Parquet file has only in the names of its folders, as in trips/zone=north/1.parquet."""
    pairs = [folder.split("=", 1) for folder in path.split("/")[:-1] if "=" in folder]
    return {unquote(name): None if value == "__HIVE_DEFAULT_PARTITION__" else unquote(value) for name, value in pairs}


def parquet_file(file: IO[bytes]) -> Any:
    try:
        import pyarrow.parquet
    except ImportError:
        raise missing_extra("Parquet", "pyarrow", "parquet") from None
    return pyarrow.parquet.ParquetFile(file, buffer_size=1 << 18, pre_buffer=False)
