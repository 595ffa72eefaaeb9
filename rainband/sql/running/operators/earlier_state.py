"""Converts the state of a bucket from the forms that earlier releases have stored.

A task does that after its restore and before it takes any input: see `Operator._convert_restored`.
"""

from __future__ import annotations

from typing import Any

from rainband import Scope
from rainband.groupings.bucket_keys import bucket_key
from rainband.sql.running.keep import KeepOperator
from rainband.sql.running.operators.group_keys import unsigned
from rainband.sql.running.operators.session_spans import united
from rainband.sql.running.tables import Arrow

CONVERTED_ROWS = 10_000  # in one call, because all rows of a bucket may not fit in the memory budget
PROGRESS = "summary converted"  # a bucket's record with the first hash that is not converted yet, or FINISHED
FINISHED = b"all"


def list_bucket_keys(buckets: int) -> list[object]:
    return [bucket_key(bucket) for bucket in range(buckets)]


def take_earlier_rows(keeper: KeepOperator) -> Arrow | None:
    """Remove and return the next rows of the store "summary", which the step no longer uses. None if it is empty."""
    store = keeper.summaries
    return None if store.is_empty() else store.take_next(CONVERTED_ROWS)


def read_earlier_rows(keeper: KeepOperator) -> Arrow | None:
    """Return the next rows of the store "summary", which the step still uses. None once all have been returned."""
    progress = keeper.read(PROGRESS)
    if progress == FINISHED:
        return None
    if keeper.summaries.is_empty():  # as at the first start. All later rows will have today's form
        keeper.write(PROGRESS, FINISHED)
        return None
    rows, next_hash = keeper.summaries.read_from(int.from_bytes(progress), CONVERTED_ROWS)
    keeper.write(PROGRESS, FINISHED if next_hash is None else next_hash.to_bytes(8))
    return rows


def move_totals_to_records(bolt: Any, scope: Scope) -> None:
    """Give each group its own record. The first releases have kept the totals of a bucket in the map `totals`."""
    if not bolt.totals:
        return
    for group, total in list(bolt.totals.items()):
        scope.enter(group)
        if bolt.total is None:
            bolt.total = total
    scope.enter(None)
    del bolt.totals


def unite_signed_zeros(spans: Any) -> None:
    """Merge the sessions of the keys -0.0 and 0.0, which releases up to 0.3.0 have kept apart."""
    for group in [group for group in spans if unsigned(group) != group]:
        spans[unsigned(group)] = united([*spans.get(unsigned(group), ()), *spans.pop(group)])
