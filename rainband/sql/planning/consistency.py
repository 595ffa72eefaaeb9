"""Refuses the scripts whose sinks could not equal their queries after each transaction of their source database."""

from __future__ import annotations

from collections.abc import Sequence

from sqlglot import exp

from rainband import UsageError
from rainband.connectors.registry import connector_named
from rainband.sinks import SqlSink
from rainband.sql.connectors import own_option, reads_log
from rainband.sql.plan import Table
from rainband.sql.planning.volatility import RANDOM_FUNCTIONS, is_now
from rainband.sql.syntax import Node, QueryRefused, at, function_name, label

LEVELS = ("eventual", "transaction")
ADDRESS = ("url", "secret", "path")
SHARED = ("slot", "publication", "exact_values", "tls")
LOGS = "'postgres-changes' or 'mysql-changes'"
WITHOUT = "or remove SET consistency"


def check_consistency(statements: Sequence[Node], sources: Sequence[Table], sinks: Sequence[Table | None]) -> None:
    """`sinks` has None for a SELECT. Raises QueryRefused."""
    for part in [part for statement in statements for part in statement.walk()]:
        if is_now(part) or function_name(part) in RANDOM_FUNCTIONS:
            problem = f"{label(part)} does not come from the database, so a result could match no transaction"
            raise _refused(part, problem, f"Keep that value in a column of the database, {WITHOUT}")
    tables = [table for table in sinks if table is not None]
    if len(tables) < len(sinks):
        raise _refused(None, "a SELECT shows its rows one by one", f"INSERT them into a database, {WITHOUT}")
    if not sources:
        raise _refused(None, "the script reads no database", f"Read a table with {LOGS}, {WITHOUT}")
    creates = [one.this.find(exp.Table) for one in statements if isinstance(one, exp.Create) and one.kind == "TABLE"]
    places = {node.name.lower(): node for node in creates}
    for table in [*sources, *tables]:
        is_read = table in sources
        fault = (
            _fault_of_source(table, sources[: sources.index(table)]) if is_read else _fault_of_sink(table, tables[0])
        )
        if fault is not None:
            raise _refused(places.get(table.name.lower()), f"{table.name} {fault.message}", fault.fix)


def _refused(node: Node | None, problem: str, fix: str) -> QueryRefused:
    return QueryRefused(at(node, f"consistency = 'transaction' cannot be guaranteed: {problem}"), fix)


def _differs(table: Table, other: Table, options: Sequence[str]) -> str:
    return next((name for name in options if table.options.get(name) != other.options.get(name)), "")


def _fault_of_source(table: Table, earlier: Sequence[Table]) -> UsageError | None:
    if not reads_log(table):
        how = "is looked up as it is at that moment" if table.is_looked_up else "is not read from the database's log"
        return UsageError(how, f"Read it from the same database with {LOGS}, {WITHOUT}")
    if not table.key:
        return UsageError("has no PRIMARY KEY, so its updates would count as additional rows", "Declare its key")
    if table.times:
        return UsageError("has a watermark, for which results would wait", f"Remove the WATERMARK, {WITHOUT}")
    if not table.options.get("snapshot", True):
        return UsageError("is read without its existing rows", "Remove the snapshot option")
    if "metadata" in table.options:
        return UsageError("has metadata, which is not part of the database", f"Remove it, {WITHOUT}")
    for other in earlier:
        if table.connector != other.connector or _differs(table, other, ADDRESS):
            fix = f"Transactions of two databases have no common order. Give both the same url or secret, {WITHOUT}"
            return UsageError(f"is in a different database than {other.name}", fix)
        if name := _differs(table, other, SHARED):
            shared = "connection" if name == "tls" else "slot"
            problem = f"has a different {name} than {other.name}, but both share one {shared}"
            return UsageError(problem, "Use the same value for both")
        if _names_in_database(table) & _names_in_database(other):
            return UsageError(f"is the same table as {other.name}", "Declare it once, and make a VIEW of it")
    return None


def _names_in_database(table: Table) -> set[str]:
    """A table whose rows were pasted into the editor has no spout, and so no names."""
    return set() if table.spout is None else set(table.spout.reads_from()["table"])


def _fault_of_sink(table: Table, first: Table) -> UsageError | None:
    if connector_named(table.connector).load("sink") is not SqlSink:
        return UsageError("is not a database table", f"Write to 'postgres', 'sqlite' or 'sql', {WITHOUT}")
    if "op_field" in table.options:
        return UsageError("is a log, which includes intermediate results", f"Leave op_field out, {WITHOUT}")
    if not table.key:
        return UsageError("has no PRIMARY KEY", "Declare its key")
    if _differs(table, first, ADDRESS):
        fix = f"One transaction writes all tables. Give both the same url or secret, {WITHOUT}"
        return UsageError(f"is in a different database than {first.name}", fix)
    if own_option(table, "parallelism") != 1:
        return UsageError("is written by several tasks", "Remove its parallelism option")
    return None
