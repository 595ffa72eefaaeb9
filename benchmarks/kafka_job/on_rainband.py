"""The job on a cluster with one worker and default settings: exactly once, with a checkpoint each second."""

import signal
import sys

from rainband import LocalCluster, State, TopologyBuilder, Tumbling, Tuple, Window, WindowedBolt
from rainband.sinks import KafkaSink
from rainband.sources import KafkaSpout


class PerMinute(WindowedBolt):
    outputs = ("item", "minute", "cents")
    window = Tumbling(60)
    lateness_s = 5
    cents = State(0)

    def execute(self, order: Tuple) -> None:
        self.cents += order["cents"]

    def execute_window(self, window: Window) -> None:
        self.emit([*self.key, window.start, self.cents])


if __name__ == "__main__":
    servers, source, results = sys.argv[1:]
    builder = TopologyBuilder("sales")
    builder.set_spout("orders", KafkaSpout(source, servers=servers, outputs=["item", "cents"]))
    builder.set_bolt("sum", PerMinute()).fields_grouping("orders", ["item"])
    builder.set_bolt("out", KafkaSink(results, servers=servers, key=["item"])).shuffle_grouping("sum")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with LocalCluster(processes=True, supervisors=1) as cluster:
        cluster.submit(builder.create_topology())
        signal.pause()
