"""What becomes of a batch that is sent to ClickHouse twice.

A table drops a repeated insert only while it remembers the token, which is for a number of parts, and perhaps for a
time. So the table `rainband_batches` has the batch that each writer has begun last. All before it are written, and are
never sent again. If that one is sent again, its note says whether ClickHouse may have forgotten it.

A table that is not replicated stores the token before the rows. If its server dies in between, it drops the repeat of
rows that it never had. So the note also says whether the server has started anew since the first try.

A note has the id of its table, so the note of the batch before also shows that the table was restored or recreated.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from typing import Any, NamedTuple

from rainband import Batch
from rainband.connectors.clickhouse.connection import ClickHouseConnection, Place, ServerError

BATCHES = "rainband_batches"
NOTE = {"target": "String", "writer": "String", "number": "UInt64", "stamp": "UInt64", "parts": "UInt64", "id": "UUID"}
READ_NOTES = """SELECT toUnixTimestamp64Micro(now64(6)) AS now, uptime() AS uptime, max(stamp) AS newest,
maxIf([number, stamp, parts], writer = {writer:String}) AS last,
maxIf(number, writer = {previous:String} AND id = {id:UUID}) AS before
FROM {database:Identifier}.rainband_batches WHERE target = {name:String}"""
# Inserted parts are numbered through the table from 1 or, if it is replicated, through each partition from 0.
COUNT_PARTS = """SELECT sum(newest) AS parts FROM (WITH match(engine, '^(Replicated|Shared)') AS is_replicated
SELECT max(max_block_number + is_replicated) AS newest FROM system.parts
WHERE active AND (database, table) IN {places:Array(Tuple(String, String))}
GROUP BY database, table, if(is_replicated, partition_id, ''))"""
PASS_ON = ("Null", "MaterializedView")  # these engines store nothing themselves


class Window:
    """For how many `parts` and `seconds` a table and all that its views write remember a token.

    `flaws` has a sentence for each table that remembers none. With `is_versioned`, a repeat in the table itself is
    harmless.
    """

    def __init__(self, clickhouse: ClickHouseConnection, table: dict[str, Any], is_versioned: bool) -> None:
        self.clickhouse = clickhouse
        self.table_id = table["id"]
        self.places: list[Place] = []
        self.parts = self.seconds = math.inf
        self.flaws: list[str] = []
        self.stores_token_first = False
        self._visit(clickhouse.place, table, is_versioned)
        self.has_views = len(self.places) > 1

    def _visit(self, place: Place, table: dict[str, Any] | None, is_versioned: bool = False) -> None:
        self.places.append(place)
        if table is None or (table["engine"] == "MaterializedView" and not table.get("target_table")):
            self._lacks(f"cannot determine where the view {place} writes")
            return
        if table["engine"].endswith("MergeTree"):
            is_replicated = table["engine"].startswith(("Replicated", "Shared"))
            self.stores_token_first |= not is_replicated
            if not is_versioned:
                self._add_limits(place, table, is_replicated)
        elif table["engine"] not in PASS_ON:
            self._lacks(f"{place} has the engine {table['engine']}, and only MergeTree engines drop a repeated insert")
        fed = list(map(Place, table["dependencies_database"], table["dependencies_table"]))
        fed += [Place(table["target_database"], table["target_table"])] if table.get("target_table") else []
        for other in fed:
            if other not in self.places:
                self._visit(other, self.clickhouse.table(other))

    def _add_limits(self, place: Place, table: dict[str, Any], is_replicated: bool) -> None:
        name = f"{'' if is_replicated else 'non_'}replicated_deduplication_window"
        if not (parts := self._setting(table, name)):
            self._lacks(f"{place} does not deduplicate until you run ALTER TABLE {place} MODIFY SETTING {name} = 10000")
        self.parts = min(self.parts, parts)
        if is_replicated:
            self.seconds = min(self.seconds, self._setting(table, f"{name}_seconds"))

    def _setting(self, table: dict[str, Any], name: str) -> int:
        if own := re.search(rf"\b{name} = '?(\d+)", table["engine_full"]):
            return int(own[1])
        defaults = f"system.{'replicated_' if name.startswith('replicated') else ''}merge_tree_settings"
        return int(self.clickhouse.rows(f"SELECT value FROM {defaults} WHERE name = '{name}'")[0]["value"])

    def _lacks(self, flaw: str) -> None:
        self.flaws.append(flaw)
        self.parts = 0

    def count_parts(self) -> int:
        """A number that grows with each part that is inserted."""
        return int(self.clickhouse.rows(COUNT_PARTS, places=list(map(tuple, self.places)))[0]["parts"])


class Turn(NamedTuple):
    """A try at a batch. `stamp` is the same for each try, and above those of the batches before, in microseconds.

    `parts` was the count of the window before the first try.
    """

    stamp: int
    parts: int
    may_be_twice: bool = False
    may_be_lost: bool = False


def begin(batch: Batch, window: Window, settings: dict[str, object], on_loss: Callable[[], None]) -> Turn | None:
    """Note that the batch is about to be sent. None if its writer has begun a later one, and so has written it."""
    clickhouse = window.clickhouse
    place, batches = clickhouse.place, Place(clickhouse.place.database, BATCHES)
    previous = Batch(batch.previous)
    asked = {"writer": batch.writer, "previous": previous.writer, "id": window.table_id, **place._asdict()}
    try:
        (notes,) = clickhouse.rows(READ_NOTES, **asked)
    except ServerError as error:
        if error.name != "UNKNOWN_TABLE":
            raise
        columns = ", ".join(map(" ".join, NOTE.items()))
        engine = "ReplacingMergeTree(number) ORDER BY (target, writer)"
        clickhouse.run(f"CREATE TABLE IF NOT EXISTS {batches} ({columns}) ENGINE = {engine}")
        (notes,) = clickhouse.rows(READ_NOTES, **asked)
    number, stamp, parts = notes["last"] or (-1, 0, 0)
    if number > batch.number:
        return None
    # Each replica has its own notes, so behind a load balancer a missing one means nothing.
    if previous and window.stores_token_first and notes["before"] < previous.number:
        on_loss()
    if number == batch.number:
        age_s = (notes["now"] - stamp) / 1e6
        is_forgotten = age_s >= window.seconds or not window.parts or window.count_parts() - parts > window.parts
        return Turn(stamp, parts, is_forgotten, window.stores_token_first and notes["uptime"] < age_s)
    turn = Turn(max(notes["now"], notes["newest"] + 1), window.count_parts())
    add_note(window, batch.writer, batch.number, turn.stamp, turn.parts, settings)
    return turn


def add_note(window: Window, writer: str, number: int, stamp: int, parts: int, settings: dict[str, object]) -> None:
    clickhouse = window.clickhouse
    batches = Place(clickhouse.place.database, BATCHES)
    note = [clickhouse.place.name, writer, number, stamp, parts, window.table_id]
    with clickhouse.failing():
        clickhouse.client.insert(
            str(batches), [note], list(NOTE), column_type_names=[*NOTE.values()], settings=settings
        )
