"""Rows for a sink whose columns are not known when the topology is built, such as the dicts of a stream. Pure.

    stream fields:  ("item", "**row")          the sink's key, for groupings and checks, and the whole row
    tuple:          ("tea", {"item": "tea", "cents": 300})
    the sink gets:  Tuple(item="tea", cents=300)

Such rows are sent and stored in this form. They are spread out only for the call of `write`, and not at all
for a built-in sink that writes them as JSON.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from rainband.errors import FailTuple
from rainband.topology.plan import Plan
from rainband.topology.rows.table_rows import TableRows
from rainband.topology.tuples import Tuple, any_has_field, expand_field

WHOLE_ROW = "**row"


def gets_whole_rows(plan: Plan, sink: str) -> bool:
    inputs = plan.components[sink].inputs
    return any(WHOLE_ROW in plan.components[one.component].streams[one.stream].fields for one in inputs)


def refitted(values: Sequence[Any], old: Sequence[str], row: tuple[Any, ...], new: Sequence[str]) -> tuple[Any, ...]:
    """The `values` of a waiting row or a dead letter, for a sink whose input has the fields `new` instead of `old`.

    `row` is the result for ordinary fields. It may end with a time, which is kept.
    """
    if WHOLE_ROW not in old and WHOLE_ROW not in new:
        return row
    named = dict(zip(old, values, strict=False))
    columns = named.get(WHOLE_ROW, named)
    return (*[columns if name == WHOLE_ROW else columns.get(name) for name in new], *row[len(new) :])


def _has_whole_rows(tups: Sequence[Tuple]) -> bool:
    return not isinstance(tups, TableRows) and any_has_field(tups, WHOLE_ROW)


def spread_out(tups: Sequence[Tuple]) -> Sequence[Tuple]:
    """The tuples with a field for each column. Rows with the same columns get the same order of fields."""
    return expand_field(tups, WHOLE_ROW) if _has_whole_rows(tups) else tups


def taking_whole_rows(write: Callable[..., Any], copy: Any = None) -> Callable[[Sequence[Tuple], Any], Any]:
    """The `write` of a sink, for tuples that may be in this form. With `copy`, it gets `copy(tups)`."""

    def write_rows(tups: Sequence[Tuple], batch: Any) -> Any:
        if copy is None and not _has_whole_rows(tups):
            return write(tups, batch)
        with _spread(tups, copy) as rows:
            return write(rows, batch)

    async def write_rows_async(tups: Sequence[Tuple], batch: Any) -> Any:
        with _spread(tups, copy) as rows:
            return await write(rows, batch)

    return write_rows_async if inspect.iscoroutinefunction(write) else write_rows


@contextmanager
def _spread(tups: Sequence[Tuple], copy: Any) -> Iterator[Sequence[Tuple]]:
    """The task knows refused rows by their identity, so an error must name its own tuples."""
    rows = spread_out(tups) if copy is None else copy(spread_out(tups))
    try:
        yield list(rows)  # `write` may sort it
    except FailTuple as error:
        own: Mapping[int, object] = {id(row): tup for row, tup in zip(rows, tups, strict=True)}
        error.tups = tuple([own.get(id(row), row) for row in error.tups])
        error.reasons = {own.get(id(row), row): why for row, why in error.reasons.items()}
        raise
