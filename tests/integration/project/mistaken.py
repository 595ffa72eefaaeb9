"""A job with ordinary mistakes: prices that cannot be parsed, too little lateness_s, and a source that is down."""

import time

from rainband import Bolt, ReliableSpout, State, TopologyBuilder, Tumbling, WindowedBolt


class Orders(ReliableSpout):
    """Each tenth has a decimal comma, and each seventh is five minutes old."""

    outputs = ("shop", "price", "at")
    event_time = "at"
    next = 0
    due = 0.0

    def __init__(self, rows, outage):
        self.rows, self.outage = rows, outage

    def open(self, context):
        context.report_outage(self.outage)

    def next_tuple(self):
        if self.next < self.rows and not self.outage and time.monotonic() >= self.due:
            self.next, self.due = self.next + 1, time.monotonic() + 0.02
            price = "19.99" if self.next % 10 else "19,99"
            self.emit(["<b>oslo</b>", price, 1000 + self.next - (0 if self.next % 7 else 300)], message_id=self.next)

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Parse(Bolt):
    outputs = ("shop", "price")
    max_retries = 0

    def __init__(self, corrected):
        self.corrected = corrected

    def execute(self, tup):
        self.emit([tup["shop"], float(tup["price"].replace(",", ".") if self.corrected else tup["price"])])


class Revenue(WindowedBolt):
    window = Tumbling(10)
    lateness_s = 5
    total = State(0.0)

    def execute(self, tup):
        self.total += tup["price"]

    def execute_window(self, window):
        pass


def topology(rows: int = 100, corrected: bool = False, outage: str = ""):
    builder = TopologyBuilder("mistaken")
    builder.set_spout("orders", Orders(rows, outage))
    builder.set_bolt("parse", Parse(corrected)).shuffle_grouping("orders")
    builder.set_bolt("revenue", Revenue()).fields_grouping("parse", ["shop"])
    return builder.create_topology()
