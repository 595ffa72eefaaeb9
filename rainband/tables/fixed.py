"""A lookup table with given rows, which takes the place of a real one in tests."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from copy import deepcopy
from typing import Any

from rainband import InvalidTopology
from rainband.models import values_by_field
from rainband.tables.contract import Found, ServerTable, plain


class FixedTable(ServerTable):
    """`rows` is a dict from keys to rows, or a list of rows that have the columns `key`. Raises InvalidTopology.

    As in a real table, rows are limited to `columns`, and converted by `of`.
    """

    def __init__(
        self, name: str, rows: Any, key: Sequence[str], columns: Sequence[str] = (), of: type[Any] | None = None
    ) -> None:
        super().__init__(name, of)
        self.rows_by_key: dict[Any, list[dict[str, Any]]] = {}
        if rows and not key and not isinstance(rows, Mapping):
            raise needs_keys(name)
        for place, row in rows.items() if isinstance(rows, Mapping) else enumerate(rows):
            values = values_by_field(row)
            if values is None:
                raise InvalidTopology(f"sources[{name!r}]: row {place!r} is {row!r:.80}", "Pass a dict or a model")
            if not isinstance(rows, Mapping):
                if missing := [column for column in key if column not in values]:
                    raise InvalidTopology(f"sources[{name!r}]: row {place} lacks the key columns {missing}")
                place = values[key[0]] if len(key) == 1 else tuple([values[column] for column in key])
            kept = {column: values.get(column) for column in columns} if columns else dict(values)
            self.rows_by_key.setdefault(place, []).append(kept)

    def find(self, keys: Sequence[Any]) -> Found:
        return [(key, deepcopy(row)) for key in keys for row in self.rows_by_key.get(plain(key), ())]


def fixed_like(table: object, name: str, rows: Any) -> Callable[[list[Any]], Any]:
    """A table that answers as `table` would if it had these rows. Raises InvalidTopology."""
    if isinstance(table, ServerTable):
        key = getattr(table, "key", ())
        return FixedTable(name, rows, [key] if isinstance(key, str) else key, getattr(table, "columns", ()), table.of)
    if not isinstance(rows, Mapping) and rows:
        raise needs_keys(name)
    return lambda keys: {key: deepcopy(rows[key]) for key in keys if key in rows}


def needs_keys(name: str) -> InvalidTopology:
    fix = f"Pass a dict from keys to rows, as in {{{name!r}: {{17: {{...}}}}}}"
    return InvalidTopology(f"sources[{name!r}] is a list, but that table has no key columns", fix)
