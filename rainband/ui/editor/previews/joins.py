"""Looks at the samples that a step compares, before it runs: whether their types fit, and which partners they lack."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np
from sqlglot import exp

from rainband.sql.database import QUERY_ERROR, Connection, typed
from rainband.sql.plan import NUMBER, Table
from rainband.sql.running.tables import Arrow, with_column
from rainband.sql.syntax import Node, QueryRefused, at, conjuncts, label, quote, text
from rainband.sql.types import is_number, is_time
from rainband.ui.editor.previews.samples import NeedsRows, Sample

if TYPE_CHECKING:
    from rainband.ui.editor.previews.sample_script import SampleScript

PAIRS_MAX = 100_000
EQUALITIES = (exp.EQ, exp.NullSafeEQ)


class Operand(NamedTuple):
    """A `value` of the type `kind`, which depends only on the input `table`, named by `item` in the query."""

    value: Node
    kind: str
    item: exp.Table
    table: Table


class Comparisons:
    """Those in the ON and WHERE of a statement, between values of plain tables and views. Others are left alone."""

    def __init__(self, statement: Node, script: SampleScript, connection: Connection) -> None:
        self.statement, self.script, self.connection = statement, script, connection

    def check_types(self) -> None:
        """Raises QueryRefused if not one value of the sample can be compared. Each would be a bad row."""
        for clause in self.statement.find_all(exp.Join, exp.Where):
            for one, other in self._pairs(clause, (*EQUALITIES, exp.NEQ, exp.NullSafeNEQ)):
                for given, wanted in ((one, other), (other, one)):
                    is_text = given.kind == "VARCHAR" and (is_number(wanted.kind) or is_time(wanted.kind))
                    if (is_text or (is_number(given.kind) and is_time(wanted.kind))) and self._never(given, wanted):
                        kinds = [f"{label(each.value)} is {each.kind}" for each in (one, other)]
                        problem = f"the types differ: {kinds[0]}, but {kinds[1]}"
                        fix = "Choose columns of the same type, or convert one with CAST"
                        raise QueryRefused(at(one.value, problem), fix)

    def _never(self, given: Operand, wanted: Operand) -> bool:
        counts = f"count(__0) > 0 AND count(TRY_CAST(__0 AS {wanted.kind})) = 0"
        found = self._fetched(f"SELECT {counts} FROM {self._values([given], given.table.sample, 0)}")
        return bool(found and found[0][0])

    @contextmanager
    def with_partners(self, further: Mapping[Table, Callable[[], Sample]]) -> Iterator[set[str]]:
        """Meanwhile, a joined source also has its `further` rows that match. Gives the names of those with all."""
        names = [item.name.lower() for item in self.statement.find_all(exp.Table)]
        samples, complete = dict[Table, Arrow](), set[str]()
        try:
            for join in self.statement.find_all(exp.Join):
                table = self._table(join.this)
                if table and table in further and names.count(join.this.name.lower()) == 1:
                    samples[table] = table.sample
                    complete |= {table.name.lower()} if self._add_partners(join, table, further[table]) else set()
            yield complete
        finally:
            for table, sample in samples.items():
                table.sample = sample

    def _add_partners(self, join: exp.Join, table: Table, read: Callable[[], Sample]) -> bool:
        where = join.parent and join.parent.args.get("where")
        pairs = [*self._pairs(join, EQUALITIES), *self._pairs(where, EQUALITIES)]
        keys = [(a, b) for pair in pairs for a, b in (pair, pair[::-1]) if a.item is join.this]
        # In a source with a key, a later row must be able to replace an earlier one.
        keys = [(own, other) for own, other in keys if not table.replaces or own.value.name in table.key]
        keys = [(own, other) for own, other in keys if other.item is keys[0][1].item]
        if not keys:
            return False
        try:
            more = read()
        except NeedsRows:
            return False
        own, others = zip(*keys, strict=True)
        sides = f"{self._values(own, more.rows, 0)} AS a JOIN {self._values(others, others[0].table.sample, 1)} AS b"
        on = " AND ".join([f"a.__{place} = b.__{place}" for place in range(len(keys))])
        found = self._fetched(f"SELECT a.{NUMBER} FROM {sides} ON {on} LIMIT {PAIRS_MAX + 1}")
        if found is None or len(found) > PAIRS_MAX:
            return False
        places = {*range(min(len(table.sample), len(more.rows))), *[place for (place,) in found]}
        table.sample = more.rows.take(np.array(sorted(places), int))
        return not more.is_cut

    def _pairs(self, clause: Node | None, kinds: tuple[type[Node], ...]) -> Iterator[tuple[Operand, Operand]]:
        if clause is None or not isinstance(clause.parent, exp.Select) or self.statement.find(exp.With):
            return
        parts = conjuncts(clause.args.get("on") if isinstance(clause, exp.Join) else clause.this)
        pairs = [[part.this, part.expression] for part in parts if isinstance(part, kinds)]
        for name in clause.args.get("using") or ():
            sides = (clause.parent.args["from_"].this, clause.this)
            pairs.append([exp.column(name.name, side.alias_or_name, quoted=True) for side in sides])
        for values in pairs:
            one, other = [self._operand(value, clause.parent) for value in values]
            if one and other:
                yield one, other

    def _operand(self, value: Node, select: exp.Select | None) -> Operand | None:
        columns = list(value.find_all(exp.Column))
        while select is not None and columns and not value.find(exp.Select):
            items = [clause.this for clause in (select.args.get("from_"), *select.args.get("joins", ())) if clause]
            for item in items:
                if (table := self._table(item)) is None:
                    if not all(column.table and column.table != item.alias_or_name for column in columns):
                        return None  # it may come from there
                    continue
                operand = Operand(value, "", item, table)
                if found := self._fetched(
                    f"SELECT typeof(first(__0)) FROM {self._values([operand], table.sample[:0], 0)}"
                ):
                    return operand._replace(kind=found[0][0])
            select = select.parent_select
        return None

    def _table(self, item: Node) -> Table | None:
        is_plain = isinstance(item, exp.Table) and not item.alias_column_names
        declared = self.script.tables.get(item.name.lower()) if is_plain else None
        table = self.script.sources.get(declared, declared) if declared else None
        return table if table and table.sample is not None else None

    def _values(self, operands: Sequence[Operand], rows: Arrow, side: int) -> str:
        """A subquery with the number of each row, and the values of the operands as __0, __1 and so on."""
        item, table = operands[0].item, operands[0].table
        self.connection.register(f"__side{side}", with_column(rows, NUMBER, np.arange(len(rows))))
        values = ", ".join([f"TRY({text(one.value)}) AS __{place}" for place, one in enumerate(operands)])
        source = f"(SELECT {typed(table.shown, NUMBER)} FROM __side{side}) AS {quote(item.alias_or_name)}"
        return f"(SELECT {NUMBER}, {values} FROM {source})"

    def _fetched(self, sql: str) -> list[Any] | None:
        try:
            return self.connection.execute(sql).fetchall()
        except QUERY_ERROR:
            return None
