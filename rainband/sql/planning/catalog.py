"""`Catalog` knows which tables a part of a query reads, and makes static tables of the parts that can be."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from sqlglot import exp

from rainband.sql.plan import Static, Table
from rainband.sql.planning.binder import Binder
from rainband.sql.planning.clauses import QUERIES
from rainband.sql.planning.expansion import window_of
from rainband.sql.planning.joins.lookups import read_whole
from rainband.sql.planning.volatility import has_now
from rainband.sql.syntax import Node, text


class Catalog:
    """`tables` are by their name in DuckDB. The static tables that queries need are added to `statics`."""

    def __init__(self, binder: Binder, tables: Mapping[str, Table], statics: list[Static]) -> None:
        self.binder = binder
        self.tables = dict(tables)
        self.statics = statics

    def tables_in(self, node: Node) -> list[Table]:
        names = dict.fromkeys([table.name for table in node.find_all(exp.Table)])
        return [self.tables[name] for name in names if name in self.tables]

    def ends(self, node: Node) -> bool:
        return all(table.ends for table in self.tables_in(node))

    def is_static(self, node: Node) -> bool:
        has_windows = any(window_of(query) for query in node.find_all(exp.Select))
        tables = self.tables_in(node)
        if has_windows or (len(tables) > 1 and any(table.is_looked_up for table in tables)):
            return False
        return all(table.is_database or (table.ends and not table.times and not table.changes) for table in tables)

    def is_in_memory(self, node: Node) -> bool:
        """Whether it is static, and asks no server."""
        return self.is_static(node) and not self.looked_up(node)

    def looked_up(self, node: Node) -> Table | None:
        """The table with cache_s, if that is all that the node reads."""
        tables = self.tables_in(node)
        return tables[0] if len(tables) == 1 and tables[0].is_looked_up else None

    def static(self, node: Node) -> str:
        """The name of a new static table with its rows. Raises QueryRefused."""
        if table := self.looked_up(node):
            raise read_whole(node.find(exp.Table) or node, table)
        tables = tuple(self.tables_in(node))
        may_fail = any(table.is_database or not isinstance(node, exp.Table) for table in tables)
        return self._add(Static(self.name_static(), as_query(node), tables, may_fail=may_fail, has_now=has_now(node)))

    def derive(self, sql: str, sources: Sequence[Node]) -> str:
        """Return the name of a new static table for a query over `sources`, which are static tables elsewhere too."""
        tables = dict.fromkeys([table for source in sources for table in self.tables_in(source)])
        return self._add(Static(f"__derived{len(self.statics)}_", sql, tuple(tables)))

    def name_static(self) -> str:
        """Return the next name. Derived tables are not counted, because stored digests contain these names."""
        return f"__static{sum(static.name.startswith('__static') for static in self.statics)}_"

    def _add(self, static: Static) -> str:
        self.statics.append(static)
        self.binder.declare(static.name, self.binder.columns(static.sql))
        return static.name

    def with_statics(self, query: Node) -> Node:
        """A copy that reads static tables in place of its tables."""
        query = query.copy()
        for table in [table for table in query.find_all(exp.Table) if table.name in self.tables]:
            table.set("this", exp.to_identifier(self.static(exp.Table(this=table.this.copy()))))
        return query


def as_item(node: Node) -> Node:
    return exp.Subquery(this=node) if isinstance(node, exp.Pivot) else node


def as_query(node: Node) -> str:
    return text(node) if isinstance(node, QUERIES) else f"SELECT * FROM {text(as_item(node.copy()))}"
