"""Orders from a file, each with its customer from PostgreSQL: as a topology, and as a bare loop."""

from __future__ import annotations

import csv
from collections import OrderedDict
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import psycopg
from psycopg.rows import dict_row

from rainband import Topology
from rainband.sources import FileSpout
from rainband.streams import Joined, StreamBuilder
from rainband.tables import SqlTable

CACHE_ROWS, BATCH = 100_000, 4096


class Order(NamedTuple):
    customer: int
    cents: int


class Total:
    """Adds up the price of each order times the level of its customer, and writes that at an order of 0 cents."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.sum = 0

    def __call__(self, order: Joined[int, Order, Any]) -> bool:
        self.sum += order.left.cents * order.right["level"]
        if not order.left.cents:
            Path(self.path).write_text(str(self.sum))
        return False


def topology(orders: str, url: str, table: str, total: str) -> Topology:
    builder = StreamBuilder("enrich")
    rows = builder.source(FileSpout(orders, of=Order, follow=True))
    rows.enrich(SqlTable(table, key="id", url=url), on="customer", cache_s=600).filter(Total(total))
    return builder.create_topology()


def bare_loop(orders: Path, url: str, table: str) -> int:
    """The same sum, with one query for each batch, and a cache that drops the key that was unused for longest."""
    total, cache = 0, OrderedDict[int, Any]()
    with psycopg.connect(url, autocommit=True, row_factory=dict_row) as database, orders.open() as file:
        lines = islice(csv.reader(file), 1, None)
        while batch := [Order(int(customer), int(cents)) for customer, cents in islice(lines, BATCH)]:
            missing = []
            for key in {order.customer for order in batch}:
                if key in cache:
                    cache.move_to_end(key)
                else:
                    missing.append(key)
            found = database.execute(f"SELECT * FROM {table} WHERE id = ANY(%s)", [missing]).fetchall()
            cache.update({row["id"]: row for row in found})
            for order in batch:
                total += order.cents * cache[order.customer]["level"]
            while len(cache) > CACHE_ROWS:
                cache.popitem(last=False)
    return total
