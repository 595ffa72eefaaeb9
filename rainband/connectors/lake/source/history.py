"""What the reader needs of a table, in either format."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any, NamedTuple, Protocol


class Version(NamedTuple):
    """A state of a table. Later ones have a higher `number`. Users know it by its `id`.

    In Iceberg, `records` counts the rows of its data files, by which a successor is recognized after it has expired.
    """

    number: int
    id: int
    records: int = 0


class Piece(NamedTuple):
    """Rows in a fixed order, usually those of a file. `read` yields these columns of them as Arrow's record batches.

    `rows` is their approximate number, or 0 if it is unknown.
    """

    name: str
    read: Callable[[Sequence[str]], Iterator[Any]]
    rows: int = 0


class Commit(NamedTuple):
    """The rows that were added and removed on the way to `version`. Unchanged rows may be among both."""

    version: Version
    added: Sequence[Piece] = ()
    removed: Sequence[Piece] = ()


class Lost(Exception):
    """What follows a version can no longer be read. The text says why."""


class History(Protocol):
    """The versions of a table up to `newest`. Its pieces have the columns and types of `schema`.

    `origin` is the version before the first commit. `column_ids` has, by name, what identifies a column in data files.
    """

    identity: str
    origin: Version
    newest: Version
    schema: Any
    column_ids: Mapping[str, object]

    def find(self, as_of: int | datetime, *, to_follow: bool) -> Version | None:
        """Return the version with this id, or the one that was current at this time, if the table still has it.

        A version that was rolled back has no successor, so `to_follow` chooses the last one that was not.
        """

    def with_columns_of(self, version: Version) -> History:
        """Return a copy whose `schema` is that of this version, instead of the newest. Raises Lost."""

    def list_pieces(self, version: Version) -> Sequence[Piece]:
        """Return all rows of a version. Raises Lost."""

    def read_commit_after(self, version: Version) -> Commit:
        """Return the commit that follows a version other than the newest. Raises Lost."""

    def count_commits_after(self, version: Version) -> int: ...


class Lake(Protocol):
    """The connection to one table."""

    def load(self) -> History | None:
        """Return the current history, or None if there is no table. This is cheap while nothing has been committed.

        Raises Impasse for a kind of table that cannot be read.
        """

    def close(self) -> None: ...
