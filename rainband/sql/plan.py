"""What the planner hands to the components that run a query. All times are microseconds since 1970."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal

Columns = Mapping[str, str]
"""DuckDB's types, by the name of the column."""

JsonForm = Literal["values", "text", "either"]
"""What is given for a JSON column: Python's values, their JSON as text, or either, as from a column of a database."""

SECOND = 1_000_000
END = 250_000_000_000 * SECOND
"""Only the end of all input reaches this time."""

LARGEST_VALUE = {"topology.max.value.bytes": 1023 << 20}  # a bucket is released as one tuple

INPUT = "__input"  # the table that a branch reads

# Columns that accompany every row through a branch.
NUMBER = "__number"  # of the row in the input from which it stems
WATERMARK = "__watermark"  # of that row; NULL if it does not come straight from a source with a watermark
TIME = "__time"  # the event time that it has as a tuple; NULL for that of its batch

# Columns of the rows on their way into a stage, and of those that it releases.
DUE = "__due"  # when the clock is here, the first result that needs the row is complete
LAST = "__last"  # and here the last one
DEADLINE = "__deadline"  # the row is late if the clock is already here
IS_LATE = "__is_late"  # its own watermark was already there
ORIGINS = "__origins"  # the rows of the input for which it stands, in case it is late
GROUP = "__group"  # its key as one text, for stages that keep something per key
SINCE, UNTIL = "__since", "__until"  # a release is for the results that are due after the one, up to the other
RELEASED = dict.fromkeys((DUE, LAST, SINCE, UNTIL), "BIGINT")


@dataclass(eq=False)
class Table:
    """What a query reads or writes: a connector with its `options`, or a `stream` (component, name) of tuples.

    `columns` include the `computed` ones. `times` are the columns that the watermark follows, `delay` behind.
    """

    name: str
    columns: dict[str, str]
    connector: str = ""
    options: dict[str, Any] = field(default_factory=dict)
    spout: Any = None  # which would read it row by row
    stream: tuple[str, str] | None = None
    computed: dict[str, str] = field(default_factory=dict)
    required: list[str] = field(default_factory=list)
    key: list[str] = field(default_factory=list)
    times: list[str] = field(default_factory=list)
    delay: int = 0
    ends: bool = False
    is_guessed: bool = False
    is_database: bool = False
    renamed: tuple[tuple[str, str], ...] = ()  # columns, each with its name in the source

    def as_in_source(self) -> Table:
        fields = dict(self.renamed)
        return replace(self, columns={fields.get(name, name): kind for name, kind in self.columns.items()}, renamed=())

    @property
    def stored(self) -> Columns:
        return {name: kind for name, kind in self.columns.items() if name not in self.computed}


@dataclass(frozen=True)
class Static:
    """A query over finite `tables`, which a task computes at its start, and then knows as the table `name`.

    `check` computes its keys for a join. A row that fails there would make all rows of the stream fail.
    `may_fail`: there may be bad rows that the spout of a file does not report.
    """

    name: str
    sql: str
    tables: tuple[Table, ...]
    check: str = ""
    may_fail: bool = False


@dataclass(frozen=True)
class Branch:
    """A statement without state, for each batch of `feed`. Without a feed it runs once, on one row."""

    feed: Table | Stage | None
    sql: str


@dataclass(frozen=True)
class Side:
    """One input of a stage. Rows with equal `keys` share a bucket. They are kept for `linger` after their `LAST`.

    `compact` is a statement that turns many rows into fewer that give the same results.
    """

    columns: Columns
    keys: tuple[str, ...] = ()
    linger: int = 0
    compact: str = ""


@dataclass(frozen=True)
class Holding:
    """How a stage keeps rows. `release` makes results with `columns` of them, and finds each side as a table.

    `period` is the step of hopping windows, or the gap of sessions. `merges` says how running totals take in a value.
    `meaning` is what the kept rows stand for, beyond their columns: with another one they would give wrong results.
    With `answers_empty` it has a result even without rows. Results that leave the query are sorted by `order`.
    """

    kind: Literal["group", "session", "totals", "join", "over", "all"]
    meaning: str
    sides: tuple[Side, ...]
    release: str
    columns: Columns = field(default_factory=dict)
    period: int = 0
    merges: Mapping[str, str] = field(default_factory=dict)
    answers_empty: bool = False
    order: tuple[str, ...] = ()

    def layout(self) -> dict[str, str]:
        """What must stay the same when a changed query takes over the state."""
        keys = [", ".join(side.keys) or "none" for side in self.sides]
        kept = [
            ", ".join([f"{name} {kind}" for name, kind in sorted(side.columns.items()) if not name.startswith("__")])
            for side in self.sides
        ]
        return {"window": self.meaning, "key": " | ".join(keys), "content": " | ".join(kept) or "none"}


@dataclass(frozen=True, eq=False)
class Stage:
    """A step with state, and the branches that fill each of its sides."""

    holding: Holding
    inputs: tuple[tuple[Branch, ...], ...]

    @property
    def columns(self) -> Columns:
        return self.holding.columns


def side_name(number: int) -> str:
    return f"__side{number}"


def table_name(table: Table) -> str:
    """Its name in DuckDB."""
    return f"__table_{table.name}"
