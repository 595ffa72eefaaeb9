"""Reads files with `Json(each=)`. Each JSON document is a message, whose items are handed out in batches."""

from __future__ import annotations

from collections import deque
from typing import Any
from zlib import crc32

from rainband.formats.items import Run, splitter_of
from rainband.sources.contract import Block
from rainband.sources.files.text import Replaced, TextRecords
from rainband.sources.items import make_item_block


class ItemRecords(TextRecords):
    """The items of a text file. Inside a document, its position is an earlier `start` and the items `taken` since."""

    taken = 0
    item_check = 0  # the checksum of the last one
    documents: Block | None = None  # while some of their items are left
    _decode: Any = list  # so a block of documents gives their bytes, or why they are refused

    def take(self, path: str, limit: int, final: bool) -> Block | None:
        splitter: Any = splitter_of(self.format)
        to_skip = 0
        if self.documents is None:
            self.start = self.offset, self.line, self.check
            to_skip, self.taken = self.taken, 0
        while self.documents is None or self.taken < to_skip:
            self.documents = super().take(path, max(limit, to_skip), final)
            if self.documents is None:
                if to_skip:
                    raise Replaced
                return None
            self.runs = deque(splitter.split(self.documents.decode()))
            self.run_at = 0
            skipped = self._take_runs(to_skip - self.taken)
            if skipped and self.taken == to_skip and _checksum(skipped) != self.item_check:
                raise Replaced
        runs = self._take_runs(limit)
        decode = self.decoder.decode
        block = make_item_block(splitter, self.documents, runs, lambda records, _: decode(records))
        wrap: Any = block.raw
        block.raw = lambda at: raw.decode(errors="backslashreplace") if isinstance(raw := wrap(at), bytes) else raw
        if not self.runs:
            self.documents, self.taken = None, 0
            return block
        self.item_check = _checksum(runs)
        if self.taken > 1:
            return block
        # A file's first row may be held for a long time, and must not keep its document in memory.
        rows, origin, text = block.decode(), block.origin(0), block.raw(0)
        return Block(block.records, lambda _: rows, lambda _: origin, raw=lambda _: text, state=lambda _: (path, None))

    def _take_runs(self, limit: int) -> list[Run]:
        runs = []
        end = self.taken + limit
        while self.runs and self.taken < end:
            run, start = self.runs[0], self.run_at
            self.run_at += end - self.taken
            runs.append(run.cut(start, self.run_at) if start or self.run_at < len(run.values) else run)
            self.taken += len(runs[-1].values)
            if self.run_at >= len(run.values):
                self.runs.popleft()
                self.run_at = 0
        return runs


def _checksum(runs: list[Run]) -> int:
    return crc32(runs[-1].values[-1]) if runs[-1].number else 0
