"""Finds where the records of a text file end, without parsing them. So positions are exact, and a bad record is alone.

All of this works on bytes in which ASCII means ASCII, such as UTF-8 and Windows-1252.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import chain, islice
from typing import Any, NamedTuple

import msgspec

MANY_LINES = 16_384  # only SQL asks for so many, also when it joins tables
SHORT_LINE = 32  # bytes
BETWEEN_VALUES = re.compile(rb"[\s,\[\]\x1e\x1a]*")
# Either a comma, or the end of an array, any documents without items, and the start of the next array.
BETWEEN_ITEMS = re.compile(rb"\s*,[\s,]*+(?!\])|(?:[\s,\]\x1e\x1a]|null|\[\s*\])*\[?\s*")
AS_BRACES = bytes.maketrans(b"[]", b"{}")
ESCAPED_QUOTES = re.compile(rb'(?:""[^"]*){1,1000}')  # each repetition takes memory
QUOTE_CONTEXT = 5  # bytes of a closing quote and the longest delimiter
JSON_TOKEN = re.compile(rb'\\["\\]|["{}\n]')
NOT_TOKENS = bytes(set(range(256)).difference(b'"{}\n'))
# Python's own escapes resolve JSON's in one pass: a quote becomes "a", so an escaped one turns into a bell.
TO_ESCAPES = bytes(dict(zip(b'\\"{}\n', b"\\a\"'n", strict=True)).get(byte, ord("b")) for byte in range(256))
FROM_ESCAPES = bytes.maketrans(b"a\"'n", b'"{}\n')
CLOSED_TEXT = re.compile(rb'"[^"\n]*["\n]')
NEXT_ITEM = re.compile(rb',\s*+\{\s*"[^:]{0,64}')  # up to the end of its first key
NEXT_MEMBER = re.compile(rb':\s*+\{\s*"[^:]{0,64}')
MISPLACED_LINE = re.compile(rb"\n[{\[](?:(?<=[^,\[:\s]\n.)|(?<=[^,\[:\s]\r\n.))")  # which no valid value contains
PARSED_MAX = 1 << 20  # bytes, whose values may take 25 times as much memory
STRIDE_MIN, STRIDE_MAX = 256, 1 << 16
scan = json.JSONDecoder().raw_decode
parse_raw = msgspec.json.Decoder(msgspec.Raw).decode


class Split(NamedTuple):
    """Whole records, the number of bytes that they took, and the line on which each begins, counted from 0."""

    records: Sequence[bytes]
    size: int
    lines: Sequence[int]


class JoinedLines(Sequence[bytes]):
    """A sequence of the complete lines in `data`. It is split only on demand, so SQL can parse it in one pass."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.length = _count_lines(data)

    @cached_property
    def lines(self) -> list[bytes]:
        return self.data.split(b"\n")[:-1]

    def __len__(self) -> int:
        return self.length

    def __getitem__(self, index: Any) -> Any:
        if index == self.length - 1 >= 0:  # SQL samples the last line of each block
            return self.data[self.data.rfind(b"\n", 0, -1) + 1 : -1]
        return self.lines[index]

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.lines)


def _count_lines(data: bytes) -> int:
    """`count` looks at each byte, while `replace` leaps from line to line, which is faster unless they are short."""
    if data.count(b"\n", 0, 100 * SHORT_LINE) > 100:
        return data.count(b"\n")
    return len(data) - len(data.replace(b"\n", b""))


class LineSplitter:
    """Each line is a record."""

    def split(self, data: bytes, limit: int, final: bool) -> Split:
        """Up to `limit` records from the start of `data`. With `final`, nothing follows, so the rest is a record."""
        if limit >= MANY_LINES and not final and b"\r" not in data:
            whole = JoinedLines(data[: data.rfind(b"\n") + 1])
            if len(whole) <= limit:
                return Split(whole, len(whole.data), range(len(whole)))
        records = data.split(b"\n", limit)
        rest = records.pop()
        if final and len(records) < limit:
            if rest.strip(b"\x1a"):  # the end of a file in DOS
                records.append(rest)
            rest = b""
        size = len(data) - len(rest)
        if data.find(b"\r", 0, size) >= 0:
            records = [record.rstrip(b"\r") for record in records]
        return Split(records, size, range(len(records)))

    def skip(self, data: bytes) -> int:
        """Where a record that is too large ends in this piece of it, or -1 if the next piece is needed."""
        return data.find(b"\n") + 1 or -1


class CsvSplitter(LineSplitter):
    """A record goes on while a quote is open. If that is never properly closed, its first line is a record alone."""

    def __init__(self, delimiter: str) -> None:
        self.delimiter = delimiter.encode()
        mark = re.escape(self.delimiter)
        self.opening_or_end = re.compile(rb'%b *"|\n' % mark)
        self.opening = re.compile(rb'(?:^|%b) *"' % mark, re.MULTILINE)
        self.after_quote = re.compile(rb"%b|\r*\n|\r*\Z" % mark)

    def split(self, data: bytes, limit: int, final: bool) -> Split:
        lines = super().split(data, limit, final)
        if data.find(b'"', 0, lines.size) < 0 or not any(line.count(b'"') & 1 for line in lines.records):
            return lines
        return _cut(data, islice(self._spans(data, final), limit))

    def find_last_quote(self, pieces: Iterable[bytes]) -> int:
        """Return the offset after the first record's last closing quote, or 0 if a quote is not properly closed.

        This holds only one piece at a time, for a record that is too large to split.
        """
        rest = self.delimiter
        size = closed_at = 0
        is_quoted = False
        for piece in chain(pieces, [b"\n" * QUOTE_CONTEXT]):
            data = rest + piece
            size += len(piece)
            at = 0
            while True:
                if is_quoted:
                    at = _quoted_end(data, at)
                    if len(data) - at < QUOTE_CONTEXT:
                        rest = data[at:]
                        break
                    if not self.after_quote.match(data, at + 1):
                        return 0
                    closed_at = size - len(data) + at + 1
                    is_quoted = False
                token = self.opening_or_end.search(data, at)
                if token is None:
                    rest = data[-QUOTE_CONTEXT:].rpartition(b'"')[2]  # which may begin an opening
                    break
                if token[0] == b"\n":
                    return closed_at
                at = token.end()
                is_quoted = True
        return 0

    def _spans(self, data: bytes, final: bool) -> Iterator[tuple[int, int]]:
        start = 0
        while start < len(data) and (end := self._end(data, start, final)) >= 0:
            yield start, end
            start = end

    def _end(self, data: bytes, start: int, final: bool) -> int:
        first_end = end = _line_end(data, start, final)
        at = start
        while end >= 0 and (opening := self.opening.search(data, at, end)):
            at = _quoted_end(data, opening.end()) + 1
            if at > len(data):
                return first_end if final else -1
            if not self.after_quote.match(data, at):
                return first_end
            end = _line_end(data, at, final)
        return end


class JsonSplitter(LineSplitter):
    """For objects that are not one on each line: those in an array, and those that are indented.

    With the `keys` of `Json(each=)`, a broken object ends before the next line that begins a document.
    """

    def __init__(self, keys: list[str] | None = None) -> None:
        self.skipped = _Braces()
        self.scanned = 0  # the bytes of a large, unfinished object that `skipped` has seen
        self.key = None if keys is None else re.escape("".join(keys[:1]).encode())
        self.gap = BETWEEN_ITEMS if keys == [] else BETWEEN_VALUES

    def find_start(self, data: bytes, at: int = 0) -> int:
        return gap.end() if (gap := self.gap.match(data, at)) else at

    def split(self, data: bytes, limit: int, final: bool) -> Split:
        if len(data) > PARSED_MAX and not final and data.startswith(b"{", start := self.find_start(data)):
            at = start + self.scanned
            if self.skipped.end(data, at) < 0 and (self.key is None or not MISPLACED_LINE.search(data, at)):
                self.scanned = len(data) - start
                return Split([], 0, ())
        self.skipped, self.scanned = _Braces(), 0
        if self.key is not None and len(data) <= 4 * PARSED_MAX:  # most files have one document on each line
            lines = super().split(data, limit, final=b"\n" not in data)
            with suppress(msgspec.DecodeError, RecursionError):
                if any(lines.records) and all(line[:1] == b"{" and parse_raw(line) for line in lines.records if line):
                    return lines
        return _cut(data, islice(self._spans(data, final), limit))

    def _spans(self, data: bytes, final: bool) -> Iterator[tuple[int, int]]:
        text = ""  # a window of the data from `base` on, with one character for each byte
        base = end = 0
        while (gap := self.gap.match(data, end)) and (start := gap.end()) < len(data):
            if not text or start - base > PARSED_MAX // 2:
                base, text = start, data[start : start + PARSED_MAX].decode("latin-1")
            try:
                end = base + scan(text, start - base)[1]
            except (ValueError, RecursionError):
                end = _find_value_end(data, start, final)
                stop = len(data) if end < 0 else end
                if self.key is not None and ((final and end < 0) or MISPLACED_LINE.search(data, start, stop)):
                    following = re.compile(rb'\n[{\[](?:\r?\n|.*?"%b)' % self.key).search(data, start, stop)
                    end = following.start() + 1 if following else end
            if not final and (end < 0 or (end == len(data) and text[start - base] != "{")):
                return
            end = len(data) if end < 0 else end
            yield start, end

    def skip(self, data: bytes) -> int:
        start, self.scanned = self.scanned, 0
        return self.skipped.end(data, start)


class _Braces:
    """Finds the end of a JSON object by its braces alone, also of a broken one, and over several pieces."""

    def __init__(self) -> None:
        self.depth = 0
        self.in_text = False
        self.escaping = False  # the last piece ended with a backslash

    def end(self, data: bytes, start: int) -> int:
        stride = STRIDE_MIN
        while start < len(data):
            if self.depth and not (self.in_text or self.escaping):
                start = _pass_items(data, start)
            window = start + stride, start + stride + stride // 4
            next_item = NEXT_ITEM.search(data, *window) or NEXT_MEMBER.search(data, *window)
            stop = next_item.start() if next_item else start + stride
            if self.depth and self._pass_over(data[start + self.escaping : stop]):
                start, stride = stop, min(2 * stride, STRIDE_MAX)
            elif stride > STRIDE_MIN:
                stride = STRIDE_MIN
            elif (end := self._find_end(data[start:stop])) >= 0:
                return start + end
            else:
                start = stop
        return -1

    def _pass_over(self, piece: bytes) -> bool:
        """Count the braces of a piece in bulk. Returns False, and changes nothing, if the object may end in it."""
        if b"\\" in piece:
            piece = (piece + b" ").translate(TO_ESCAPES).decode("unicode_escape").encode()
            tokens = piece.translate(FROM_ESCAPES, b"b\a\b\\")
            is_escaping = piece.endswith(b"\b")
        else:
            tokens = piece.translate(None, NOT_TOKENS)
            is_escaping = False
        tokens = (b'"' if self.in_text else b"") + tokens
        closed = tokens.rstrip(b'"')
        if 2 * closed.count(b'""') == closed.count(b'"'):  # no string contains a brace
            tokens = closed.translate(None, b'"') + tokens[len(closed) :]
        braces, open_quote, _ = CLOSED_TEXT.sub(b"", tokens.replace(b'""', b"")).partition(b'"')
        braces = braces.translate(None, b"\n")
        while b"{}" in braces:
            braces = braces.replace(b"{}", b"")
        if braces.count(b"}") >= self.depth:
            return False
        self.depth += braces.count(b"{") - braces.count(b"}")
        self.in_text = bool(open_quote)
        self.escaping = is_escaping
        return True

    def _find_end(self, data: bytes) -> int:
        at, self.escaping = int(self.escaping), False
        for token in JSON_TOKEN.finditer(data, at):
            at = token.end()
            if token[0] in b'"\n':  # no text has a line break, so a missing quote harms only its own line
                self.in_text = token[0] == b'"' and not self.in_text
            elif not self.in_text and token[0] in b"{}":
                self.depth = max(0, self.depth + (1 if token[0] == b"{" else -1))
                if self.depth == 0:
                    return at
        self.escaping = at < len(data) and data.endswith(b"\\")
        return -1


def json_splitter(head: bytes) -> LineSplitter:
    """The splitter for a JSON file that begins so."""
    lines = [line.rstrip() for line in head.split(b"\n", 20)[:20] if line.strip()]
    if not lines:
        return LineSplitter()
    is_whole = [line.startswith(b"{") and _Braces().end(line, 0) == len(line) for line in lines]
    opens_array = lines[0].lstrip().startswith(b"[") and not lines[0].endswith(b"]")
    return LineSplitter() if any(is_whole) and not opens_array and not lines[0].endswith(b"},") else JsonSplitter()


def _find_value_end(data: bytes, start: int, final: bool) -> int:
    """Return the end of a JSON value that is broken or too large to parse, or -1 if more data is needed."""
    if data[start] in b"{[":
        return _Braces().end(data.translate(AS_BRACES) if data.startswith(b"[", start) else data, start)
    with suppress(ValueError):  # a long string
        return start + scan(data[start : _line_end(data, start, True)].decode("latin-1"))[1]
    return _line_end(data, start, final)


def _pass_items(data: bytes, start: int) -> int:
    """Skip objects with the same first key, from a comma or colon at `start`. If they parse, their braces balance."""
    pattern, frame = (NEXT_MEMBER, b'{""%b:0}') if data.startswith(b":", start) else (NEXT_ITEM, b"[0%b]")
    while (item := pattern.match(data, start)) and (stop := data.rfind(item[0], start + 1, start + STRIDE_MAX)) > 0:
        try:
            parse_raw(frame % data[start:stop])
        except (msgspec.DecodeError, RecursionError):
            break
        start = stop
    return start


def _quoted_end(data: bytes, start: int) -> int:
    """Return the index of the next quote that is not doubled, or else the length."""
    at = data.find(b'"', start)
    while at >= 0 and (escaped := ESCAPED_QUOTES.match(data, at)):
        at = escaped.end()
    return len(data) if at < 0 else at


def _line_end(data: bytes, start: int, final: bool) -> int:
    return data.find(b"\n", start) + 1 or (len(data) if final else -1)


def _cut(data: bytes, spans: Iterator[tuple[int, int]]) -> Split:
    records, lines = [], []
    line = counted = end = 0
    for start, end in spans:
        line += data.count(b"\n", counted, start)
        counted = start
        records.append(data[start:end].rstrip(b"\r\n"))
        lines.append(line)
    return Split(records, end, lines)
