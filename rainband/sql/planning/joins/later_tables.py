"""Lets a join with a static table use the static tables that are joined after it.

The order of the joins cannot change, because the stored state of each depends on it. So the join gets the columns that
it needs of those tables as *derived* static tables, which are computed once, when a task starts:

    orders, cities, shops    only shops links orders with cities, so its keys are a *bridge* between the two
    orders, shops, regions   regions filters the orders, so it is a *guard*: a copied CAST may fail only for the others

A lookup table cannot be loaded, so it is no guard. Before a lookup, a row whose key fails gets *stand-in* keys instead.
Its pairs go on, and the original condition fails for those that the lookup keeps.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Sequence

from sqlglot import exp

from rainband.sql.planning.catalog import Catalog, as_query
from rainband.sql.planning.clauses import Item, Preparation
from rainband.sql.planning.joins.partner_search import PartnerSearch
from rainband.sql.planning.joins.static_joins import can_copy
from rainband.sql.planning.relations import Relation
from rainband.sql.syntax import Node, all_of, cast, column, columns_in, listed, text, unwrapped, verbatim
from rainband.sql.types import python_type

KEY = "__copied_key"


class LaterTables:
    """The join of `rows` with the static `item`. Its pairs must pass the `later` joins, and meet the `conditions`."""

    def __init__(
        self, catalog: Catalog, rows: Relation, item: Item, later: Sequence[Item], conditions: Sequence[Node]
    ) -> None:
        self.catalog = catalog
        self.rows = rows
        self.item = item
        self.later = [other for other in later if not other.is_lateral and catalog.is_in_memory(other.node)]
        self.conditions = list(filter(can_copy, conditions))
        self.all_conditions = [*conditions, *[part for table in [item, *later] for part in table.on]]
        lookups = [other for other in later if catalog.looked_up(other.node)]
        self.has_filtering_lookup = any(_may_filter(lookup, conditions) for lookup in lookups)
        self.types = dict(rows.columns)
        for table in [item, *self.later]:
            self.types.update(
                zip(table.names.values(), catalog.binder.columns(as_query(table.node)).values(), strict=True)
            )

    def prepare_rows(self, keys: Sequence[Node], earlier: Sequence[Item]) -> Preparation | None:
        """Return the bridge or the guards that the join needs, if any. `keys` are its copied ones."""
        if self.rows.changes and not self._is_linked_to_stream(earlier) and (bridge := self._build_bridge(keys)):
            return bridge
        if len(keys) == 1:  # only a single key is ever computed
            return self._guard_key(keys[0])
        return None

    # Bridges

    def _is_linked_to_stream(self, earlier: Sequence[Item]) -> bool:
        """Whether the conditions so far link the item with the stream, also through the `earlier` static tables."""
        item_columns = _columns_of(self.item)
        conditions = [*self.conditions, *[part for table in [*earlier, self.item] for part in table.on]]
        checked = [columns_in(part) for part in _select_within(conditions, item_columns.union(self.rows.columns))]
        waiting = [table for table in earlier if not table.is_lateral and self.catalog.is_static(table.node)]
        reached = self.rows.columns.keys() - _columns_of(*waiting)

        def is_linked(table: Item) -> bool:
            return any(used & reached and used & _columns_of(table) for used in checked)

        while linked := list(filter(is_linked, waiting)):
            reached.update(_columns_of(*linked))
            waiting = _without(waiting, linked)
        return is_linked(self.item)

    def _build_bridge(self, keys: Sequence[Node]) -> Preparation | None:
        """Join the rows with the keys of the tables that link them with the item, if any do. It also checks `keys`."""
        path = self._find_path()
        if not path or self.item.node.find(exp.Collate):  # which could match several distinct keys
            return None
        inside = _columns_of(*path)
        row_links = self._find_links(inside, self.rows.columns)
        item_links = self._find_links(inside, _columns_of(self.item))
        # Each of these columns equals one outside, so a pair matches at most one distinct row, and is not repeated.
        names = sorted(columns_in(*row_links, *item_links) & inside)
        sources = ", ".join([_as_source(table, number) for number, table in enumerate(path)])
        sql = f"SELECT DISTINCT {listed(names)} FROM {sources} WHERE {all_of(self._find_links(inside, inside))}"
        bridge = self.catalog.derive(sql, [table.node for table in path])
        return Preparation(
            before="(SELECT * FROM",
            after=f"JOIN {bridge} ON {all_of(row_links)})",
            added_columns=names,
            keys=[*keys, *item_links],
            linked_columns=columns_in(*row_links),
        )

    def _find_path(self) -> list[Item]:
        """Return the fewest later tables that lead from the item to the rows."""
        # A subquery might give other rows when it is computed a second time.
        tables = [other for other in self.later if other.kind == "INNER" and _is_plain_table(other.node)]
        paths = deque([[self.item]])
        while paths:
            path = paths.popleft()
            if len(path) > 1 and self._find_links(_columns_of(path[-1]), self.rows.columns):
                return path[1:]
            linked = [table for table in tables if self._find_table_links(path[-1], table)]
            tables = _without(tables, linked)
            paths.extend([[*path, table] for table in linked])
        return []

    def _find_table_links(self, first: Item, second: Item) -> list[Node]:
        return self._find_links(_columns_of(first), _columns_of(second))

    def _find_links(self, first: Collection[str], second: Collection[str]) -> list[Node]:
        """Return the equalities between one of the `first` columns and one of the `second`."""
        links = []
        for condition in filter(self._is_exact_equality, self.conditions):
            left = unwrapped(condition.this).name
            right = unwrapped(condition.expression).name
            if (left in first and right in second) or (right in first and left in second):
                links.append(condition)
        return links

    def _is_exact_equality(self, condition: Node) -> bool:
        """Whether it compares two columns without a cast that could fail or round."""
        if not isinstance(condition, exp.EQ | exp.NullSafeEQ):
            return False
        values = [unwrapped(condition.left), unwrapped(condition.right)]
        if not all(isinstance(value, exp.Column) and value.name in self.types for value in values):
            return False
        types = {self.types[value.name] for value in values}
        return len(types) == 1 or all(python_type(kind) is int for kind in types)

    # Guards

    def _guard_key(self, key: Node) -> Preparation | None:
        """Let a computed key fail only for rows that no static or lookup table filters out. None if no table could."""
        value, partner = key.this, key.expression
        if not columns_in(value) <= self.rows.columns.keys():
            value, partner = partner, value
        value = self._cast_for_comparison(value, partner, self.item)
        if isinstance(unwrapped(value), exp.Column):
            return None
        conditions = [condition for condition in self.conditions if condition != key]
        guards = [guard for table in [self.item, *self.later] if (guard := self._write_guard(table, conditions))]
        if not guards and not self.has_filtering_lookup:
            return None
        guards.append(self._all_may_hold(_select_within(conditions, self.rows.columns)))
        # The list tells a failure from NULL. Only the rows that have failed pay for the guards.
        succeeded = f"SELECT * REPLACE ({KEY}[1] AS {KEY}) FROM __tried WHERE {KEY} IS NOT NULL"
        failed = f"(SELECT * EXCLUDE ({KEY}) FROM __tried WHERE {KEY} IS NULL)"
        is_kept = " AND ".join(guards)
        if self.has_filtering_lookup:
            retried = f"SELECT * FROM {failed}, {self._derive_stand_ins(key, value, partner)} WHERE {is_kept}"
        else:
            retried = f"SELECT *, CASE WHEN {is_kept} THEN {text(value)} END FROM {failed}"
        return Preparation(
            before=f"(WITH __tried AS MATERIALIZED (SELECT *, TRY([{text(value)}]) AS {KEY} FROM",
            after=f") {succeeded} UNION ALL {retried})",
            added_columns=[KEY],
            keys=[type(key)(this=column(KEY), expression=partner.copy())],
            linked_columns=columns_in(value),
        )

    def _derive_stand_ins(self, key: Node, value: Node, partner: Node) -> str:
        """Return the name of a table with a key for each group of the item's rows that the conditions treat alike."""
        item_columns = _columns_of(self.item)
        item_conditions = _select_within(self.conditions, item_columns)
        others = [condition for condition in self.all_conditions if condition not in [key, *item_conditions]]
        groups = listed(sorted(columns_in(*others) & item_columns), "()")
        stand_in = cast(partner, self.rows.type_of(value))  # so that the other keys keep their type
        matches = self._all_may_hold([exp.NullSafeEQ(this=stand_in, expression=exp.paren(partner))], if_failing=False)
        rows = f"{_as_source(self.item)} WHERE {matches} AND {self._all_may_hold(item_conditions)}"
        sql = f"SELECT DISTINCT min(TRY({text(stand_in)})) AS {KEY} FROM {rows} GROUP BY {groups}"
        return self.catalog.derive(sql, [self.item.node])

    def _cast_for_comparison(self, value: Node, partner: Node, table: Item) -> Node:
        """Write out the cast that DuckDB adds to text which is compared with another type."""
        if self.rows.type_of(value) != "VARCHAR":
            return value
        binder = self.catalog.binder
        partner_type = binder.columns(f"SELECT {text(partner)} AS value FROM {_as_source(table)}")["value"]
        common = binder.common_type("VARCHAR", partner_type)
        return value if common == "VARCHAR" else cast(value, common)

    def _write_guard(self, table: Item, conditions: list[Node]) -> str:
        """Return SQL that is false only for rows that the join with `table` filters out, or '' if it filters none."""
        table_columns = _columns_of(table)
        known = table_columns.union(self.rows.columns)
        where = [condition for condition in _select_within(conditions, known) if columns_in(condition) & table_columns]
        on = _select_within(filter(can_copy, table.on), known)
        if not columns_in(*where, *on) - table_columns:
            return ""
        if table.kind in ("INNER", "SEMI", "ASOF"):
            derived = self._derive(table, [*where, *on], partners=[self.item, *self.later])
            return self._make_search(table, derived, [*where, *on]).write_may_match()
        if len(on) < len(table.on) or not (table.kind == "ANTI" or (table.kind == "LEFT" and where)):
            return ""
        derived = self._derive(table, [*where, *on])
        matches = self._make_search(table, derived, on).write_matches()
        if table.kind == "ANTI":
            return f"NOT EXISTS ({matches})"
        unmatched = [
            condition.transform(lambda node: self._replace_with_null(node, table_columns)) for condition in where
        ]
        passes_unmatched = f"NOT EXISTS ({matches}) AND {self._all_may_hold(unmatched)}"
        return f"(EXISTS ({matches} AND {self._all_may_hold(where)}) OR ({passes_unmatched}))"

    def _make_search(self, table: Item, derived: str, conditions: list[Node]) -> PartnerSearch:
        search = PartnerSearch(derived, self.rows.columns.keys(), _columns_of(table))
        for condition in conditions:
            if self._is_exact_equality(condition):
                search.add_safe(condition)
            else:
                search.add(condition, lambda value, partner: self._cast_for_comparison(value, partner, table))
        return search

    def _derive(self, table: Item, conditions: list[Node], partners: Sequence[Item] = ()) -> str:
        """Return the name of a static table with those columns of `table` that the conditions use.

        It leaves out the rows that its inner joins with the `partners` would.
        """
        names = sorted(columns_in(*conditions) & _columns_of(table))
        has_partners, sources = self._write_partner_test(table, _without(partners, [table]))
        sql = f"SELECT DISTINCT {listed(names, 'true AS __exists')} FROM {_as_source(table)} WHERE {has_partners}"
        return self.catalog.derive(sql, [table.node, *sources])

    def _write_partner_test(self, table: Item, others: list[Item]) -> tuple[str, list[Node]]:
        """Return SQL for whether a row of `table` has a partner in each linked one of the `others`, and its sources."""
        tests = ["true"]
        sources = []
        linked = [other for other in others if other.kind == "INNER" and self._find_table_links(table, other)]
        for other in linked:
            own_conditions = _select_within(self.conditions, _columns_of(other))
            checks = self._all_may_hold([*self._find_table_links(table, other), *own_conditions])
            further_test, further_sources = self._write_partner_test(other, _without(others, linked))
            tests.append(f"EXISTS (SELECT 1 FROM {_as_source(other)} WHERE {checks} AND {further_test})")
            sources += [other.node, *further_sources]
        return " AND ".join(tests), sources

    def _all_may_hold(self, conditions: Iterable[Node], if_failing: bool = True) -> str:
        """Return SQL for all conditions, which never fails. One that would fail counts as `if_failing`."""
        tests = []
        for condition in conditions:
            if self._is_exact_equality(condition):
                tests.append(condition)  # as it is, so that it can be the key of a hash join
            else:
                tests.append(verbatim(f"coalesce(TRY(({text(condition)}) IS TRUE), {if_failing})"))
        return all_of(tests)

    def _replace_with_null(self, node: Node, names: set[str]) -> Node:
        if isinstance(node, exp.Column) and node.name in names:
            return cast(exp.null(), self.types[node.name])
        return node


def _select_within(conditions: Iterable[Node], columns: Collection[str]) -> list[Node]:
    return [condition for condition in conditions if columns_in(condition).issubset(columns)]


def _may_filter(table: Item, conditions: Sequence[Node]) -> bool:
    """Whether the join with `table` may leave out a row, by itself or through one of the later `conditions`."""
    return not table.kind.endswith("LEFT") or not columns_in(*conditions).isdisjoint(_columns_of(table))


def _columns_of(*items: Item) -> set[str]:
    return {name for item in items for name in item.names.values()}


def _without(items: Iterable[Item], removed: Sequence[Item]) -> list[Item]:
    return [item for item in items if all(item is not other for other in removed)]


def _is_plain_table(node: Node) -> bool:
    return isinstance(node, exp.Table) and not any(map(node.args.get, ("joins", "pivots", "sample")))


def _as_source(item: Item, number: int = 0) -> str:
    """Return SQL for an item of FROM with the rows of a static one, under the names that conditions use."""
    return f"({as_query(item.node)}) AS __table{number}({listed(item.names.values())})"
