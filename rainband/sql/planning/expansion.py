"""Makes a query self-contained, so that DuckDB can check each part of it alone.

Views and the queries of WITH are written out where they are used. A table becomes its name in DuckDB, and a window
becomes the subquery that would compute it over finished input, with the `Window` attached.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import PurePath

from sqlglot import exp

from rainband.sql.plan import Table, table_name
from rainband.sql.planning.aggregation.windows import BOUNDS, FORMS, Window, lengths_of
from rainband.sql.planning.binder import Binder, aggregates_in, windows_in
from rainband.sql.planning.size_limit import SizeLimit, weight_of, weight_of_aliases
from rainband.sql.syntax import (
    WINDOW_FORMS,
    Node,
    QueryRefused,
    at,
    cast,
    column,
    function_name,
    label,
    spelling,
    text,
    verbatim,
)
from rainband.sql.types import NO_VALUES, is_time

Views = Mapping[str, exp.Subquery]
FILE_READERS = ("read_csv", "read_csv_auto", "read_json", "read_json_auto", "read_ndjson", "read_parquet")


class Expansion:
    """`find(name, node)` gives a table, a file or a subquery. `tables` are those in use, by their name in DuckDB."""

    def __init__(self, binder: Binder, find: Callable[[str, Node], Table | Node]) -> None:
        self.binder = binder
        self.find = find
        self.tables: dict[str, Table] = {}
        self.limit = SizeLimit()
        self.weight = 0  # of all that was written out for the current statement

    def expand(self, node: Node, views: Views) -> Node:
        """Change `node` in place, and return what stands for it. Raises QueryRefused."""
        views = self._with(node, views)
        if isinstance(node, exp.Table) and (source := self._source(node, views)):
            for part in ("joins", "pivots"):
                source.set(part, [self.expand(child, views) for child in node.args.get(part) or ()] or None)
            source.set("sample", node.args.get("sample"))
            return source
        if function_name(node) in FORMS:
            fix = f"Write FROM {WINDOW_FORMS}, and GROUP BY window_start"
            raise QueryRefused(at(node, f"{node.name.upper()} belongs into FROM"), fix)
        if isinstance(node, exp.LimitOptions) and node.args.get("with_ties"):  # which sqlglot would leave out
            fix = "Write QUALIFY rank() OVER (ORDER BY ...) <= n"
            raise QueryRefused(at(node.parent, "WITH TIES is not supported"), fix)
        if isinstance(node, exp.Select):
            self._grow(weight_of_aliases(node), node)
        if isinstance(node, exp.Select) and node.args.get("qualify"):
            _list_groups(node)
        if isinstance(node, exp.Pivot) and not node.unpivot and node.this:
            if not all(isinstance(on, exp.In) and on.expressions for on in node.expressions):
                problem = "the columns of this PIVOT depend on the rows, but must be known at the start"
                raise QueryRefused(at(node, problem), "List them: ON column IN ('a', 'b')")
        for child in list(node.iter_expressions()):
            if (expanded := self.expand(child, views)) is not child:
                child.replace(expanded)
        if isinstance(node, exp.Dot) and isinstance(node.expression, exp.Anonymous):  # name.lower()
            node.expression.set("expressions", [_as_column(node.this), *node.expression.expressions])
            return node.expression
        return node

    def view(self, query: Node, names: list[Node], views: Views) -> exp.Subquery:
        return exp.Subquery(this=self.expand(query, views), alias=exp.TableAlias(columns=names))

    def _grow(self, weight: int, place: Node) -> None:
        self.weight += weight
        self.limit.check(self.weight, place)

    def _with(self, node: Node, views: Views) -> Views:
        clause = node.args.get("with_")
        if clause is None:
            return views
        if clause.args.get("recursive"):
            raise QueryRefused(at(clause, "recursive queries are not supported"), "Write the loop as a bolt")
        for named in clause.pop().expressions:
            views = {**views, named.alias.lower(): self.view(named.this, named.args["alias"].columns, views)}
        return views

    def _source(self, node: exp.Table, views: Views) -> Node | None:
        """What stands for a table in FROM. None for a table function of DuckDB."""
        if node.args.get("version"):
            versioned = views.get(node.name.lower()) or self.find(node.name, node)
            if not (isinstance(versioned, Table) and versioned.is_looked_up):
                raise QueryRefused(at(node, "FOR SYSTEM_TIME is not supported"), self._as_asof(node, versioned))
        if function_name(node.this) in FILE_READERS:
            fix = "Write FROM 'path', or CREATE TABLE with connector = 'file' for options"
            raise QueryRefused(at(node, f"{function_name(node.this)} is not supported"), fix)
        if function_name(node.this) in FORMS:
            source = self._window(node.this, views)
        elif isinstance(node.this, exp.Identifier):
            source = self._named(".".join([part.name for part in node.parts]), node, views)
        else:
            return None
        if alias := node.args.get("alias"):
            alias.set("columns", [*alias.columns, *source.args["alias"].columns[len(alias.columns) :]])
            source.set("alias", alias)
        source.meta.update(node.this.meta)
        return source

    def _as_asof(self, node: exp.Table, source: Table | Node) -> str:
        """The join that does what Flink's temporal join does."""
        join, moment = node.parent, node.args["version"].expression
        read = [] if isinstance(source, Table) else [self.tables.get(one.name) for one in source.find_all(exp.Table)]
        table = source if isinstance(source, Table) else next(filter(None, read), None)
        if not isinstance(join, exp.Join) or not moment or table is None or table.is_database:
            return "Add cache_s = 60 to the table for a lookup join, or leave this out to read the table once"
        time = f"{node.alias_or_name}.{table.times[0] if table.times else 'time'}"
        left = f"{moment.text('table')}.".lstrip(".")
        keys = [f"{left}{text(key)} = {node.alias_or_name}.{text(key)}" for key in join.args.get("using") or ()]
        on = " AND ".join([*keys, *map(text, filter(None, [join.args.get("on")])), f"{text(moment)} >= {time}"])
        return f"Write {' '.join(filter(None, ['ASOF', join.side, 'JOIN', node.name, node.alias]))} ON {on}"

    def _named(self, name: str, node: Node, views: Views) -> Node:
        if name.lower() in views:
            self._grow(weight_of(views[name.lower()]), node)
            view = views[name.lower()].copy()
            view.args["alias"].set("this", exp.to_identifier(name, quoted=True))
            return view
        table = self.find(name, node)
        if not isinstance(table, Table):
            self._grow(weight_of(table), node)
            return table
        self.tables[table_name(table)] = table
        self.binder.declare(table_name(table), table.shown)
        alias = _alias(PurePath(name).name.partition(".")[0] or name)
        return exp.Table(this=exp.to_identifier(table_name(table), quoted=True), alias=alias)

    def _window(self, call: Node, views: Views) -> Node:
        lengths = lengths_of(call, self.binder)
        rows, time = call.expressions[:2]
        if not (rows.name or isinstance(rows, exp.Subquery)) or time.is_string:
            fix = f"Write {call.name.upper()}(table, time, ...) AS alias, with the time column not in 'quotes'"
            raise QueryRefused(
                at(time if time.is_string else rows, "a window needs a table and one of its columns"), fix
            )
        source = self.expand(rows, views) if isinstance(rows, exp.Subquery) else self._named(rows.name, rows, views)
        time = self.expand(time, views)
        (kind,) = self.binder.checked(exp.select(time.copy()).from_(source.copy())).values()
        names = self.binder.checked(exp.select("*").from_(source.copy()))
        for found in list(time.find_all(exp.Column)):
            if found.table.lower() in ("", source.alias.lower()):
                found.set("table", None)
                found.this.set("this", spelling(found.name, names) or found.name)
        if kind == NO_VALUES:
            time, kind = cast(time, "TIMESTAMP"), "TIMESTAMP"
        if not is_time(kind) and not any(time.name in table.times for table in self.tables.values()):
            fix = "Convert it with to_timestamp(seconds), epoch_ms(milliseconds), strptime(text, format) or a cast"
            raise QueryRefused(at(time, f"the time of a window must be a timestamp, but {label(time)} is {kind}"), fix)
        window = Window(function_name(call), time.copy(), kind, *lengths)
        bounds = [exp.alias_(verbatim(sql), name) for name, sql in window.bounds(window.ends).items()]
        query = exp.select(*[column(name) for name in names if name.lower() not in BOUNDS], *bounds).from_(source)
        query.meta["window"] = window
        # The comment keeps a SESSION apart from the TUMBLE that stands in for it, wherever queries are compared.
        query.set("where", exp.Where(this=verbatim(f"true /* {window.kind} */")))
        # Unless it is needed, the table's name would only hide a result such as `count(*) AS views`.
        used = [name.table for name in (call.parent_select or call).find_all(exp.Column)]
        return exp.Subquery(this=query, alias=_alias(spelling(source.alias, used) or f"__{source.alias}"))


def _list_groups(select: exp.Select) -> None:
    """Write GROUP BY ALL as positions. DuckDB refuses it beside QUALIFY, which the top n of a window needs."""
    group = select.args.get("group")
    if group and group.args.get("all") and not select.is_star:
        places = [
            exp.Literal.number(place)
            for place, value in enumerate(select.expressions, 1)
            if not aggregates_in(value) and not windows_in(value)
        ]
        select.set("group", exp.Group(expressions=places) if places else None)


def _alias(name: str) -> Node:
    return exp.TableAlias(this=exp.to_identifier(name, quoted=True))


def _as_column(node: Node) -> Node:
    """sqlglot reads the `t.name` of `t.name.lower()` as plain identifiers."""
    parts = list(node.flatten(unnest=False)) if isinstance(node, exp.Dot) else [node]
    if len(parts) > 4 or not all(isinstance(part, exp.Identifier) for part in parts):
        return node
    return exp.Column(**dict(zip(("this", "table", "db", "catalog"), reversed(parts), strict=False)))


def window_of(source: Node) -> tuple[Window, Node] | None:
    """For a call of TUMBLE, HOP or SESSION: its window, and what it reads."""
    query = source.this if isinstance(source, exp.Subquery) else source
    return (query.meta["window"], query.args["from_"].this) if "window" in query.meta else None
