"""Reads files with `Json(each=)`. Each JSON document is a message, whose items are handed out in batches."""

from __future__ import annotations

from collections import deque
from typing import Any
from zlib import crc32

from rainband.connectors.files.source.text import Replaced, TextRecords, make_encoding_error
from rainband.formats.fields import Decoded, attempt
from rainband.formats.json.items import Run, splitter_of
from rainband.sources.contract import Block
from rainband.sources.items import make_item_block


class ItemRecords(TextRecords):
    """The items of a text file. Inside a document, its position is an earlier `start` and the items `taken` since."""

    has_documents = True
    taken = 0
    item_check = 0  # the checksum of the last one, or 0 if that is unknown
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
            if skipped and self.taken == to_skip and self.item_check not in (0, _checksum(skipped)):
                raise Replaced
        runs = self._take_runs(limit)
        block = make_item_block(splitter, self.documents, runs, lambda records, _: self._decode_items(records))
        self._describe_letters(block, path)
        if not self.runs:
            self.documents, self.taken = None, 0
            return block
        self.item_check = _checksum(runs)
        if self.taken > 1:
            return block
        # A file's first row may be held for a long time, and must not keep its document in memory.
        rows, origin, text = block.decode(), block.origin(0), block.raw(0) if block.raw else b""
        state = block.state(0) if block.state else None
        return Block(block.records, lambda _: rows, lambda _: origin, raw=lambda _: text, state=lambda _: state)

    def _decode_items(self, items: list[Any]) -> list[Decoded]:
        rows = self.decoder.decode(items)
        if all(issubclass(kind, tuple) for kind in set(map(type, rows))):
            return rows
        error = make_encoding_error(self.options.encoding)
        pairs = zip(rows, items, strict=True)
        return [error if isinstance(row, Exception) and _is_undecoded(item) else row for row, item in pairs]

    def _describe_letters(self, block: Block, path: str) -> None:
        """Give the dead letters their text. An undecodable item keeps its bytes, for a replay in the right encoding."""
        wrap = block.raw or block.records.__getitem__
        state = block.state
        has_original_bytes = self.content.has_original_bytes

        def raw_of(index: int) -> object:
            raw = wrap(index)
            return raw.decode() if isinstance(raw, bytes) and not _is_undecoded(raw) else raw

        def state_of(index: int) -> object:
            if _is_undecoded(wrap(index)):
                return (path, None, None) if has_original_bytes else None
            return state(index) if state else None

        block.raw = raw_of
        block.state = state and state_of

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


def _is_undecoded(item: object) -> bool:
    return isinstance(item, bytes) and isinstance(attempt(bytes.decode, item), Exception)


def _checksum(runs: list[Run]) -> int:
    return crc32(runs[-1].values[-1]) if runs[-1].number else 0
