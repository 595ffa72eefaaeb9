"""Keeps the place in a file when its spout gets another `encoding`.

Offsets and checksums count the text after it has become UTF-8, so they depend on the encoding that a position names.
"""

from __future__ import annotations

import codecs
import io
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from encodings.aliases import aliases
from functools import cache
from zlib import crc32

from rainband.connectors.files.source.decompression import HEAD, PIECE, UNDECODED, Content, Transcoder
from rainband.connectors.files.source.text import TAIL, Replaced
from rainband.connectors.files.source.tracking import Position
from rainband.sources.contract import Damaged

GROWTH_MAX = 8  # bytes of UTF-8 for one byte of a file, with what a decoder has held back

Open = Callable[[str], Content]
"""Opens one file in an encoding."""


def find_encodings(position: Position, open_in: Open, current: str) -> Iterator[str]:
    """Yield the encodings in which the file begins as `position` says. One that names none may be of any encoding."""
    likely = list(dict.fromkeys([current, ""])) if position.encoding is None else [position.encoding]
    fitting = [encoding for encoding in likely if position.fits(_read_head(open_in(encoding)))]
    yield from fitting
    if fitting or position.encoding is not None:
        return
    data = _read_head(open_in(UNDECODED), GROWTH_MAX * HEAD)
    for encoding in () if data.isascii() else _list_encodings():
        with suppress(UnicodeError):  # UTF-16 without a mark
            if position.fits(_read_head(Content(io.BytesIO(data), "", True, encoding))):
                yield encoding


def recode(position: Position, open_in: Open, current: str) -> Position:
    """Return the same place in the text of the `current` encoding. Raises Replaced if the file lacks that place."""
    found = None
    for encoding in find_encodings(position, open_in, current):
        if encoding == current == "":  # the reader checks the rest
            return position._replace(encoding=current)
        tail, lines = _read_tail(open_in(encoding), position.offset)
        if crc32(tail) == position.tail_check and (found is None or lines == position.line):
            found = encoding
            if lines == position.line:  # among equal rows, the tail alone also fits at a wrong place
                break
    if found is None:
        raise Replaced
    if found == current:
        return position._replace(encoding=current)
    offset = _convert_offset(open_in(UNDECODED), position.offset, found, current)
    head = _read_head(open_in(current))
    return position._replace(
        offset=offset,
        tail_check=crc32(_read_tail(open_in(current), offset)[0]),
        head_size=len(head),
        head_check=crc32(head),
        item_check=0,
        encoding=current,
    )


def _read_head(content: Content, size: int = HEAD) -> bytes:
    with closing(content), suppress(Damaged):
        return content.read(size)
    return b""


def _read_tail(content: Content, offset: int) -> tuple[bytes, int]:
    """Return the bytes just before `offset`, and the line that it is on."""
    tail = b""
    line_feeds = returns = 0
    with closing(content):
        while content.offset < offset and (piece := content.read(min(PIECE, offset - content.offset))):
            piece = piece[: len(piece) - max(0, content.offset - offset)]  # the first read also skips a hole
            tail = (tail + piece[-TAIL:])[-TAIL:]
            line_feeds += piece.count(b"\n")
            returns += piece.count(b"\r")
    return tail, 1 + (line_feeds or returns)


def _convert_offset(undecoded: Content, offset: int, old_encoding: str, new_encoding: str) -> int:
    """Decode the file in both encodings, in ever smaller pieces, until the old text has reached `offset`."""
    old_size = new_size = 0
    with closing(undecoded):
        start = undecoded.peek(4)
        old = Transcoder(start, old_encoding)
        new = Transcoder(start, new_encoding)
        while old_size < offset and (piece := undecoded.read(min(PIECE, (offset - old_size) // GROWTH_MAX + 1))):
            old_size += len(old.convert(piece))
            new_size += len(new.convert(piece))
    return new_size


@cache
def _list_encodings() -> list[str]:
    names = set()
    for name in set(aliases.values()):
        with suppress(LookupError):  # it is not for text, or only for Windows
            "a".encode(name)
            names.add(codecs.lookup(name).name)
    return sorted(names)
