"""Turns a block of messages into a block of their items, for `Json(each=)`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any

from rainband.formats import Json
from rainband.formats.fields import Decoded
from rainband.formats.json.items import ItemSplitter, Run, splitter_of
from rainband.sources.contract import Block, SourceContext

Decode = Callable[[list[Any], list[int]], list[Decoded]]  # gets records, and the index of each one's message


@dataclass(kw_only=True)
class ItemBlock(Block):
    """A block of items, which knows the `runs` that the `splitter` has cut them from."""

    splitter: ItemSplitter
    runs: Sequence[Run]

    def _check_envelope(self, context: SourceContext) -> None:
        context._envelope_check.look_at(self.splitter, self.runs)


def limit_messages(context: SourceContext, rows_max: int, messages: Iterable[bytes | None]) -> int:
    """Return how many messages to read at once. Their items share a batch, so no position or ack is inside one."""
    objects = 0
    for count, message in enumerate(messages if splitter_of(context.decoder.format) else (), 1):
        objects += max(1, (message or b"").count(b"{"))
        if objects >= rows_max:
            return count
    return rows_max


def make_item_block(splitter: ItemSplitter, whole: Block, runs: list[Run], decode: Decode, metadata: Any = ()) -> Block:
    """Return the `runs` of the messages in `whole` as a block. Only `decode` can add their `metadata`."""
    if not runs:  # a skipped record tells the spout that more may follow
        return Block([b""], lambda _: [None], whole.origin, times=lambda: [None])
    records: list[Any] = []
    owners: list[int] = []
    errors: dict[int, Exception] = {}
    for run in runs:
        if isinstance(run.values[0], Exception):
            errors[len(records)] = run.values[0]
        records += [b""] if len(records) in errors else run.make_records()
        owners += [run.message] * len(run.values)
    places = cache(lambda: [(run, at) for run in runs for at in range(len(run.values))])

    def decode_items(records: list[Any]) -> list[Decoded]:
        rows = decode(records, owners)
        return [errors.get(index, row) for index, row in enumerate(rows)] if errors else rows

    def origin(index: int) -> str:
        run, at = places()[index]
        return whole.origin(run.message) + (f", item {run.number + at}" if run.number else "")

    def raw(index: int) -> object:
        run, at = places()[index]
        if run.number or run.document:
            return splitter.wrap_item(run, at)
        return whole.raw(run.message) if whole.raw else whole.records[run.message]

    times, state = whole.times, whole.state
    block = ItemBlock(records, decode_items, origin, raw=raw, splitter=splitter, runs=runs)
    block.is_inconclusive = lambda index: records[index] is None
    block.times = None if times is None else lambda: list(map(times().__getitem__, owners))
    block.state = None if state is None else lambda index: state(owners[index])
    block.layout = Json() if all(records) and not metadata else None
    return block
