"""Standard input as a source. It has no positions, and only the process that made the topology can read it."""

from __future__ import annotations

import io
import os
import select
from dataclasses import replace
from functools import cache
from itertools import islice
from typing import IO, Any, cast, override

from rainband import UsageError
from rainband.connectors.files.source.decompression import PIECE, Content
from rainband.connectors.files.source.source import Records, decode_text_again, format_of, records_of
from rainband.connectors.files.source.text import BLOCK_BYTES, TextOptions, TextRecords
from rainband.formats.fields import Decoded
from rainband.formats.splitting import JsonSplitter
from rainband.sources.built_in import BuiltInSource
from rainband.sources.contract import Block, Reader, SourceContext
from rainband.topology.traits.divisions import ONE_PARTITION
from rainband.topology.traits.source_traits import SourceTraits

NAME = "standard input"
BURST_READS = 256
BURST_WAIT_S = 0.01


class Pipe(io.RawIOBase):
    """Returns what has arrived. Only the next `waits_left` reads wait briefly for the writer."""

    def __init__(self) -> None:
        self.peeked = b""
        self.ended = False
        self.waits_left = 0

    def peek(self, keys: list[str] | None = None) -> bytes:
        """Wait for two lines, or a whole document with the `keys` of `Json(each=)`, and leave them to be read."""
        splitter = JsonSplitter(keys)
        while keys and not (self.ended or splitter.split(self.peeked, 1, False).records):
            if len(self.peeked) > TextOptions.bytes_max:
                break
            select.select([0], [], [])
            self.waits_left = BURST_READS
            self.peeked = b"".join(islice(iter(self.read, b""), BURST_READS))
        while not keys and self.peeked.count(b"\n") < 2 and len(self.peeked) < PIECE and (data := os.read(0, PIECE)):
            self.peeked += data
        return self.peeked

    def read(self, size: int = PIECE) -> bytes:
        data, self.peeked = self.peeked, b""
        self.waits_left -= 1
        if not data and not self.ended and select.select([0], [], [], BURST_WAIT_S if self.waits_left >= 0 else 0)[0]:
            data = os.read(0, min(size, PIECE))
            self.ended = not data
        return data


pipe = cache(Pipe)


class StandardInput(BuiltInSource):
    """`process` is the id of the process whose input is meant."""

    ends = _takes_each = True
    replays = False
    _division = ONE_PARTITION

    def __init__(self, process: int, options: TextOptions) -> None:
        self.process = process
        self.options = options

    @override
    def _describe_source(self) -> SourceTraits:
        return replace(super()._describe_source(), has_only_new_rows=True)

    def start(self, context: SourceContext) -> None:
        if os.getpid() != self.process:
            fix = "Use `rainband local` without --processes and -p, or a file"
            raise UsageError("a worker has no standard input", fix)
        super().start(context)

    def open(self, partition: str, position: Any) -> Reader:
        decoder = self.context.decoder
        options = replace(self.options, bytes_max=self.context.task.config["topology.max.value.bytes"])
        content = Content(cast(IO[bytes], pipe()), "", True, options.encoding)
        format = format_of("", decoder.format, len(decoder.fields.read))
        return PipeReader(records_of(content, format, decoder, options))

    def decode_again(self, raw: Any, state: Any) -> Decoded:
        return decode_text_again(self.context, raw, state, self.options)


class PipeReader(Reader):
    def __init__(self, records: Records) -> None:
        self.records = records

    def read(self, limit: int) -> Block | tuple[()]:
        final = pipe().ended
        records = self.records
        is_large = isinstance(records, TextRecords) and (records.too_large or len(records.buffer) > BLOCK_BYTES)
        pipe().waits_left = BURST_READS if is_large else 0  # otherwise, each 64 kB would cost a copy of the buffer
        block = records.take(NAME, limit, final)
        self.ended = final and block is None
        return block or ()
