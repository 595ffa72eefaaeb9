"""Completes the decoded rows of a source: adds its computed columns, and checks its constraints."""

from __future__ import annotations

from collections.abc import Collection
from itertools import product

from rainband.sql.database import Connection, carried_types, not_null, typed
from rainband.sql.plan import INPUT, NUMBER, TIME, TRUNCATE, WEIGHT, Table, unchanged_bits
from rainband.sql.running.execution.map_keys import SIMPLE_MAP
from rainband.sql.running.execution.narrowing import MapEntries
from rainband.sql.running.execution.statements import FEW_ROWS
from rainband.sql.running.execution.steps import Step, as_table
from rainband.sql.running.tables import Arrow
from rainband.sql.syntax import listed, marked, quote


class Completion:
    """The step that completes the rows of `table`.

    In a large batch, the maps that it does not change go around it, because DuckDB is slow to check their keys.
    """

    def __init__(self, connection: Connection, table: Table, *, has_clock: bool) -> None:
        changed = {*table.computed, *table.required, *table.key}
        self.map_places = {
            name: place
            for place, (name, kind) in enumerate(table.columns.items())
            if SIMPLE_MAP.fullmatch(kind) and name not in changed
        }
        self.step = Step(connection, [_write_statement(table, has_clock, left_out=())])
        self.step_without_maps = Step(connection, [_write_statement(table, has_clock, left_out=self.map_places)])

    def complete(self, rows: Arrow) -> tuple[Arrow, dict[int, str]]:
        """Return the complete rows, and by their index the errors of those that were left out."""
        if not self._can_leave_out_maps(rows):
            (completed,), problems = self.step.compute(rows, as_table)
            return completed, problems
        (completed,), problems = self.step_without_maps.compute(rows, as_table)
        maps = rows.select(list(self.map_places)).take(completed[NUMBER])  # a formula may reorder or repeat rows
        for name, place in self.map_places.items():
            completed = completed.add_column(place, maps.field(name), maps[name])
        return completed.drop_columns(NUMBER), problems

    def _can_leave_out_maps(self, rows: Arrow) -> bool:
        if not self.map_places or len(rows) <= FEW_ROWS:
            return False
        return not any(MapEntries(rows[name]).has_repeated_key() for name in self.map_places)


def _write_statement(table: Table, has_clock: bool, left_out: Collection[str]) -> str:
    """Return the statement that adds the computed columns, and fails for NULL where that is not allowed.

    If any columns are `left_out`, it gives the NUMBER of each row instead.
    """
    names, sql = list(table.stored), f"SELECT {typed(table.stored, NUMBER, TIME, WEIGHT)} FROM {INPUT}"
    marks = [(table.truncation, TRUNCATE)] if table.truncation else []
    if cases := [f"WHEN {marked(mark)} THEN {weight}" for mark, weight in [*marks, *product(table.deletions, [-1])]]:
        sql = f"SELECT {listed(names, NUMBER, TIME)}, CASE {' '.join(cases)} ELSE {WEIGHT} END AS {WEIGHT} FROM ({sql})"
    for name, formula in table.computed.items():
        if has_clock and name in table.times:
            formula = f"CAST(make_timestamptz({TIME}) AS {table.columns[name]})"
        value = _if_needed(table, name, formula)
        sql = f"SELECT {listed(names, NUMBER, TIME, WEIGHT)}, {value} AS {quote(name)} FROM ({sql})"
        names.append(name)
    required = [*table.required, *(table.key if table.replaces else ())]
    checked = [
        f"{_if_needed(table, name, not_null(name)) if name in required else quote(name)} AS {quote(name)}"
        for name in names
    ]
    carried = carried_types(table.columns)
    kept = [
        quote(name) if kind == table.columns[name] else typed({name: kind})
        for name, kind in carried.items()
        if name not in left_out
    ]
    columns = ", ".join([*kept, *[WEIGHT] * table.replaces, *[NUMBER] * bool(left_out)])
    return f"SELECT {columns} FROM (SELECT {', '.join(checked)}, {NUMBER}, {WEIGHT} FROM ({sql}))"


def _if_needed(table: Table, name: str, value: str) -> str:
    """A deletion needs only its key, a truncation nothing, and an unchanged value comes from the earlier row."""
    if not table.replaces:
        return value
    is_given = f"> 0 AND {WEIGHT} & {unchanged_bits(table.shown, table.key).get(name, 0)} = 0"
    return f"CASE WHEN {WEIGHT} {f'<> {TRUNCATE}' if name in table.key else is_given} THEN {value} END"
