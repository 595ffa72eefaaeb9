"""Follows the columns of a table through renames. Pure.

A column keeps its number in the catalog whatever it is called, and the log lists columns in the order of those numbers.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping


class ColumnHistory:
    """The columns that a reader has seen in one table.

    `numbers` has each column under the name by which it is read, even if it was renamed or dropped since. `stored` has
    the same for the position. `present` has the columns as they are now.
    """

    def __init__(self, stored: Iterable[tuple[str, int]]) -> None:
        self.stored = tuple(stored)
        self.numbers = dict(self.stored)
        self.present: dict[str, int] = {}
        self.former_names: set[str] = set()  # of renamed columns that are not read under that name
        self._unseen_drop = (0, 0)  # the number of a column that came and went unseen, and an LSN after its end

    def update(self, present: dict[str, int], wanted: Collection[str], lsn: int) -> list[str]:
        """Record the columns as they are at `lsn`. Returns the `wanted` names that another column has taken."""
        taken = [name for name, number in present.items() if self.numbers.get(name, number) != number]
        existing = set(present.values())
        if unseen := set(range(max(self.numbers.values(), default=0) + 1, max(existing, default=0))) - existing:
            self._unseen_drop = (min(unseen), lsn)
        missing = {name: number for name, number in self.numbers.items() if name not in present}
        kept = {name: number for name, number in missing.items() if name in wanted or number not in existing}
        self.former_names |= missing.keys() - kept.keys()
        known = {name: number for name, number in present.items() if name in wanted or number not in kept.values()}
        self.numbers = kept | known
        self.stored = tuple(self.numbers.items())
        self.present = present
        return [name for name in taken if name in wanted]

    def find_renames(self, present: Mapping[str, int]) -> dict[str, str]:
        """The name in `present` of each column that is read under another, by that other name."""
        names = {number: name for name, number in present.items()}
        return {name: names[number] for name, number in self.numbers.items() if name not in present and number in names}

    def find_aliases(self, logged: Iterable[str], lsn: int) -> dict[str, str]:
        """For the columns that a transaction at `lsn` has `logged`, the names by which they are read, if different."""
        existing = set(self.present.values())
        dropped = {name for name, number in self.numbers.items() if number not in existing}
        unseen_number, unseen_until = self._unseen_drop
        certain = [name for name, number in self.present.items() if number < unseen_number or lsn >= unseen_until]
        pairs = zip([name for name in logged if name not in dropped], certain, strict=False)
        names_now = {then: now for then, now in pairs if then != now}
        if not self.present.keys().isdisjoint(names_now):  # a publication omits columns, or names were swapped
            names_now = {}
        read_as = {new: old for old, new in self.find_renames(self.present).items()}
        return read_as | {then: read_as.get(now, now) for then, now in names_now.items()}
