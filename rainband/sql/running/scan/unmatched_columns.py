"""Notices columns that are NULL only because the records spell their keys differently, or wrap their rows."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from difflib import SequenceMatcher, get_close_matches
from itertools import chain, islice
from typing import Any

from rainband.formats import Decoder, Fields, Json
from rainband.formats.fields import plain_name
from rainband.formats.json.items import format_path
from rainband.formats.kinds import uses_registry
from rainband.sources import Block
from rainband.sql.connectors import arguments_of, is_debezium, json_form
from rainband.sql.plan import Table
from rainband.sql.running.tables import Arrow

FIRST_RECORDS = 1000  # are all examined. After them, only the last one of each block is, and those with a suspect key
SUSPECTS_MAX = 10  # rejected and empty rows that are examined in each batch
COMPARISONS_MAX = 20_000  # of a column with a key, because keys may be data
SIMILARITY_MIN = 0.8
WORD_SIMILARITY_MIN = 0.65  # which one wrong letter of three reaches
WORD = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+")
NO_MATCH = "no column of {table} matches the keys of {origin}, so all its values are NULL. It has {keys!r:.300}. {fix}"
MISSPELT = (
    "the column {column} of {table} is NULL in {origin}, which has the unread key {key!r:.80}. "
    "If that is the same field, correct the column's name"
)
RENAME = "Name the columns after these keys"
CONNECT = "Kafka Connect wraps rows like this. To read them, add each = 'payload' to the table's options"
DEBEZIUM = "For Debezium's events, declare a PRIMARY KEY, and set format = 'debezium-json' or 'debezium-avro'"


class ColumnWatch:
    """Compares a table's columns with the keys of some records, in batches that have NULLs or bad rows.

    `fields` are those of the source's rows, `parse` makes a dict of a message, and `notify` gets each notice once.
    """

    def __init__(
        self, table: Table, fields: Sequence[str], parse: Callable[[Any], Any], notify: Callable[[str], object]
    ) -> None:
        self.table = table
        self.parse = parse
        self.notify = notify
        metadata = table.options.get("metadata", ())
        self.columns = Fields([name for name in table.as_in_source().stored if name not in metadata])
        self.places = [list(fields).index(name) for name in self.columns.names]
        self.records_left = FIRST_RECORDS
        self.comparisons_left = COMPARISONS_MAX
        self.layouts: set[tuple[str, ...]] = set()  # the keys of the records that were compared
        self.known_keys: set[str] = set()  # that were compared with the columns
        self.unrelated: set[tuple[str, str]] = set()  # a column and a key that one record has both of
        self.misspelt: set[str] = set()
        self.has_reported_no_match = False

    def check(
        self, blocks: Sequence[Block], table: Arrow, rows: Sequence[Any], bad: Collection[int], json_keys: set[str]
    ) -> None:
        """Examine the `blocks` that became `table`.

        `rows` has the result of each record that was decoded singly. `json_keys` are keys that the records are known to
        have, so that a misspelling is found wherever it is.
        """
        columns_with_nulls = sum([column.null_count > 0 for column in table.columns])
        if not self.places or not (columns_with_nulls or bad):
            return
        suspects = list(islice(bad, SUSPECTS_MAX))
        if columns_with_nulls >= len(self.places) and not self.has_reported_no_match:
            suspects += islice(self.find_empty(rows), SUSPECTS_MAX)
        candidates: dict[tuple[str, str], str] = {}
        for block, index in chain(self._sample(blocks, suspects), self._find_suspect_keys(blocks, json_keys)):
            record = self._read(block, index)
            if record and (keys := tuple(map(str, record))) not in self.layouts:
                candidates = self._compare(record, keys, block.origin(index)) | candidates
        for (column, key), origin in candidates.items():
            if (column, key) not in self.unrelated and column not in self.misspelt:
                self.misspelt.add(column)
                self.notify(MISSPELT.format(column=column, table=self.table.name, origin=origin, key=key))

    def find_empty(self, rows: Sequence[Any]) -> Iterator[int]:
        if not self.places:
            return
        first = self.places[0]
        for index, row in enumerate(rows):
            if isinstance(row, tuple) and row[first] is None and all(row[place] is None for place in self.places):
                yield index

    def reject_wrapped(self, block: Block, index: int) -> Exception | None:
        """Return the error for a record that has columns only inside it. Other records may just be of another kind."""
        record = self._read(block, index)
        if record and not any(self.columns.places_in(list(map(str, record)))) and self._find_wrapped(record):
            return ValueError(f"the columns of {self.table.name} are only inside it. {self._advise(record)}")
        return None

    def _sample(self, blocks: Sequence[Block], suspects: Sequence[int]) -> Iterator[tuple[Block, int]]:
        """Yield the records to examine. `suspects` are indexes in all the blocks together."""
        start = 0
        for block in blocks:
            size = len(block)
            first = min(self.records_left, size)
            self.records_left -= first
            block_suspects = [index - start for index in suspects if start <= index < start + size]
            start += size
            if size:
                yield from [(block, index) for index in sorted({*range(first), *block_suspects, size - 1})]

    def _find_suspect_keys(self, blocks: Sequence[Block], json_keys: set[str]) -> Iterator[tuple[Block, int]]:
        """Yield the records with a key that resembles a column, and that no examined record has had."""
        columns = self.columns.names
        if self.comparisons_left <= 0:
            return
        new_keys = sorted(json_keys.difference(self.known_keys, columns))[: self.comparisons_left // len(columns)]
        self.known_keys.update(new_keys)
        for key in sorted({key for column in columns for key in find_similar(column, new_keys)}):
            yield from islice(_find_records(blocks, key), FIRST_RECORDS)
        self.comparisons_left -= len(columns) * len(new_keys)

    def _read(self, block: Block, index: int) -> Mapping[Any, Any] | None:
        """Return a record by its keys, or None if it has none."""
        try:
            if block.keys is not None:
                return dict.fromkeys(block.keys(index))
            record = block.records[index]
            if isinstance(record, bytes | str):
                record = self.parse(record)
        except Exception:  # such a record is a dead letter, which says why
            return None
        return record if isinstance(record, Mapping) else None

    def _compare(self, record: Mapping[Any, Any], keys: tuple[str, ...], origin: str) -> dict[tuple[str, str], str]:
        """Report a record that no column matches. Of any other, return the origin by missing column and similar key."""
        places = dict(zip(self.columns.names, self.columns.places_in(keys), strict=True))
        if not any(places.values()) and not self.has_reported_no_match:
            self.has_reported_no_match = True
            fix = self._advise(record)
            self.notify(NO_MATCH.format(table=self.table.name, origin=origin, keys=list(keys), fix=fix))
        if self.comparisons_left <= 0:
            return {}
        self.layouts.add(keys)
        self.known_keys.update(keys)
        read = {place for column_places in places.values() for place in column_places}
        unread = [key for place, key in enumerate(keys) if place not in read]
        self.comparisons_left -= len(places) * max(1, len(unread))
        candidates: dict[tuple[str, str], str] = {}
        for column, column_places in places.items():
            if column_places:
                self.unrelated.update([(column, key) for key in unread])
            elif read:
                candidates |= {(column, key): origin for key in find_similar(column, unread)}
        return candidates

    def _advise(self, record: Mapping[Any, Any]) -> str:
        """Return the fix for a record that no column matches."""
        options = self.table.options
        if "each" in options or is_debezium(self.table) or "format" not in arguments_of(type(self.table.spout)):
            return RENAME
        event = record.get("payload", record)
        if isinstance(event, dict) and {"op", "after"} <= event.keys():
            return DEBEZIUM
        if json_form(self.table) != "values" or options.keys() & {"registry", "registry_secret"}:
            return RENAME  # only plain JSON has the option each
        if record.keys() == {"schema", "payload"}:
            return CONNECT
        if path := self._find_wrapped(record):
            return f"To read the rows inside it, add each = '{format_path(path)}' to the table's options"
        return RENAME

    def _find_wrapped(self, record: Mapping[Any, Any]) -> list[str]:
        """Return the path to an object, or an array of objects, that has a column."""
        for key, value in record.items():
            inner = value[0] if isinstance(value, list) and value else value
            if isinstance(inner, dict) and any(self.columns.places_in(list(inner))):
                return [key]
            if isinstance(value, dict) and (path := self._find_wrapped(value)):
                return [key, *path]
        return []


def _find_records(blocks: Sequence[Block], key: str) -> Iterator[tuple[Block, int]]:
    """Yield the JSON records that mention `key`."""
    escaped = json.dumps(key).encode()
    unescaped = json.dumps(key, ensure_ascii=False).encode(errors="replace")
    for block in blocks:
        for index, record in enumerate(block.records):
            if isinstance(record, bytes) and (escaped in record or unescaped in record):
                yield block, index


def find_similar(column: str, keys: Sequence[str]) -> list[str]:
    """Return the `keys` that look like a misspelling of `column`. Numbered names, such as line1 and line2, do not."""
    name = plain_name(column)
    stem = re.sub(r"\d", "", name)
    others = {plain_name(key): key for key in keys if re.sub(r"\d", "", plain_name(key)) != stem}
    similar = get_close_matches(name, others, cutoff=SIMILARITY_MIN)
    similar = [other for other in similar if not _has_other_word(column, others[other])]
    # In a short name, two swapped letters are below that cutoff.
    similar += [other for other in others if len(other) > 3 and sorted(other) == sorted(name) and other[0] == name[0]]
    return [others[other] for other in similar]


def _has_other_word(column: str, key: str) -> bool:
    """Whether the names are alike only because they share words, as shipping_cost and shipping_city do."""
    column_words = WORD.findall(column)
    key_words = WORD.findall(key)
    return len(column_words) == len(key_words) and any(
        SequenceMatcher(a=word.lower(), b=other.lower()).ratio() < WORD_SIMILARITY_MIN
        for word, other in zip(column_words, key_words, strict=True)
    )


def make_parser(decoder: Decoder) -> Callable[[Any], Any]:
    """Return the function that parses a message of a source with this `decoder`. A file without a format is JSON."""
    format = decoder.format
    if format is None or (isinstance(format, Json) and not uses_registry(format)):
        return json.loads
    return lambda message: decoder._parse(message)
