"""A SQL script, for the state that only declared tables have. It follows files, and writes to SQLite."""

import sqlite3
from contextlib import closing

from kit.operations.connectors import NEVER_IDLE_S
from rainband.sql import Query

TIMED = "t TIMESTAMPTZ, WATERMARK FOR t AS t - INTERVAL 10 SECOND"
FOLLOWED = "connector = 'file', path = '{folder}/{name}/*.jsonl', follow = true, idle_s = {idle_s}"
KEYED = "k TEXT PRIMARY KEY, v BIGINT"
# By name: the columns of a table of results, and the queries that fill it.
TABLES = {
    "echo": ("n BIGINT", ["SELECT n FROM orders"]),
    "running": (KEYED, ["SELECT k, sum(n) FROM orders GROUP BY k"]),
    "kinds": (KEYED, ["SELECT k, 100 * count(DISTINCT n % 9) + count(DISTINCT n % 13) FROM orders GROUP BY k"]),
    "joined": (KEYED, ["SELECT s.k, count(*) FROM stock s JOIN stock o ON s.k = o.k GROUP BY s.k"]),
    "computed": (KEYED, ["SELECT item::TEXT, triple(n) FROM stock"]),
    "failing": (KEYED, ["SELECT item::TEXT, (CASE WHEN item = 3 THEN '3' || 'x' ELSE '1' END)::BIGINT FROM stock"]),
    "recent": (KEYED, ["SELECT k, count(*) FROM orders WHERE t < now() + INTERVAL 99 YEAR GROUP BY k"]),
    "merged": (
        KEYED,
        ["SELECT item::TEXT, 1 FROM stock WHERE n % 2 = 0", "SELECT item::TEXT, 1 FROM stock WHERE n % 3 = 0"],
    ),
    "versions": (
        "n BIGINT, v BIGINT",
        ["SELECT o.n, s.n FROM orders o ASOF LEFT JOIN stock s ON o.n % 11 = s.item AND o.t >= s.t"],
    ),
}


def triple(number: int) -> int:
    return 3 * number


def build_topology(folder):
    orders, stock = [FOLLOWED.format(folder=folder, name=name, idle_s=NEVER_IDLE_S) for name in ("archive", "stock")]
    statements = [
        f"CREATE TABLE orders (k TEXT, n BIGINT, {TIMED}) WITH ({orders})",
        f"CREATE TABLE stock (item BIGINT PRIMARY KEY, k TEXT, n BIGINT, {TIMED}) WITH ({stock}, format = 'debezium')",
    ]
    for name, (columns, queries) in TABLES.items():
        url = f"sqlite:///{folder}/results/{name}.db"
        statements.append(f"CREATE TABLE {name}_rows ({columns}) WITH (connector = 'sqlite', url = '{url}')")
        statements += [f"INSERT INTO {name}_rows {query}" for query in queries]
    return Query(";\n".join(statements), functions=[triple]).topology("job")


def read_table(folder, name):
    """Return its rows as texts, or none if its sink has yet to create it."""
    with closing(sqlite3.connect(folder / "results" / f"{name}.db", timeout=30)) as database:
        if not database.execute("SELECT 1 FROM sqlite_schema WHERE name = ?", [f"{name}_rows"]).fetchall():
            return []
        return [", ".join(map(str, row)) for row in database.execute(f"SELECT * FROM {name}_rows")]
