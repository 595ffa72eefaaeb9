"""Warns of joins whose every pair is stored, because the condition that links their tables comes too late."""

from __future__ import annotations

from collections.abc import Sequence

from sqlglot import exp

from rainband.sql.plan import VIEW
from rainband.sql.planning.aliases import unescaped
from rainband.sql.planning.catalog import Catalog
from rainband.sql.planning.clauses import Item
from rainband.sql.planning.joins.stream_joins import ONLY_LEFT
from rainband.sql.planning.subqueries.unnesting import has_one_row_at_most
from rainband.sql.syntax import Node, columns_in, text

CROSS_PRODUCT = "cross-product"
EVERY_PAIR = (
    "the query stores every pair of rows from {left} and {right}. {fix}. "
    f"To silence this, add SET ignore_warnings = ['{CROSS_PRODUCT}']"
)
ADD_ON = "Unless it needs them all, join them with an ON that compares their columns"
IN_ORDER = "Join the tables in the order {}, each with an ON that compares it with an earlier one"


class CrossProducts:
    """Follows the joins of one FROM. `conditions` are all of its WHERE and ON clauses.

    `groups` has the items that were joined so far. The conditions that were checked link those in each group.
    """

    def __init__(self, catalog: Catalog, items: Sequence[Item], conditions: Sequence[Node]) -> None:
        self.catalog = catalog
        self.items = items
        self.conditions = conditions
        self.groups = [[items[0]]]
        self.warnings: dict[str, str] = {}  # by the alias that each is about

    def note_join(self, item: Item) -> None:
        if item.kind in ONLY_LEFT:
            return
        self.groups.append([item])
        if item.is_lateral:
            outer = item.correlated.outer.values() if item.correlated else [item.node]
            self._link(columns_in(*outer) | _columns_of([item]))
        if item.copies.preparation is not None:
            self._link(item.copies.preparation.linked_columns | _columns_of([item]))
        self.note_checked([*item.on, *item.copies.keys, *item.copies.filters])

    def note_checked(self, conditions: Sequence[Node]) -> None:
        for condition in conditions:
            if columns_in(condition) <= _columns_of([item for group in self.groups for item in group]):
                self._link(columns_in(condition))

    def note_stored(self) -> None:
        """A step stores the rows that were joined so far."""
        large = [group for group in self.groups if any(map(self._may_be_large, group))]
        for group in large[1:]:
            warning = EVERY_PAIR.format(left=self._name(large[0]), right=self._name(group), fix=self._advise(group))
            self.warnings.setdefault(group[0].node.alias, unescaped(warning))

    def _link(self, columns: set[str]) -> None:
        linked = [group for group in self.groups if columns & _columns_of(group)]
        for group in linked[1:]:
            linked[0] += group
        self.groups = [group for group in self.groups if all(group is not merged for merged in linked[1:])]

    def _may_be_large(self, item: Item) -> bool:
        return bool(self.catalog.tables_in(item.node)) and not has_one_row_at_most(item.node)

    def _advise(self, group: list[Item]) -> str:
        inside = _columns_of(group)
        everything = _columns_of(self.items)
        links = [part for part in self.conditions if columns_in(part) & inside and columns_in(part) - inside]
        links = [part for part in links if columns_in(part) <= everything and not part.find(exp.Select)]
        if not links:
            return ADD_ON
        if order := self._find_linked_order():
            return IN_ORDER.format(self._name(order))
        link = next((part for part in links if isinstance(part, exp.EQ)), links[0])
        joined = self._name([item for item in group if columns_in(link) & _columns_of([item])])
        partners = self._name([item for item in self.items if columns_in(link) & (_columns_of([item]) - inside)])
        return f"Join {joined} after {partners}, with ON {text(link.transform(self._qualify))}"

    def _find_linked_order(self) -> list[Item]:
        """Return the items of inner joins so that an equality links each with those before it, or [] if none does."""
        if any(item.kind != "INNER" or item.is_lateral for item in self.items):
            return []
        equalities = [columns_in(part) for part in self.conditions if isinstance(part, exp.EQ)]
        order = list(self.items[:1])
        waiting = list(self.items[1:])

        def is_linked(item: Item) -> bool:
            before = _columns_of(order)
            added = _columns_of([item])
            return any(used & before and used & added and used <= before | added for used in equalities)

        while waiting:
            place = next((place for place, item in enumerate(waiting) if is_linked(item)), None)
            if place is None:
                return []
            order.append(waiting.pop(place))
        return [] if order == list(self.items) else order

    def _qualify(self, node: Node) -> Node:
        """Write a column as the user would."""
        for item in self.items if isinstance(node, exp.Column) else ():
            for name, flat_name in item.names.items():
                if flat_name == node.name:
                    alias, name = item.qualified.get(name, (item.node.alias, name))
                    return exp.column(name, None if alias.startswith("__") else alias or None)
        return node

    def _name(self, items: Sequence[Item]) -> str:
        return ", ".join(map(self._name_item, items))

    def _name_item(self, item: Item) -> str:
        """A table or a view as FROM has it. A subquery is known by its alias, or else by the tables that it reads."""
        alias = "" if item.node.alias.startswith("__") else item.node.alias
        tables = ", ".join([table.name for table in self.catalog.tables_in(item.node)])
        name = tables if isinstance(item.node, exp.Table) else item.node.meta.get(VIEW, "")
        if name and alias and alias.lower() != name.lower():
            return f"{name} AS {alias}"
        return name or alias or tables


def _columns_of(items: Sequence[Item]) -> set[str]:
    return {name for item in items for name in item.names.values()}
