"""A word count with a source, a failure, a value that JSON lacks, an async bolt, a manual one, and ticks."""

import json
from collections import Counter
from datetime import date
from pathlib import Path

from rainband import Bolt, ManualBolt, TopologyBuilder
from rainband.sources import IterableSpout


class Split(Bolt):
    outputs = ("word", "day")
    has_failed = False

    async def execute(self, tup):
        if not self.has_failed:
            self.has_failed = True
            raise OSError("once")
        print("splitting")
        self.emit_many([word, date(2026, 1, 2)] for word in tup["line"].split())


class Count(ManualBolt):
    def prepare(self, context):
        self.counts, self.file = Counter(), Path(context.config.app["out"], str(context.task_index))

    def execute(self, tup):
        self.counts[tup["word"]] += tup["day"].month
        self.ack(tup)

    def tick(self):
        self.file.write_text(json.dumps(self.counts))
        self.file.rename(self.file.with_suffix(".json"))


def topology(out, grouping):
    builder = TopologyBuilder("exported", {"app": {"out": out}, "topology.message.timeout.secs": 120})
    builder.set_spout("lines", IterableSpout([(f"né rain w{n % 2}",) for n in range(100)], outputs=["line"]))
    getattr(builder.set_bolt("split", Split()), grouping)("lines", ["line"])
    builder.set_bolt("count", Count(), 2, config={"topology.tick.tuple.freq.secs": 1}).fields_grouping(
        "split", ["word"]
    )
    return builder.create_topology()
