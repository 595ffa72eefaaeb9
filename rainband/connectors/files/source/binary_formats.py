"""Cuts files that are not text into blocks of records: Parquet, Avro, and whole files. Their offsets count rows."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import IO, Any
from zlib import crc32

from rainband.connectors.files.source.decompression import Content, is_damage
from rainband.connectors.files.source.parquet import ParquetRows, record_at, values_of
from rainband.formats import Avro, Format, Parquet
from rainband.formats.decoding import Decoder
from rainband.formats.fields import BadRecord, Decoded
from rainband.formats.schema.codecs import avro_records
from rainband.sources.contract import Block, Damaged

AVRO_ROWS = 1000


class Rewritten(Exception):
    """A file that was emitted as one record has other bytes now."""


def explain_damage(file: IO[bytes], format: Format | None, error: Exception) -> str:
    if isinstance(format, Parquet | Avro) and not file.closed and file.seekable():
        file.seek(0)
        if file.read(2) == b"\x1f\x8b":
            return "the whole file is gzipped. Store it without gzip or Content-Encoding"
    return str(error)


def make_arrow_block(batch: Any, decoder: Decoder, path: str, first: int) -> Block:
    """Return the block for a record batch that begins at row `first` of `path`."""
    return _make_block(batch, partial(_decode_arrow, decoder), partial(record_at, batch), path, first)


def _make_block(
    records: Any, decode: Callable[[Any], list[Decoded]], record: Callable[[int], Any], path: str, first: int
) -> Block:
    return Block(
        records,
        decode,
        lambda index: f"{path} row {first + index}",
        raw=lambda index: row.raw if isinstance(row := record(index), BadRecord) else row,
        state=lambda index: None if isinstance(record(index), BadRecord) else (path, None),
    )


def _decode_arrow(decoder: Decoder, batch: Any) -> list[Decoded]:
    try:
        columns = dict(zip(batch.schema.names, map(values_of, batch.columns), strict=True))
    except (ArithmeticError, ValueError):  # such as a time beyond the year 9999
        return decoder.objects([record_at(batch, index) for index in range(len(batch))])
    return decoder._table(columns)


class TableRecords:
    """Reads `content` from row `offset`. `check` is the checksum of a file that was emitted whole, or 0 if unknown."""

    def __init__(self, content: Content, format: Format, decoder: Decoder, bytes_max: int) -> None:
        self.content = content
        self.format = format
        self.decoder = decoder
        self.bytes_max = bytes_max
        self.offset, self.line, self.check = 0, 1, 0
        self.rows = 0  # of the whole file, if known
        self.names: Sequence[str] = ()  # of all columns of a Parquet file
        self.batch: Any = ()
        self.batches: Iterator[Any] | None = None

    def take(self, path: str, limit: int, final: bool) -> Block | None:
        """The next records, or None after the last. Raises Damaged, Rewritten."""
        try:
            self.batches = self.batches or self._batches(path)
            self.batch = self.batch or next(self.batches, ())
        except Exception as error:
            if not is_damage(error):
                raise
            reason = explain_damage(self.content.file, self.format, error)
            raise Damaged(f"it cannot be read as {type(self.format).__name__}: {reason}") from None
        if not self.batch:
            return None
        records, self.batch, first = self.batch[:limit], self.batch[limit:], self.offset + 1
        self.offset += len(records)
        if not isinstance(self.format, Parquet):
            return _make_block(records, self.decoder.objects, records.__getitem__, path, first)
        block = make_arrow_block(records, self.decoder, path, first)
        block.layout = self.format
        block.keys = lambda index: self.names
        return block

    def unfinished(self) -> str:
        return ""

    def share_read(self, size: int) -> float:
        return self.offset / self.rows if self.rows else self.content.file.tell() / size

    def _batches(self, path: str) -> Iterator[Any]:
        if isinstance(self.format, Parquet):
            rows = ParquetRows(self.content.file, path, self.decoder.fields)
            self.rows = rows.count
            self.names = rows.names
            return rows.batches(self.offset)
        return self._avro() if isinstance(self.format, Avro) else self._whole()

    def _avro(self) -> Iterator[Sequence[Any]]:
        batch: list[Any] = []
        try:
            for record in islice(avro_records(self.content.file), self.offset, None):
                batch.append(record)
                if len(batch) == AVRO_ROWS:
                    yield batch
                    batch = []
        except Exception:
            yield from filter(None, [batch])  # the rows before the damage
            raise
        yield batch

    def _whole(self) -> Iterator[Sequence[Any]]:
        if len(whole := self.content.read(self.bytes_max + 1)) > self.bytes_max:
            raise ValueError(f"it is larger than topology.max.value.bytes ({self.bytes_max:,})")
        check = crc32(whole, 1)  # which is not 0 for an empty file
        if self.offset == 0:
            self.check = check
            yield [whole]
        elif self.check not in (0, check):
            raise Rewritten
