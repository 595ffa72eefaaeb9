"""Components that print and log in every way, and more than a pipe holds."""

import logging
import os

from rainband import Bolt, Spout, TopologyBuilder

ROWS = 200


class Rows(Spout):
    outputs = ("number", "card")

    def open(self, context):
        self.numbers = list(range(ROWS))

    def next_tuple(self):
        if self.numbers:
            self.emit([self.numbers[-1], "4111-1111"], message_id=self.numbers.pop())
        else:
            self.finish()

    def ack(self, message_id):
        print("said by rows")


class Prints(Bolt):
    def execute(self, tup):
        print("said by prints", "x" * 1000, "redis://ada:Sesame@db")
        if tup["number"] == 0:
            os.write(1, b"from C redis://ada:Sesame@db\n")
            raise ValueError("no number")


class Awaits(Bolt):
    async def execute(self, tup):
        logging.getLogger("shop").warning("said by awaits")


builder = TopologyBuilder("talkative", config={"topology.tap.mask": ["card"]})
builder.set_spout("rows", Rows())
builder.set_bolt("prints", Prints(), 2).shuffle_grouping("rows")
builder.set_bolt("awaits", Awaits()).shuffle_grouping("rows")
topology = builder.create_topology()
