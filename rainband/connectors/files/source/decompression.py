"""The bytes of a file without its compression, and its text without its encoding."""

from __future__ import annotations

import codecs
import io
import os
import re
from collections import deque
from collections.abc import Generator
from contextlib import ExitStack, suppress
from importlib import import_module
from itertools import islice
from typing import IO, Any, NamedTuple
from zlib import crc32

from rainband.core.config.text import find_encoding
from rainband.sources.contract import Damaged

COMPRESSIONS = {".gz": b"\x1f\x8b", ".bz2": b"BZh", ".xz": b"\xfd7zXZ", ".zst": b"\x28\xb5\x2f\xfd", ".zip": b"PK"}
MODULES = {".gz": "gzip", ".bz2": "bz2", ".xz": "lzma", ".zst": "compression.zstd"}
PARSERS = ("compression", "gzip", "lzma", "pyarrow", "zipfile", "zlib", "zstd")
PIECE = 1 << 16
OUT_OF_MEMORY = re.compile(r"bad_alloc|not enough memory|insufficient memory")  # as Arrow reports it for its libraries
HEAD = 8192  # bytes at the beginning, by which a file is recognised
HOLE_KEPT = 4096  # zeros of a hole that belong to the head, because stored positions have only these in their checksum
UNDECODED = "<bytes>"  # in place of an encoding
MARKED = ("utf-8-sig", "utf-16", "utf-32")  # the encodings that a byte order mark shows
INVALID = b"\xff"  # stands for bytes that an encoding does not allow, so that only their own record is a dead letter
INVALID_KEPT = 1 << 20
ESCAPED = re.compile(rb"\xff(\w*)\xfe")


def _escape(error: Any) -> tuple[str, int]:
    return f"\udcff{error.object[error.start : error.end].hex()}\udcfe", error.end


codecs.register_error("rainband-invalid", _escape)


def compression_of(path: str) -> str:
    """The suffix of its compression, or ""."""
    name = path.lower().partition("?")[0] if "://" in path else path.lower()
    return next((suffix for suffix in COMPRESSIONS if name.endswith(suffix)), "")


def choose_encoding(start: bytes, named: str | None) -> str:
    """Return the encoding of a file that begins like this. A byte order mark wins over the `named` one."""
    found = "utf-8" if start.startswith(bytes(4)) else find_encoding(start)  # zeros are a hole
    return found if found in MARKED else named or found


class Transcoder:
    """Turns the pieces of a file that begins with `start` into UTF-8. `invalid` has what each INVALID stands for."""

    def __init__(self, start: bytes, named: str | None) -> None:
        self.encoding = codecs.lookup(choose_encoding(start, named)).name
        self.is_marked = choose_encoding(start, None) in MARKED
        self.is_needed = not self.encoding.startswith("utf-8")
        self.invalid: deque[bytes] = deque(maxlen=INVALID_KEPT)
        self._decoder = codecs.getincrementaldecoder(self.encoding)("rainband-invalid")

    def convert(self, piece: bytes) -> bytes:
        if not self.is_needed:
            return piece
        text = self._decoder.decode(piece).encode(errors="surrogateescape")
        if INVALID not in text:
            return text
        parts = ESCAPED.split(text)
        self.invalid.extend([bytes.fromhex(digits.decode()) for digits in parts[1::2]])
        return INVALID.join(parts[::2])


class Download(NamedTuple):
    """What was read of an object in a bucket: the checksum of its version, and the size and checksum of its text."""

    version: int
    size: int = 0
    check: int = 0

    def extend(self, offset: int, data: bytes) -> Download:
        """Add the part of `data`, which begins at `offset`, that follows directly."""
        if not offset <= self.size < offset + len(data):
            return self
        return Download(self.version, offset + len(data), crc32(memoryview(data)[self.size - offset :], self.check))


class Content:
    """Reads `file` from its beginning, and closes it. With `is_text`, UTF-16 and a named `encoding` become UTF-8.

    A log that is truncated while its writer keeps its offset begins with a hole of zeros. Most of that is passed over,
    so text begins at the offset `start`.
    """

    def __init__(self, file: IO[bytes], path: str, is_text: bool, encoding: str | None = None) -> None:
        self.file = file
        self.compression = compression_of(path)
        content_encoding = getattr(file, "content_encoding", None)
        if content_encoding == "gzip" or (is_text and content_encoding is not None):
            self.compression = self.compression or ".gz"  # the first bytes decide, because S3 lists no encoding
        self.encoding = encoding
        self.start = self.offset = 0
        self.head = b""
        version = getattr(file, "version_check", None)
        self.download = None if version is None else Download(version)
        self.size_max: int | None = None  # of a file without compression: what it has gained since is not read
        self._stack = ExitStack()
        self._stack.callback(file.close)
        self._read: Any = None
        self._detects = is_text and encoding != UNDECODED
        self._transcoder: Transcoder | None = None
        self._ahead = b""
        self._damage: Damaged | None = None

    @property
    def is_plain(self) -> bool:
        """Whether its offsets are those of the file. Known after the first read."""
        return not self.compression and not self.is_decoded and self.file.seekable()

    @property
    def is_decoded(self) -> bool:
        return self._transcoder is not None and self._transcoder.is_needed

    @property
    def has_original_bytes(self) -> bool:
        """Whether its text is as in the file, and no mark has told its encoding."""
        return self._transcoder is not None and not (self._transcoder.is_needed or self._transcoder.is_marked)

    def read(self, size: int) -> bytes:
        """The next `size` bytes, or all that there are now. Raises Damaged, after all that came before the damage."""
        pieces = [self._ahead] if self._ahead else []  # `join` does not copy a single piece
        have = len(self._ahead)
        while have < size and (piece := self._piece(max(size - have, 4))):
            if self._detects:
                piece = self._past_hole(piece)
                self._transcoder = Transcoder(piece, self.encoding)
                self._detects = False
            if self._transcoder is not None:
                piece = self._transcoder.convert(piece)
            pieces.append(piece)
            have += len(piece)
        if self._damage is not None and not have:
            raise self._damage
        data = b"".join(pieces)
        data, self._ahead = data[:size], data[size:]
        if (at := self.offset - self.start) <= len(self.head) < HEAD:
            self.head += data[len(self.head) - at : HEAD - at]
        if self.download is not None:
            self.download = self.download.extend(self.offset, data)
        self.offset += len(data)
        return data

    def begins_with(self, download: Download) -> bool:
        """Whether it has all the text that was read of another version. This reads it, and must come first."""
        with suppress(Damaged):
            while self.offset < download.size and self.read(min(download.size - self.offset, 16 * PIECE)):
                pass
        return self.download is not None and self.download[1:] == download[1:]

    def peek(self, size: int) -> bytes:
        """Return the next `size` bytes without consuming them."""
        data = self.read(size)
        self._ahead = data + self._ahead
        self.offset -= len(data)
        return data

    def restore(self, records: list[bytes], text: bytes) -> list[bytes] | None:
        """Return undecodable records as small files that a replay can decode, or None if their bytes are lost.

        `text` is the last that was read, and the `records` are the first in it that are not UTF-8.
        """
        transcoder = self._transcoder
        assert transcoder is not None
        if transcoder.is_marked or transcoder.encoding.startswith(("utf-16", "utf-32")):
            return [codecs.BOM_UTF8 + record for record in records]  # so that no code page is applied to them
        if self.has_original_bytes:
            return records
        count = text.count(INVALID) + self._ahead.count(INVALID)
        if count > len(transcoder.invalid):
            return None
        invalid = list(islice(reversed(transcoder.invalid), count))
        restored = []
        with suppress(UnicodeError):
            for record in records:
                first, *others = [part.decode().encode(transcoder.encoding) for part in record.split(INVALID)]
                restored.append(first + b"".join([invalid.pop() + part for part in others]))
            return restored
        return None

    def move_to(self, offset: int) -> None:
        """Continue there. Only a plain file can go back."""
        if self.is_plain:
            self.offset, self._ahead = offset, b""
            self.file.seek(offset)
        while self.offset < offset and self.read(min(offset - self.offset, 16 * PIECE)):
            pass

    def peek_text(self) -> Generator[bytes]:
        """Yield the rest of the text without consuming it, if the file can seek. Close the generator before reading."""
        if not self.file.seekable():
            return
        at = self.file.tell()
        self.file.seek(0)
        twin = Content(self.file, self.compression, True, self.encoding)
        twin.size_max = self.size_max
        self._stack.callback(twin.close)  # which closes the file
        try:
            with suppress(Damaged):  # reading reports it
                twin.read(min(PIECE, self.offset - self.start))
                twin.move_to(self.offset)
                yield from iter(lambda: twin.read(16 * PIECE), b"")
        finally:
            self.file.seek(at)

    def close(self) -> None:
        self._stack.close()

    def _piece(self, size: int) -> bytes:
        if self._damage is not None:
            return b""
        try:
            self._read = self._read or self._unpacking()
            if self.size_max is not None and not self.compression:
                size = max(0, min(size, self.size_max - self.file.tell()))
            return self._read(size) or b""
        except Exception as error:
            if not self.compression or not is_damage(error):
                raise
            self._damage = Damaged(f"the compressed file is damaged or truncated: {error}")
            return b""

    def _unpacking(self) -> Any:
        if self.compression and self.file.seekable():
            start, magic = self.file.read(8), COMPRESSIONS[self.compression]
            self.file.seek(0)
            if not start or not magic.startswith(start[: len(magic)]):  # browsers unpack files, and keep the name
                self.compression = ""
        if self.compression in MODULES:
            return self._stack.enter_context(import_module(MODULES[self.compression]).open(self.file)).read1
        if self.compression == ".zip":
            return self._stack.enter_context(only_member(self.file)).read
        return self.file.read

    def _past_hole(self, piece: bytes) -> bytes:
        zeros = 0
        while piece and not piece.lstrip(b"\0"):
            zeros += len(piece)
            if not self.compression and hasattr(os, "SEEK_DATA"):  # which some of conda's Pythons lack
                with suppress(OSError, ValueError):  # not every file knows where its holes are
                    zeros = self.file.seek(zeros, os.SEEK_DATA)
            piece = self._piece(PIECE)
        data = piece.lstrip(b"\0")
        zeros += len(piece) - len(data)
        self.start = self.offset = max(0, zeros - HOLE_KEPT)
        return bytes(zeros - self.start) + data


def is_damage(error: Exception) -> bool:
    """Whether a parser or decompressor raised this about the bytes, and not a disk or server about itself."""
    if isinstance(error, MemoryError) or (type(error) is OSError and OUT_OF_MEMORY.search(str(error))):
        return False
    library = type(error).__module__.partition(".")[0].lstrip("_")
    if type(error) is OSError:
        return error.errno is None
    return isinstance(error, EOFError | ValueError) or library in PARSERS


def only_member(file: IO[bytes]) -> IO[bytes]:
    """The one file in a zip archive. Raises ValueError."""
    from zipfile import BadZipFile, ZipFile

    try:
        archive = ZipFile(file if file.seekable() else io.BytesIO(file.read()))
    except BadZipFile as error:  # which is also raised for a failed read
        raise error.__context__ if isinstance(error.__context__, OSError) else error from None
    names = [name for name in archive.namelist() if not name.endswith("/") and not name.startswith("__MACOSX")]
    if len(names) != 1:
        raise ValueError(f"it has {len(names)} files, not one. Unpack it")
    return archive.open(names[0])
