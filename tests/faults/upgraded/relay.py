"""A stateless topology of classes. Its sink has a key, so a row that is delivered twice counts once."""

import pydantic

from rainband import Bolt, TopologyBuilder, as_model
from rainband.sinks import SqlSink
from rainband.sources import FileSpout


class Order(pydantic.BaseModel):
    buyer: str
    cents: int
    second: int

    @pydantic.field_validator("buyer")
    @classmethod
    def add_prefix(cls, buyer):
        return f"shop/{buyer}"


class Double(Bolt):
    outputs = ("second", "buyer", "cents")

    def execute(self, tup):
        order = as_model(tup, Order)
        self.emit([order.second, order.buyer, 2 * order.cents])


def topology(rows: str, out: str, follow: bool):
    builder = TopologyBuilder("relay", {"topology.spout.wait.ms": 50})
    builder.set_spout("orders", FileSpout(rows, of=Order, follow=follow))
    builder.set_bolt("double", Double()).fields_grouping("orders", ["second"])
    builder.set_bolt("store", SqlSink("per_row", url=f"sqlite:///{out}/out.db", key=["second"])).global_grouping(
        "double"
    )
    return builder.create_topology()
