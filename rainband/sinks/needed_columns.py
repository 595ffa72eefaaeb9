"""Checks that rows have the columns from which a sink makes a key, a route or a path. Pure.

A stream checks that when it emits a row. But a deploy can change the sink while the row waits, or is a dead letter.
"""

from __future__ import annotations

from collections.abc import Sequence

from rainband import Tuple
from rainband.topology.rows.whole_rows import WHOLE_ROW


def require_columns(tups: Sequence[Tuple], names: Sequence[str]) -> None:
    """Raise ValueError if a row lacks one of these columns. A column whose value is None is not missing."""
    for name in names:
        for tup in tups:
            # The field beside a whole row cannot tell, because a deploy fills it with None.
            row: dict[str, object] | None = tup.get(WHOLE_ROW)
            if row is None:
                if name not in tup.fields:
                    raise ValueError(describe_missing(name, list(tup.fields)))
            elif name not in row:
                raise ValueError(describe_missing(name, list(row)))


def describe_missing(name: str, columns: list[str]) -> str:
    return (
        f"the sink needs the column {name!r}, but the row has only {repr(columns)[:300]}. "
        "If the row is older than the last deploy, replay it with a version whose sink does not need that column"
    )
