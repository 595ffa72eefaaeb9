"""Standard input as a source. It has no positions, and only the process that made the topology can read it."""

from __future__ import annotations

import io
import os
import select
from dataclasses import replace
from functools import cache
from typing import IO, Any, cast

from rainband import UsageError
from rainband.formats.fields import Decoded
from rainband.sources.contract import Block, Reader, Source, SourceContext
from rainband.sources.files.source import Records, decode_text_again, format_of, records_of
from rainband.sources.files.streams import PIECE, Content
from rainband.sources.files.text import TextOptions

NAME = "standard input"


class Pipe(io.RawIOBase):
    """Gives what has arrived, without waiting for more."""

    def __init__(self) -> None:
        self.peeked = b""
        self.ended = False

    def peek(self) -> bytes:
        """Wait for the first two lines, and leave them to be read."""
        while self.peeked.count(b"\n") < 2 and len(self.peeked) < PIECE and (data := os.read(0, PIECE)):
            self.peeked += data
        return self.peeked

    def read(self, size: int = PIECE) -> bytes:
        data, self.peeked = self.peeked, b""
        if not data and not self.ended and select.select([0], [], [], 0)[0]:
            data = os.read(0, size)
            self.ended = not data
        return data


pipe = cache(Pipe)


class StandardInput(Source):
    """`process` is the id of the process whose input is meant."""

    ends = _takes_each = True
    replays = False

    def __init__(self, process: int, options: TextOptions) -> None:
        self.process = process
        self.options = options

    def start(self, context: SourceContext) -> None:
        if os.getpid() != self.process:
            raise UsageError("a worker has no standard input", "Use `rainband local` without --processes, or a file")
        super().start(context)

    def open(self, partition: str, position: Any) -> Reader:
        decoder = self.context.decoder
        options = replace(self.options, bytes_max=self.context.task.config["topology.max.value.bytes"])
        content = Content(cast(IO[bytes], pipe()), "", True, options.encoding)
        format = format_of("", decoder.format, len(decoder.fields.read))
        return PipeReader(records_of(content, format, decoder, options))

    def decode_again(self, raw: Any, state: Any) -> Decoded:
        return decode_text_again(self.context, raw, state)


class PipeReader(Reader):
    def __init__(self, records: Records) -> None:
        self.records = records

    def read(self, limit: int) -> Block | tuple[()]:
        final = pipe().ended
        block = self.records.take(NAME, limit, final)
        self.ended = final and block is None
        return block or ()
