"""Counts orders by classes, with the side inputs that are named: bills.py FOLDER FIELD SIDE,SIDE FLAGS."""

import collections
import json
import sys

import apache_beam as beam
from apache_beam.transforms import userstate

from rainband.beam import ReadFromSpout, WriteToSink
from rainband.sinks import SqlSink
from rainband.sources import FileSpout

folder, field, names, *flags = sys.argv[1:]
Buyer = collections.namedtuple("Buyer", [field])


class Bill(beam.DoFn):
    SEEN = userstate.CombiningValueStateSpec("seen", sum)

    def process(self, pair, seen=beam.DoFn.StateParam(SEEN), **sides):
        seen.add(1)
        yield pair[0][0], seen.read(), json.dumps(sides, sort_keys=True)


def read(name):
    return p | name >> ReadFromSpout(FileSpout(f"{folder}/{name}*.jsonl", outputs=["name"], follow=True))


p = beam.Pipeline(argv=flags)
# The side input "endless" is never complete, so all orders wait for it.
sides = {name: read(name) if name == "endless" else p | name >> beam.Create([name]) for name in names.split(",")}
(
    read("orders")
    | "Key" >> beam.Map(lambda row: (Buyer(row["name"]), 1))
    | "Bill" >> beam.ParDo(Bill(), **{name: beam.pvalue.AsList(side) for name, side in sides.items()})
    | "Write" >> WriteToSink(SqlSink("bills", url=f"sqlite:///{folder}/db"), ["name", "count", "sides"])
)
p.run()
