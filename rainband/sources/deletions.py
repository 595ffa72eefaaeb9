"""How the rows of a source say that a key is gone, for readers that keep a table of them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

DELETE, TRUNCATE = "delete", "truncate"


class Tombstone(NamedTuple):
    """Stands in each field of a message that has a `key` but no value, if only a table reads the spout."""

    key: bytes | None


@dataclass(frozen=True)
class Deletions:
    """A row is a deletion if its `op_field` says so, or if all its `value_fields` are None or a `Tombstone`.

    `advice` says what to change if the spout does not emit its deletions.
    """

    op_field: str = ""
    value_fields: tuple[str, ...] = ()
    advice: str = ""

    def kind_of(self, field: Callable[[str], Any]) -> str:
        """DELETE, TRUNCATE or ''. `field(name)` is a value of the row, and raises if the row has no such field."""
        try:
            if self.op_field:
                return op if (op := field(self.op_field)) in (DELETE, TRUNCATE) else ""
            is_gone = all((value := field(name)) is None or type(value) is Tombstone for name in self.value_fields)
        except (LookupError, AttributeError):
            return ""
        return DELETE if is_gone and self.value_fields else ""
