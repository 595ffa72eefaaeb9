"""Numbers the rows of a bucket's files, and writes them back to it. Its state and savepoints are there too."""

from rainband import State, StatefulBolt, TopologyBuilder
from rainband.sinks import FileSink
from rainband.sources import FileSpout


class Number(StatefulBolt):
    outputs = ("n", "rank")
    rank = State(0)

    def execute(self, tup):
        self.emit([tup["n"], self.rank])
        self.rank += 1


def numbering(url):
    config = {
        "topology.workers": 1,
        "topology.state.url": f"{url}/state",
        "topology.savepoint.url": f"{url}/savepoints",
        "topology.savepoint.interval.secs": 5,
    }
    builder = TopologyBuilder("numbering", config=config)
    builder.set_spout("glob", FileSpout(f"{url}/days/*/*.jsonl*", outputs=["n"], follow=True, check=False), 2)
    builder.set_spout("folder", FileSpout(f"{url}/flat", outputs=["n"], follow=True, check=False), 2)
    builder.set_bolt("number", Number()).global_grouping("glob").global_grouping("folder")
    builder.set_bolt("sink", FileSink(f"{url}/out"), 2).shuffle_grouping("number")
    return builder.create_topology()
