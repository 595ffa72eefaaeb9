"""Decides whether the state of a changed query may gain columns, which are NULL in the stored rows. Pure.

The state of a query fits only the same expressions, because a deletion must take back exactly what its row once
produced. A column that is new in its source table, and that the query only passes on, changes none of that. So the old
query must be the new one without the expressions that pass such columns on. An old plan has only a digest of its
expressions, so the new plan lists its own, and the digest is computed again without them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256

import msgspec

from rainband.topology.plan import ComponentPlan, Plan
from rainband.topology.rules.following import components_above

GROWTH = "growth"  # the entry of a layout that has a `Growth` as JSON. It is not compared
CONTENT, QUERY = "content", "query"  # the entries that new columns change


class Column(msgspec.Struct):
    """`content` is its part of that entry. If it `may_be_new`, these `expressions` would do nothing but pass it on."""

    content: str
    may_be_new: bool = False
    expressions: list[str] = []


class Growth(msgspec.Struct):
    """The `columns` of a state, in the order of CONTENT. With `is_source`, it has the rows of a source table."""

    columns: dict[str, Column]
    expressions: list[str]
    is_source: bool


def digest_of_expressions(expressions: Iterable[str]) -> str:
    text = "\n".join(sorted(expressions))
    return f"expressions {sha256(text.encode()).hexdigest()[:8]}"


def notice_of(columns: Iterable[str]) -> str:
    return (
        f"the rows that were read before have NULL in the new column {', '.join(columns)}, until they change. If the "
        "source has values for them already, update those rows there"
    )


class NewColumns:
    """`added` has the names of the columns that each component of the `new` plan gains.

    `predecessors` are the old components, by the names of those that take over their state.
    """

    def __init__(self, new: Plan, predecessors: Mapping[str, ComponentPlan]) -> None:
        self._new = new
        self._growths = {
            name: msgspec.json.decode(component.layout[GROWTH], type=Growth)
            for name, component in new.components.items()
            if GROWTH in component.layout
        }
        self._found = {
            name: _added_to(predecessors[name].layout.get(CONTENT, ""), growth)
            for name, growth in self._growths.items()
            if name in predecessors
        }
        self.added = {
            name: columns
            for name, columns in self._found.items()
            if columns and all(self._is_new_in_its_source(name, column) for column in columns)
        }

    def explain(self, name: str, entry: str, was: str) -> bool:
        """Whether they are the only reason why this entry of a component's layout is no longer what it `was`."""
        if entry == CONTENT:
            return name in self.added
        if entry != QUERY:
            return False
        query = self._new.components[name].layout[QUERY]
        growing = [each for each in self.added if self._new.components[each].layout[QUERY] == query]
        if not growing:
            return False
        passing = {text for each in growing for text in self._expressions_of(each)}
        expressions = self._growths[growing[0]].expressions
        earlier = [text for text in expressions if text not in passing]
        return query.replace(digest_of_expressions(expressions), digest_of_expressions(earlier)) == was

    def _expressions_of(self, name: str) -> Iterator[str]:
        for column in self.added[name]:
            yield from self._growths[name].columns[column].expressions

    def _is_new_in_its_source(self, name: str, column: str) -> bool:
        """If a step above had values for it already, it would take back rows that differ from those stored here."""
        if self._growths[name].is_source:
            return True
        above = [component.id for component in components_above(self._new, name)]
        holders = [each for each in above if each in self._growths and column in self._growths[each].columns]
        return bool(holders) and all(column in self._found.get(each, ()) for each in holders)


def _added_to(content: str, growth: Growth) -> list[str]:
    """The columns that this old content lacks, or none if it differs in another way too."""
    rest, added = f"{content}, ", []
    for name, column in growth.columns.items():
        if rest.startswith(f"{column.content}, "):
            rest = rest.removeprefix(f"{column.content}, ")
        elif column.may_be_new:
            added.append(name)
        else:
            return []
    return [] if rest else added
