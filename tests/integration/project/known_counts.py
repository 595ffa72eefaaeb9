"""A job that passes, filters and dead-letters known shares of its rows. Its filter has three readers."""

from dataclasses import dataclass

from rainband import Tumbling
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder


@dataclass
class Order:
    shop: str
    cents: int
    at: float


def is_paid(order):
    if order.cents < 0:
        raise ValueError("a negative price")
    return order.cents > 0


def discard(order):
    pass


def topology(path: str):
    builder = StreamBuilder("counted", config={"topology.workers": 2})
    spout = FileSpout(path, of=Order, event_time="at", follow=True)
    spout.idle_s = 3600
    orders = builder.source(spout, name="orders")
    paid = orders.filter(is_paid, name="paid", gives_up_on=(ValueError,))
    paid.key_by("shop").window(Tumbling(10), lateness_s=100).sum("cents", name="sales")
    paid.key_by("cents").count(name="prices")
    paid.to("store", discard)
    return builder.create_topology()
