"""The savepoints of models.zip: rows with remainders that wait out an outage, lie in a window, or are dead letters."""

import json
import shutil
from contextlib import chdir
from dataclasses import dataclass
from pathlib import Path

import pydantic

import rainband as rb
from rainband.sources import FileSpout

RECORDS = [{"id": number, "at": number, "amount": 5 + number, "coupon": f"c{number}"} for number in range(3)]
BAD = 1
WINDOW_S = 60


@dataclass
class Order:
    """Its hook changes a field, so a second run would show. `lines` is mutable, so no remainder has it."""

    id: int
    at: int
    amount: int

    def __post_init__(self):
        self.amount *= 100
        self.tax = self.amount // 5
        self.lines = [self.amount]

    def describe(self):
        return repr((self.id, self.amount, self.tax, self.lines))


class Invoice(pydantic.BaseModel, extra="allow"):
    """Its remainder has an unset field, an extra and a private attribute."""

    id: int
    at: int
    amount: int
    currency: str = "EUR"
    _euros: int = 0

    @pydantic.model_validator(mode="after")
    def convert(self):
        self._euros = self.amount
        self.amount *= 100
        return self

    def describe(self):
        return repr((self.model_dump(exclude_unset=True), self.currency, self._euros))


MODELS = {"orders": Order, "invoices": Invoice}


class Describe(rb.StatefulBolt):
    """Raises `error` for the rows with these `ids`."""

    outputs = ("text",)
    waits_out = (ConnectionError,)

    def __init__(self, model, error, ids):
        self.model = model
        self.error = error
        self.ids = ids

    def execute(self, tup):
        if tup["id"] in self.ids:
            raise self.error("not now")
        self.emit([rb.as_model(tup, self.model).describe()])


class DescribeWindow(rb.WindowedBolt):
    outputs = ("text",)
    window = rb.Tumbling(WINDOW_S)
    lateness_s = 0

    def __init__(self, model):
        self.model = model

    def execute_window(self, window):
        for tup in window.tuples:
            self.emit([rb.as_model(tup, self.model).describe()])


def describing(name, is_broken=False):
    """Reads rows.jsonl in the current directory. It ends with that file, unless it `is_broken`."""
    model = MODELS[name]
    spout = FileSpout("rows.jsonl", of=model, event_time="at", follow=is_broken)
    spout.idle_s = 1e9
    waiting = [record["id"] for record in RECORDS] if is_broken else []
    rejected = [BAD] if is_broken else []
    builder = rb.TopologyBuilder(name)
    builder.set_spout("rows", spout)
    builder.set_bolt("call", Describe(model, ConnectionError, waiting)).global_grouping("rows")
    builder.set_bolt("check", Describe(model, ValueError, rejected)).global_grouping("rows")
    builder.set_bolt("window", DescribeWindow(model)).global_grouping("rows")
    return builder.create_topology()


def write_samples(work, target):
    (folder := work / "sample").mkdir()
    with chdir(folder):
        Path("rows.jsonl").write_text("".join(f"{json.dumps(record)}\n" for record in RECORDS))
        for name in MODELS:
            with rb.LocalCluster(virtual_clock=True) as cluster:
                running = cluster.submit(describing(name, is_broken=True))
                cluster.advance(10)
                assert len(running.dead_letters().letters) == 1
                running.savepoint(f"{name}.savepoint")
    shutil.make_archive(str(target / "models"), "zip", folder)
