"""Three jobs that copy the orders at `path` into the folder `out`."""

from __future__ import annotations

from order_rows import Order, OrderModel, capitalize_item, is_wanted

from rainband import Sink, Topology
from rainband.sinks import FileSink, SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder


def orders(path: str, out: str) -> Topology:
    return copy_models(path, Order, SqlSink("orders", url=f"sqlite:///{out}/orders.db"))


def models(path: str, out: str) -> Topology:
    return copy_models(path, OrderModel, FileSink(out))


def csv(path: str, out: str) -> Topology:
    """A query from CSV into Parquet. It is planned as a streaming query, and only its source is bounded."""
    from rainband.sql import Query  # the other jobs should not load DuckDB

    columns = "number BIGINT, customer TEXT, item TEXT, cents BIGINT, weight DOUBLE, paid BOOLEAN"
    script = f"""
        CREATE TABLE orders ({columns}) WITH (connector = 'file', path = '{path}/*.csv', follow = true);
        CREATE TABLE copies ({columns}) WITH (connector = 'file', path = '{out}', format = 'parquet');
        INSERT INTO copies SELECT * FROM orders
    """
    return Query(script).topology("csv").bounded()


def copy_models(path: str, model: type, sink: Sink) -> Topology:
    builder = StreamBuilder("orders")
    builder.source(FileSpout(path, of=model)).filter(is_wanted).map(capitalize_item).write(sink)
    return builder.create_topology()
