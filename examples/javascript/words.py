"""Count words exactly once, with a splitter in JavaScript. It needs Node.

    rainband local examples/javascript/words.py
"""

from rainband import ShellBolt, State, StatefulBolt, TopologyBuilder, Tuple
from rainband.sources import IterableSpout


class Count(StatefulBolt):
    """Prints each word with its count so far."""

    count = State(0)

    def execute(self, tup: Tuple) -> None:
        self.count += 1
        print(tup["word"], self.count)


builder = TopologyBuilder("javascript-words")
builder.set_spout("lines", IterableSpout([("to be or",), ("not to be",)], outputs=["line"]))
builder.set_bolt("split", ShellBolt(["node", "split.js"], ["word"])).shuffle_grouping("lines")
builder.set_bolt("count", Count()).fields_grouping("split", ["word"])
topology = builder.create_topology()
