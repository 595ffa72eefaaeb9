"""Divides the body of a request into records, as a file would be. Pure."""

from __future__ import annotations

import codecs
import csv
import gzip
import json
import re
import sys
import zlib
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from email.message import Message
from functools import lru_cache
from io import BytesIO
from itertools import groupby
from typing import Any

import msgspec

from rainband.core.config.text import find_encoding
from rainband.formats import Csv, Format, Json, Lines
from rainband.formats.csv.header import find_header
from rainband.formats.csv.reading import CsvDecoder, names_in
from rainband.formats.decoding import Decoder
from rainband.formats.fields import Decoded, Fields
from rainband.formats.kinds import uses_registry
from rainband.formats.splitting import CsvSplitter, JsonSplitter, LineSplitter, json_splitter

OFTEN_UNTRUE = {"utf-8", "iso8859-1", "cp1252"}  # some senders name Latin-1 whatever they send, so valid UTF-8 wins
NOT_CHARSETS = {"idna", "punycode", "unicode-escape", "raw-unicode-escape"}
JSON_START = re.compile(rb"(?:[\s\[\],\x1e]|null)*+\{")
BINARY = re.compile(rb"[\x01-\x08\x0e-\x1a]")  # control characters, except those that text logs have
LINE_END = re.compile(rb"[\r\n]")
PIECE_BYTES = 1 << 20
PIECE_RECORDS = 1 << 18


class TooManyRecords(Exception):
    """A body has more records than its reader can hold."""


def gunzipped(body: bytes, most: int) -> bytes:
    """Up to `most` bytes of its content. Raises ValueError."""
    try:
        with gzip.GzipFile(fileobj=BytesIO(body)) as file:
            return file.read(most)
    except (OSError, EOFError, zlib.error) as error:
        raise ValueError(f"the body is not complete gzip: {error}") from None


def records_of(
    body: bytes, format: Format | None, fields: Fields, content_type: str = "", most: int = sys.maxsize
) -> list[Any]:
    """Return the records of a body, without its blank lines.

    A row of CSV under a header is [delimiter, header, row], so that its dead letter can be replayed. Raises ValueError
    for a body that is not in its charset, and TooManyRecords as soon as it has found more than `most`.
    """
    if not isinstance(format, Json | Csv | Lines) or uses_registry(format):
        return [body]
    if "protobuf" in content_type:  # cut into lines, its dead letters could never be replayed
        return [body]
    body = _in_utf_8(body, content_type).removeprefix(codecs.BOM_UTF8)
    if isinstance(format, Lines):
        return _collect(_split_lines(body), most)
    if isinstance(format, Csv):
        return _csv_rows(body, format, fields, most)
    return _json_objects(body, most)


def decode_csv(records: Sequence[Any], format: Csv, decoder: Decoder) -> list[Decoded]:
    rows: list[Decoded] = []
    for head, run in groupby(records, lambda record: record[:2] if isinstance(record, list) else None):
        if head is None:
            rows += decoder.decode(list(run))
        else:  # without a sample, so that no row depends on which others are read with it
            table = CsvDecoder(replace(format, delimiter=head[0]), head[1], decoder.fields, decoder.event_time)
            rows += table.decode([record[2] for record in run])
    return rows


def _collect(pieces: Iterable[Sequence[bytes]], most: int) -> list[bytes]:
    """Return the records that are not blank. They come in pieces, because a short one takes many times its size."""
    records: list[bytes] = []
    for piece in pieces:
        records += filter(bytes.strip, piece)
        if len(records) > most:
            raise TooManyRecords
    return records


def _split_lines(body: bytes) -> Iterator[list[bytes]]:
    start = 0
    while line_end := LINE_END.search(body, start + PIECE_BYTES):
        yield body[start : line_end.end()].splitlines()
        start = line_end.end()
    yield body[start:].splitlines()


def _split_with(splitter: LineSplitter, body: bytes) -> Iterator[Sequence[bytes]]:
    while True:
        piece = splitter.split(body, PIECE_RECORDS, final=True)
        yield piece.records
        if len(piece.records) < PIECE_RECORDS:
            return
        body = body[piece.size :]


def _in_utf_8(body: bytes, content_type: str) -> bytes:
    """A body that is broken stays as it is, so that only its bad rows are dead letters. Raises ValueError for broken
    UTF-16 or UTF-32, in which no row could be found that way."""
    charset = _charset_of(body, content_type)
    if charset in OFTEN_UNTRUE:
        with suppress(UnicodeError):
            body.decode()
            return body
    try:
        return body.decode(charset).encode()
    except (LookupError, UnicodeError) as error:
        if charset.startswith(("utf-16", "utf-32")):
            raise ValueError(f"the body is not {charset}: {error}") from None
        return body


def _charset_of(body: bytes, content_type: str) -> str:
    """Python's name for the encoding that the byte order mark or else the header names."""
    encoding = find_encoding(body)
    return _find_declared_charset(content_type) if encoding == "utf-8" else encoding.removesuffix("-sig")


@lru_cache(maxsize=64)  # parsing the header takes longer than splitting a small body
def _find_declared_charset(content_type: str) -> str:
    header = Message()
    header["content-type"] = content_type
    try:
        charset = codecs.lookup(header.get_content_charset("utf-8")).name
    except (LookupError, ValueError):
        return "utf-8"
    return "utf-8" if charset in NOT_CHARSETS else charset


def _csv_rows(body: bytes, format: Csv, fields: Fields, most: int) -> list[Any]:
    """A header has all required fields, or several. One cell that equals the name of a field may well be a value."""
    if format.header:
        mark, count = find_header(body, format, fields)
        head = CsvSplitter(mark).split(body, count, final=True)
        with suppress(IndexError, ValueError, csv.Error):
            header = head.records[count - 1].decode()
            found = fields.places_in(names_in(header, mark))
            lacking = [field for field, at in zip(fields.read, found, strict=True) if field.is_required and not at]
            if sum(map(bool, found)) > 1 or (any(found) and not lacking and count == 1):
                records = _collect(_split_with(CsvSplitter(mark), body[head.size :]), most)
                return [[mark, header, record] for record in records]
    return _collect(_split_with(CsvSplitter(format.delimiter or ","), body), most)


def _json_objects(body: bytes, most: int) -> list[bytes]:
    """Split a body into JSON records. Any other body stays whole, so that another format can replay it."""
    if not (text := body.strip()):
        return [text]
    with suppress(ValueError, RecursionError, msgspec.MsgspecError):
        if text.startswith(b"["):
            return _json_items(text, most)
        if text.startswith(b"{"):
            return [bytes(msgspec.json.decode(text, type=msgspec.Raw))]
    first_line, _, rest = text.partition(b"\n")
    if JSON_START.match(text):
        records = _collect(_split_with(json_splitter(text), text), most)
    elif JSON_START.match(rest) and not _is_object(rest.partition(b"\n")[0]):  # a document behind a comment
        records = [first_line, *_collect(_split_with(json_splitter(rest), rest), most - 1)]
    else:  # such as a text log with some JSON lines, whose other lines must not be cut at each number
        records = _collect(_split_lines(body), most)
    return records if _has_objects(records, text) else [body]


def _json_items(array: bytes, most: int) -> list[bytes]:
    if array.count(b",") >= most:  # msgspec cannot stop early, so a slower parser counts them first
        _collect(_split_with(JsonSplitter(), array), most)
    items = msgspec.json.decode(array, type=list[msgspec.Raw])
    if len(items) > most:
        raise TooManyRecords
    return list(map(bytes, items))


def _has_objects(records: list[bytes], text: bytes) -> bool:
    """Whether a record is a JSON object. Those inside binary data do not count, because Protobuf embeds log lines."""
    if any(map(_is_object, records[:1] + records[-1:])):
        return True
    return not BINARY.search(text) and any(map(_is_object, records))


def _is_object(record: bytes) -> bool:
    """Whether a record is a JSON object, by rules as lenient as any decoder's."""
    with suppress(ValueError, RecursionError):
        text = record.decode(errors="replace").lstrip()
        return text.startswith("{") and isinstance(json.loads(text, strict=False), dict)
    return False
