"""A stream and a query that total the orders in the folder `orders` by user. Neither sets a parallelism."""

from __future__ import annotations

from typing import Any

from rainband import Topology
from rainband.sinks import SqlSink
from rainband.sources import FileSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder

SCORE_STEPS = 185  # about 20 µs of Python


def add_score(order: Any) -> dict[str, Any]:
    score = order["cents"]
    for step in range(SCORE_STEPS):
        score = (score * 31 + step) % 65521
    return {"user": order["user"], "cents": order["cents"], "score": score}


def stream(orders: str, database: str) -> Topology:
    builder = StreamBuilder("stream")
    rows = builder.source(FileSpout(orders, outputs=["id", "user", "cents"]))
    totals = rows.map(add_score).key_by("user").sum("cents")
    totals.write(SqlSink("totals", url=f"sqlite:///{database}", key=["key"]))
    return builder.create_topology()


def query(orders: str, database: str) -> Topology:
    """It is planned for input that never ends, so it keeps running totals."""
    script = f"""
        CREATE TABLE orders (id BIGINT, "user" TEXT, cents BIGINT)
            WITH (connector = 'file', path = '{orders}/*.jsonl', follow = true);
        CREATE TABLE totals (key TEXT PRIMARY KEY, value BIGINT)
            WITH (connector = 'sqlite', url = 'sqlite:///{database}');
        INSERT INTO totals SELECT "user", sum(cents) FROM orders GROUP BY "user"
    """
    return Query(script).topology("query").bounded()
