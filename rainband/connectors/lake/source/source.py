"""The source of both lake spouts: their options, and how a table's columns become rows."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, override

from rainband import UsageError
from rainband.connectors.files.source.binary_formats import make_arrow_block
from rainband.connectors.lake.source.history import History, Lake
from rainband.errors.kinds import with_reason
from rainband.formats.fields import Decoded, Fields, find_needs, find_wanted
from rainband.formats.source_options import Needs
from rainband.sources.capture.source import SnapshotSource
from rainband.sources.contract import Block, Impasse, Reader
from rainband.topology.traits.source_traits import SourceTraits

MISSED_NOTE = "table missed at"


@dataclass(kw_only=True)
class LakeSource(SnapshotSource):
    """Reads the table `name` of `system`. `connect` opens it, given all settings. The rest is as in `DeltaSpout`.

    `missed_at` is when a job without a position first failed to open the table.
    """

    system: str
    name: str
    connect: Callable[[dict[str, str]], Lake]
    settings: dict[str, str]
    secret: str
    ends: bool
    as_of: int | datetime | None
    snapshot: bool
    key: Sequence[str]
    op_field: str
    skip_changes: bool
    poll_s: float
    catches_up: bool = False
    missed_at: datetime | None = None

    _takes_each = False

    @property
    def reads_commits(self) -> bool:
        """Whether it reads on after its first version."""
        return self.catches_up or not self.ends

    @override
    def _describe_source(self) -> SourceTraits:
        traits = replace(super()._describe_source(), catches_up=self.catches_up, is_static=not self.reads_commits)
        if traits.start or self.as_of is None:
            return traits
        start = self.as_of.isoformat() if isinstance(self.as_of, datetime) else f"version {self.as_of}"
        return replace(traits, start=start)

    def reads_from(self) -> dict[str, str]:
        return {"system": self.system, "table": self.name}

    def stop_at_end(self) -> None:
        if not self.snapshot:
            error = UsageError("it reads only later commits", "With snapshot=True, it reads the table's current rows")
            raise with_reason(error, "needs_snapshot")
        self.ends = True

    def resume(self, positions: Mapping[str, Any]) -> None:
        feed = self.context.feed
        if not positions and feed is not None and MISSED_NOTE in feed.stored_notes:
            self._note_miss(datetime.fromtimestamp(feed.stored_notes[MISSED_NOTE], UTC))

    def _note_miss(self, moment: datetime) -> None:
        """Store the time, so that a restart before the table appears skips no commit."""
        self.missed_at = moment
        if (feed := self.context.feed) is not None:
            feed.notes[MISSED_NOTE] = moment.timestamp()
            feed.moved()
            feed.hurry()

    def open(self, partition: str, position: Any) -> Reader:
        from rainband.connectors.lake.source.reader import LakeReader

        if position is None:
            self.report_new_snapshot(self.context.task)
        with ExitStack() as on_failure:
            if position is None and not self.snapshot and self.missed_at is None:
                on_failure.callback(self._note_miss, datetime.now(UTC))  # commits have real times, also in tests
            lake = self.connect(self.settings | self.context.settings_in(self.secret))
            on_failure.callback(lake.close)
            reader = LakeReader(self, lake, position)
            on_failure.pop_all()
        return reader

    def find_schema(self, history: History) -> Any:
        """Return the columns that the spout offers: those of the only version that it reads, or else the newest."""
        if self.as_of is None or self.reads_commits:
            return history.schema
        version = history.find(self.as_of, to_follow=False)
        return history.schema if version is None else history.with_columns_of(version).schema

    def needs_newer_columns(self, earlier: Sequence[str], newer: Sequence[str]) -> bool:
        """Whether a field or the key has a column among the `newer` names, but none among the `earlier` ones."""
        return any(
            new_places and not old_places
            for fields in (self.context.decoder.fields, Fields(self.key))
            for old_places, new_places in zip(fields.places_in(earlier), fields.places_in(newer), strict=True)
        )

    def choose_columns(self, names: list[str]) -> list[str]:
        """Return those columns of the table that the rows are made of. Raises Impasse if one is lacking."""
        fields = self.context.decoder.fields
        self._check_columns(names, fields)
        if fields._has_fixed_reader:
            fields.note_names(names)
        wanted = {names[place] for place in find_wanted(fields, names)}.union(self.find_key(names))
        if fields._keeps_others or find_needs(fields) is Needs.ALL_KEYS or not wanted:
            return names
        return [name for name in names if name in wanted]

    def _check_columns(self, names: list[str], fields: Fields) -> None:
        """Fields that were taken from the table are required too, or a renamed column would become None."""
        what = f"the table '{self.name}'"
        if self.key and self.op_field in names:
            raise Impasse(f"{what} has its own column {self.op_field}", "Set op_field to another name")
        required = fields if fields.model else Fields(fields.names)
        try:
            Fields(self.key).check_columns(what, names)
            required.check_columns(what, [*names, self.op_field] if self.key else names)
        except UsageError as error:
            raise Impasse(error.message, "Deploy code that uses the names of the table's columns") from None

    def find_key(self, names: Sequence[str]) -> list[str]:
        """Return the columns of the key, as `names` spells them."""
        return [names[places[0]] for places in Fields(self.key).places_in(names)]

    @property
    def _adds_op(self) -> bool:
        """Whether the operation follows the fields of a model that has none for it."""
        return bool(self.key) and self.op_field not in self.context.decoder.fields.names

    def make_block(self, batch: Any, where: str, first: int) -> Block:
        """Return the block for a record batch, which begins at row `first` of `where`."""
        block = make_arrow_block(batch, self.context.decoder, where, first)
        if not self._adds_op:
            return block

        def decode(records: Any) -> list[Decoded]:
            rows = block.decoder(records.drop_columns([self.op_field]))
            return list(map(_append_op, rows, records[self.op_field].to_pylist()))

        return replace(block, decoder=decode)

    def decode_again(self, raw: Any, state: Any) -> Decoded:
        if state is None:
            return ValueError("its dead letter does not contain the original record")
        if not self._adds_op:
            return self.context.decoder.objects([raw])[0]
        values = {name: value for name, value in raw.items() if name != self.op_field}
        return _append_op(self.context.decoder.objects([values])[0], raw.get(self.op_field, "insert"))


def _append_op(row: Decoded, op: str) -> Decoded:
    return (*row, op) if isinstance(row, tuple) else row
