"""The stand-in for a connector in `drive_topology`. It reads a `SentLog`: see `testing/sent_rows.py`."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Any, override

from rainband import TopologyContext
from rainband.formats import Decoder
from rainband.formats.fields import Decoded, Row
from rainband.formats.json.items import splitter_of
from rainband.formats.models.runs import convert_instance, is_instance
from rainband.models import with_remainder
from rainband.sources.abilities import SentAbility
from rainband.sources.built_in import BuiltInSource
from rainband.sources.contract import Block, Damaged, Reader, SourceContext
from rainband.sources.deletions import Deletions, Tombstone
from rainband.sources.items import make_item_block
from rainband.sources.iterables import AsTheyAre
from rainband.sources.spout import SourceSpout
from rainband.topology.rows.whole_rows import WHOLE_ROW
from rainband.topology.traits.abilities import ability
from rainband.topology.traits.divisions import ONE_PARTITION
from rainband.topology.traits.source_traits import SourceTraits

NO_TASK: Any = None


class SentSource(BuiltInSource, Reader):
    """A source with one partition, and its reader. The `spout` decodes its records, except in SQL."""

    _division = ONE_PARTITION

    def __init__(self, log: Any, spout: SentSpout | None = None) -> None:
        self.log = log
        self.spout = spout

    @override
    def _describe_source(self) -> SourceTraits:
        # Without a backlog, bad rows are dead-lettered, and do not wait for a deploy.
        return SourceTraits(keeps_backlog=False, division=self._division)

    def partitions(self) -> list[str]:
        self.ends = self.log.is_finished or not self.is_own("0")  # the other tasks must not hold the watermark back
        return ["0"]

    def open(self, partition: str, position: Any) -> Reader:
        self.position = self.log.position = position or 0
        return self

    def read(self, limit: int) -> Block | tuple[()]:
        if not self.lag():
            if self.log.is_finished:
                self.ends = self.ended = True
            return ()
        number = self.position
        _, record, timestamp = self.log.read()
        self.position = self.log.position
        if isinstance(record, bytes) and self.spout and self.spout.sending._splits_sent:
            return self.spout.split(record, f"sent row {number}")
        whole = Block(
            records=[record],
            decoder=lambda _: [self.decode_again(record, timestamp)],
            origin=lambda _: f"sent row {number}",
            ids=lambda: [number],
            state=lambda _: timestamp,
        )
        if not (isinstance(record, bytes) and (splitter := splitter_of(self.context.decoder.format))):
            return whole
        decode = partial(self.decode_again, state=timestamp)
        return make_item_block(splitter, whole, splitter.split([record]), lambda items, _: list(map(decode, items)))

    @override
    def _split_letter(self, raw: Any) -> list[Any]:
        return self.spout.sending._split_sent_letter(self.spout.sent_context, raw) if self.spout else [raw]

    def decode_again(self, raw: Any, state: Any) -> Decoded:
        return self.spout.decode(raw, state) if self.spout else self.context.decoder.mappings([raw])[0]

    def lag(self) -> int:
        return int(self.log.unread)


class SentSpout(SourceSpout):
    """Converts, dates and dead-letters records as the `real` spout would, which is never opened."""

    def __init__(self, real: Any, log: Any) -> None:
        super().__init__(SentSource(log, self))
        self.real = real
        self._item_splitter = real._item_splitter
        self.decoder = real.source_context(NO_TASK).decoder
        self.is_whole = isinstance(self.decoder, AsTheyAre)
        self.deletions = real.as_table(False)[1] or Deletions()
        self.marks_tombstones = self.sending._marks_tombstones
        has_format = self.decoder.format is not None or self.sending._splits_sent
        self.takes_bytes = has_format and not self.sending._has_changes

    @property
    def sending(self) -> SentAbility:
        return ability(self.real, SentAbility)

    def source_context(self, task: TopologyContext, without: Collection[str] = ()) -> SourceContext:
        self.decoder = self.real.source_context(task).decoder
        self.sent_context = SourceContext(task, self.decoder)
        return self.sent_context

    def find_missing(self, record: Mapping[str, Any], fields: Sequence[str]) -> list[str]:
        """Return the required fields that `record` lacks."""
        if self.deletions.kind_of(record.__getitem__):
            return ["key"] if self.marks_tombstones and "key" not in record else []
        decoded = self.decoder.fields
        places = zip(decoded.read, decoded.places_in(list(record)), strict=True)
        missing = [field.name for field, place in places if field.is_required and not place]
        return missing + [name for name in fields if name not in decoded.names and name not in record]

    def is_instance(self, row: Any) -> bool:
        """Whether a row is an instance of the model, whose values must not be read as a record."""
        return isinstance(row, self.real._carried_model or ()) or is_instance(self.decoder.fields, row)

    def convert_instance(self, instance: Any) -> tuple[Row, Any]:
        """Return the values and the remainder of an instance. Raises ValueError."""
        values = convert_instance(self.decoder.fields, self.decoder.converters, instance)
        return tuple(values), getattr(values, "remainder", None)

    def split(self, data: bytes, origin: str) -> Block:
        """Return the records of a file or a request. Their dead letters keep the real source's state, in a list."""
        rows, records, states = [], [], []
        try:
            for block in self.sending._split_sent(self.sent_context, data):
                raw = block.raw or block.records.__getitem__
                for index, row in enumerate(block.decode()):
                    rows.append(self.add_metadata(row))
                    records.append(raw(index) if isinstance(row, Exception) else None)
                    states.append([block.state and block.state(index)])
        except (Damaged, ValueError) as error:
            rows.append(error)
            records.append(data)
            states.append([None])
        return Block(records, lambda _: rows, lambda index: f"{origin}, record {index + 1}", state=states.__getitem__)

    def add_metadata(self, row: Decoded) -> Decoded:
        return row + (None,) * (len(self.default_fields()) - len(row)) if isinstance(row, tuple) else row

    def decode(self, record: Any, state: Any) -> Decoded:
        """Decode a record. `state` is its timestamp, unless it comes from `split`."""
        if isinstance(state, list):
            return self.add_metadata(self.sending._decode_sent(self.sent_context, record, state[0]))
        self.real.written_at = state
        if isinstance(record, bytes):
            return self.add_metadata(self.sending._decode_sent(self.sent_context, record, state))
        values = dict(record)
        row: Decoded = None
        if self.deletions.kind_of(record.__getitem__):
            if self.marks_tombstones:
                values |= dict.fromkeys(self.deletions.value_fields, Tombstone(record.get("key")))
        elif not self.is_whole:
            decoder: Decoder = self.decoder
            row = with_remainder(*record[WHOLE_ROW]) if WHOLE_ROW in record else decoder.mappings([record])[0]
            if not isinstance(row, tuple):
                return row
            values.update(zip(self.decoder.fields.names, row, strict=True))
        return with_remainder(tuple(map(values.get, self.default_fields())), getattr(row, "remainder", None))
