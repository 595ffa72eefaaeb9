"""Marks replayed dead letters on their way into a stage. Only the stage knows whether they are late, and it stores
those that are as dead letters again.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import pyarrow as pa

from rainband import Tuple
from rainband.sql.plan import DEADLINE, ORIGINS, REPLAYED
from rainband.sql.running.streams import BATCH
from rainband.sql.running.tables import Arrow, with_column


def as_replayed(rows: Arrow) -> Arrow:
    """Mark the rows of a source's dead letter. Unlike a mark on their tuple, this one reaches other workers."""
    return rows.replace_schema_metadata({REPLAYED: ""})


def is_replayed(tup: Tuple) -> bool:
    if tup._source.is_replay:
        return True
    return tup.fields == BATCH and REPLAYED.encode() in (tup["arrow_rows"].schema.metadata or ())


def with_last_origins(results: Sequence[Arrow]) -> list[Arrow]:
    """Mark the results of replayed rows, and keep each row only among the origins of its result with the last deadline.

    A row may have several results. It becomes one dead letter, and only if all of them are late.
    """
    candidates = sorted(
        (deadline, side, index, numbers)
        for side, result in enumerate(results)
        for index, (deadline, numbers) in enumerate(
            zip(result[DEADLINE].to_pylist(), result[ORIGINS].to_pylist(), strict=True)
        )
    )
    last = {number: (side, index) for _, side, index, numbers in candidates for number in numbers}
    origins: list[list[list[int]]] = [[[] for _ in range(len(result))] for result in results]
    for number, (side, index) in last.items():
        origins[side][index].append(number)
    marked = [with_column(result, REPLAYED, np.ones(len(result), bool)) for result in results]
    return [
        with_column(result, ORIGINS, pa.array(numbers, pa.list_(pa.int64())))
        for result, numbers in zip(marked, origins, strict=True)
    ]
