"""SQL for the reserve of a large group: the rows that come first in some orders. See
`sql/running/operators/reserves.py`.
"""

from __future__ import annotations

from collections.abc import Sequence

from rainband.sql.plan import HASH, IS_KNOWN, PART, RESERVE, RESERVE_SIZE, WEIGHT, Columns
from rainband.sql.syntax import listed
from rainband.sql.weights import exactly, scan


def select_leading(columns: Columns, keys: Sequence[str], order: str, *, part: int = 0, where: str = "true") -> str:
    """A subquery for one `part` of the reserve, with the first rows of each group by the clause `order`.

    It takes in no row beyond the last known one, since others may lie between.
    """
    source = scan(RESERVE, columns, IS_KNOWN, PART, RESERVE_SIZE)
    totals = f"sum({WEIGHT})::BIGINT AS {WEIGHT}, bool_or({IS_KNOWN}) AS {IS_KNOWN}"
    merged = f"""SELECT {listed(columns, HASH, RESERVE_SIZE)}, {totals} FROM {source}
        WHERE coalesce({PART}, {part}) = {part} AND {where} GROUP BY {exactly(columns, HASH, RESERVE_SIZE)}"""
    window = f"PARTITION BY {listed(keys, HASH)} {order}"
    onwards = f"{window} RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING"
    known = f"SELECT * FROM ({merged}) QUALIFY bool_or({IS_KNOWN}) OVER ({onwards})"
    return f"""(SELECT {listed(columns, HASH, WEIGHT)}, {part} AS {PART} FROM ({known})
        WHERE {WEIGHT} <> 0 QUALIFY rank() OVER ({window}) <= {RESERVE_SIZE})"""
