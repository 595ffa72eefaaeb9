"""OVER without a window over an endless stream, where the result changes: the top n, and all others."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from sqlglot import exp

from rainband.sql.plan import HASH, RESERVE, WEIGHT, Revision, Side, side_name
from rainband.sql.planning.aggregation.reserves import select_leading
from rainband.sql.planning.aggregation.updating_groups import recomputed
from rainband.sql.planning.binder import Binder
from rainband.sql.planning.expansion import window_of
from rainband.sql.planning.relations import Relation, revised
from rainband.sql.syntax import Node, column, conjuncts, function_name, label, listed, quote, spelling, text, unwrapped
from rainband.sql.weights import exactly, netted, repeated, replacing, scan, summary, together

RANKS = ("rank", "dense_rank", "row_number")
BY_POSITION = ("row_number", "lag", "lead", "ntile")
RESERVE_ROWS = 32  # after the top n, so that not each deletion makes a step read all rows of its key


def highest(rank: Node, conditions: Iterable[Node]) -> int | None:
    """The highest value of `rank` that the conditions can accept."""
    limits = []
    for test in conditions:
        if isinstance(test, exp.EQ | exp.LT | exp.LTE) and unwrapped(test.left) == rank:
            limits.append([test.right])
        elif isinstance(test, exp.EQ | exp.GT | exp.GTE) and unwrapped(test.right) == rank:
            limits.append([test.left])
        elif isinstance(test, exp.Between) and test.this == rank:
            limits.append([test.args["low"], test.args["high"]])
        elif isinstance(test, exp.In) and test.this == rank and test.expressions:
            limits.append(test.expressions)
    return min([max([int(n.to_py()) for n in own]) for own in limits if all(n.is_int for n in own)], default=None)


def name_unless_ordered(call: Node) -> str:
    """The name of the window function, or "" if it has its own ORDER BY and so reads its whole frame."""
    return "" if call.this.find(exp.Order) else function_name(call.this.find(exp.Anonymous))


def limit_ranks(select: exp.Select, binder: Binder) -> None:
    """In `FROM (SELECT row_number() OVER (...) AS n ...) WHERE n <= 3`, tell the subquery that it is a top n."""
    source, where = select.args["from_"].this, select.args.get("where")
    if where is None or not isinstance(source, exp.Subquery) or source.alias_column_names or select.args.get("joins"):
        return
    inner = source.this
    if not isinstance(inner, exp.Select) or any(map(inner.args.get, ("limit", "offset", "distinct", "qualify"))):
        return
    if (group := inner.args.get("group")) and group.args.get("all"):  # which DuckDB refuses beside QUALIFY
        return
    for place, value in enumerate(inner.expressions):
        if isinstance(call := value.unalias(), exp.Window) and function_name(call.this) in RANKS and value.alias:
            name, tables = value.alias.lower(), ("", source.alias.lower())
            uses = [
                use for use in where.find_all(exp.Column) if use.name.lower() == name and use.table.lower() in tables
            ]
            may_be_taken = any(one.is_star or one.alias_or_name.lower() == name for one in inner.expressions[:place])
            if may_be_taken and spelling(f"{name}_1", binder.columns(text(inner))):
                continue  # the name means an earlier column
            if call.args.get("partition_by") and any(map(window_of, inner.find_all(exp.Select))):
                continue  # it may rank within windows, and their state has all rows
            if uses and (top := highest(uses[0], conjuncts(where.this))) is not None:
                inner.qualify(exp.LTE(this=call.copy(), expression=exp.Literal.number(top)), copy=False)


def without_ties(call: Node, names: Iterable[str]) -> Node:
    """If it depends on the order of equal rows, the whole row decides, and not the batches in which they came."""
    spec = call.args.get("spec")
    if name_unless_ordered(call) not in BY_POSITION and not (spec and spec.text("kind").upper() == "ROWS"):
        return call
    call, given = call.copy(), order_of(call)
    alike = [*[ordered.this for ordered in given], *(call.args.get("partition_by") or ())]
    more = [name for name in sorted(names) if column(name) not in alike]
    order = [*[ordered.copy() for ordered in given], *[exp.Ordered(this=column(name)) for name in more]]
    call.set("order", exp.Order(expressions=order) if order else None)
    if spec and spec.text("kind").upper() == "RANGE":  # they ignore it, and it forbids a second ORDER BY column
        call.set("spec", None)
    return call


def order_of(call: Node) -> list[Node]:
    return call.args["order"].expressions if call.args.get("order") else []


def _sort_key(order: Sequence[Node]) -> str:
    """SQL for one value that sorts as these parts of an ORDER BY do."""
    parts = []
    for ordered in order:
        way, nulls = (
            "DESC" if ordered.args.get("desc") else "ASC",
            "FIRST" if ordered.args.get("nulls_first") else "LAST",
        )
        parts.append(f"{text(ordered.this)}, '{way} NULLS {nulls}'")
    return f"create_sort_key({', '.join(parts)})"


def over_all_rows(rows: Relation, keys: Sequence[str], calls: Mapping[str, Node], top: int | None) -> Relation:
    """The rows with the columns of these `calls`. With `top`, only ranks up to that are needed."""
    if top is not None:
        ((name, call),) = calls.items()
        if (function := name_unless_ordered(call)) and not (rows.changes and function == "dense_rank"):
            return top_rows(rows, keys, name, call, top)
    items = [f"{text(without_ties(call, rows.columns))} AS {quote(name)}" for name, call in calls.items()]
    return recomputed(rows, keys, listed(rows.columns, *items), "", ", ".join(sorted(calls)))


def picks_one_row(call: Node, top: int | None) -> bool:
    """Whether the ranks of this call up to `top` leave one row of each partition."""
    return top == 1 and function_name(call.this) == "row_number"


def find_row_number(calls: Mapping[str, Node]) -> str:
    """The name of a call that numbers the rows of its partition, or ""."""
    return next((name for name, call in calls.items() if function_name(call.this) == "row_number"), "")


def top_rows(rows: Relation, keys: Sequence[str], name: str, call: Node, top: int) -> Relation:
    """The rows whose rank, in the column `name`, is at most `top`. The summary of a key is the beginning of its rows.

    Where rows can be deleted it has a reserve too, all with the rank after `top`. It takes in no row beyond its last
    one, since others may lie between. So it shrinks, and is made anew once it has fewer than `top`.
    """
    side, exact = Side(rows.columns, tuple(keys)), without_ties(call, rows.columns)
    names, rank, batch = listed(rows.columns, HASH), text(exact), scan(side_name(0), rows.columns)
    columns = {**rows.columns, name: "BIGINT"}
    meaning, by = f"top {top} by {label(call)}", listed(keys, HASH)
    if not rows.changes:
        kinds = [rows.type_of(ordered.this) for ordered in order_of(exact)]
        # A sort key would put 1 day after 30 hours.
        has_sort_key = kinds and not any("INTERVAL" in kind for kind in kinds)
        if picks_one_row(call, top) and has_sort_key:  # which needs no sort
            first = f"arg_min(struct_pack({names}), {_sort_key(order_of(exact))})"
            groups = f"SELECT {first} AS __first FROM {together(summary(columns), batch)} GROUP BY {by}"
            new = f"(SELECT __first.*, 1 AS {quote(name)}, 1 AS {WEIGHT} FROM ({groups}))"
        else:
            both = together(repeated(summary(columns)), batch)
            new = f"(SELECT {names}, {rank} AS {quote(name)}, {WEIGHT} FROM {both} QUALIFY {rank} <= {top})"
        grows = f"every distinct {', '.join(keys)}" * bool(keys)
        fold, whole = replacing(new, columns), ""
        reserve = mend = ""
    else:
        order = text(exact.args["order"]) if exact.args.get("order") else ""
        place = text(exp.Window(**{**exact.copy().args, "this": exp.Anonymous(this="rank")}))

        def beginning(source: str) -> str:
            ranked = f"SELECT {names}, least({rank}, {top + 1}) AS {quote(name)}, {WEIGHT} FROM {repeated(source)}"
            return replacing(f"({ranked} QUALIFY {place} <= {2 * top + RESERVE_ROWS})", columns)

        both = together(f"(SELECT *, true AS __was FROM {summary(columns)})", batch)
        merged = f"SELECT {names}, sum({WEIGHT})::BIGINT AS __copies, bool_or(__was) AS __was FROM {both}"
        merged += f" GROUP BY {exactly(rows.columns, HASH)}"
        onwards = f"PARTITION BY {by} {order} RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING"
        known = f"SELECT {names}, if(bool_or(__was) OVER ({onwards}), __copies, 0) AS {WEIGHT} FROM ({merged})"
        marks = f"SELECT {HASH} FROM __known GROUP BY {by} HAVING sum({WEIGHT}) < {top}"
        fold = (
            f"SELECT * FROM (WITH __known AS MATERIALIZED ({known}) {beginning('__known')} UNION ALL BY NAME {marks})"
        )
        grows, whole = "every row", beginning(netted(batch, rows.columns))
        reserve = f"SELECT * FROM {select_leading(rows.columns, keys, order)}"
        reserved = scan(RESERVE, rows.columns)
        groups = together(reserved, f"(SELECT {by} FROM {both})")
        short = f"SELECT {HASH} FROM {groups} GROUP BY {by} HAVING coalesce(sum({WEIGHT}), 0) < {top}"
        mend = f"{beginning(reserved)} UNION ALL BY NAME {short}"
    is_single = picks_one_row(call, top)
    revision = Revision("top", meaning, (side,), grows, columns, fold, whole, reserve=reserve, mend=mend)
    revision = replace(revision, is_unique=is_single, keeps_first=is_single, row_number=find_row_number({name: call}))
    ranked = revised(revision, [rows], columns)
    return ranked.where([exp.LTE(this=column(name), expression=exp.Literal.number(top))])
