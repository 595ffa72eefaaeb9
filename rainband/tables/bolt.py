"""`EnrichBolt` gives each tuple the row that a table has for its key."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from copy import copy
from functools import cached_property
from operator import itemgetter
from typing import Any

from rainband import Operator, StatefulBolt, TopologyContext, Tuple, UsageError
from rainband.tables.cache import CACHE_ROWS, CACHE_S, Cache, check_limits
from rainband.tables.contract import ServerTable, TableUnavailable
from rainband.tables.functions import FunctionTable


def check_arguments(table: object, on: object, cache_s: object, cache_rows: object) -> None:
    """Raises UsageError."""
    if isinstance(table, type) or not callable(table):
        fix = "Pass a SqlTable, a RedisTable, or a function from a list of keys to a dict of their rows"
        if type(table).__name__.endswith("Stream"):
            fix = "For a table that arrives as a stream, write key_by(...).latest_join(table) or asof_join(table)"
        raise UsageError(f"the table is {table!r:.80}", fix)
    names = on if isinstance(on, list | tuple) else [on]
    if not (callable(on) or (names and all(isinstance(name, str) and name for name in names))):
        raise UsageError(f"on is {on!r:.80}", "Pass the name of a field, a list of names, or a function")
    check_limits(cache_s, cache_rows)


class EnrichOperator(Operator):
    """It has no state. But with an operator no tuple times out, however long the table is away."""

    def __init__(self, bolt: EnrichBolt) -> None:
        super().__init__(bolt)
        self.keyed = self.waits = False
        self.has_told = False

    def problems(self) -> Iterator[str]:
        bolt = self.bolt
        try:
            check_arguments(bolt.table, bolt.on, bolt.cache_s, bolt.cache_rows)
        except UsageError as error:
            yield str(error)

    @cached_property
    def cache(self) -> Cache:
        return Cache(self.bolt._table, self.bolt.cache_s, self.bolt.cache_rows)

    def receive_batch(self, tups: list[Tuple]) -> None:
        bolt, select = self.bolt, self.scope.select
        elements, keys = bolt._elements_and_keys(tups)
        rows, give = self.cache.rows(keys, self.scope.now()), bolt._give
        for tup, element, key in zip(tups, elements, keys, strict=True):
            select(tup)
            row = rows[key]
            if type(row) is dict:  # the next element of this key must not see what a step does to it
                give(key, element, row.copy())
            elif isinstance(row, Exception):
                self.give_up_tuple(tup, row)
            else:
                give(key, element, row)

    def give_up_tuple(self, tup: Tuple, error: Exception) -> None:
        context = self.bolt._context
        context.dead_letter(tup.values, error, fields=tup.fields, component=tup.component, stream=tup.stream)
        if not self.has_told:
            self.has_told = True
            context.report_notice(f"rows are given up. The first reason: {error}")


class EnrichBolt(StatefulBolt, operator=EnrichOperator):
    """Emits `key`, the tuple as the dict `left`, and as `right` the row of `table` for that key, or None.

    `on` names the field or fields of the key, or is a function of the tuple. One query serves a batch of tuples, on a
    thread. An answer is used for `cache_s`, and each task keeps those of `cache_rows` keys at most. While the table is
    unavailable, tuples wait. A subclass may give these four as class attributes, and may define `match`.
    """

    outputs: Any = ("key", "left", "right")
    blocking = True
    waits_out = (TableUnavailable,)
    table: Any = None
    on: Any = None
    cache_s: float = CACHE_S
    cache_rows: int = CACHE_ROWS

    def __init__(
        self,
        table: Callable[[list[Any]], Any] | None = None,
        on: str | Sequence[str] | Callable[[Any], Any] | None = None,
        *,
        cache_s: float | None = None,
        cache_rows: int | None = None,
    ) -> None:
        given = {"table": table, "on": on, "cache_s": cache_s, "cache_rows": cache_rows}
        vars(self).update({name: value for name, value in given.items() if value is not None})

    def prepare(self, context: TopologyContext) -> None:
        """A subclass that has its own must call this one. Raises UsageError if an input lacks a field of the key."""
        names = [] if callable(self.on) else [self.on] if isinstance(self.on, str) else self.on
        for source in context.plan.components[context.component].inputs:
            fields = context.fields(source.component, source.stream)
            if missing := [name for name in names if name not in fields]:
                raise UsageError(f"on names {missing[0]!r}, but '{source.component}' emits {list(fields)}")
        self._key_of: Callable[[Any], Any] = itemgetter(*names) if names else self.on
        self._open(context)

    def _open(self, context: TopologyContext) -> None:
        self._context = context
        # A table that is a class attribute would otherwise share its connection among the tasks of a worker.
        self._table = copy(self.table) if isinstance(self.table, ServerTable) else FunctionTable(self.table)
        self._table.prepare(context)

    def cleanup(self) -> None:
        """A subclass that has its own must call this one."""
        self._table.cleanup()

    def match(self, tup: Tuple, row: Any) -> None:
        """Define this, and `outputs`, to emit other fields. `row` is None if the table has none for the tuple's key."""
        self.emit([self._key_of(tup), dict(zip(tup.fields, tup.values, strict=True)), row])

    def _elements_and_keys(self, tups: list[Tuple]) -> tuple[list[Any], list[Any]]:
        return tups, list(map(self._key_of, tups))

    def _give(self, key: Any, element: Any, row: Any) -> None:
        self.match(element, row)
