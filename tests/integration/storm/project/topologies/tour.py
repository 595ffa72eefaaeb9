from streamparse import Grouping, Topology
from tour_parts import Batches, Chosen, Crashes, Rows, Shapes, Tickless


class Tour(Topology):
    rows = Rows.spec()
    shapes = Shapes.spec(inputs=[rows])
    crashes = Crashes.spec(inputs={shapes["odd"]: Grouping.fields("pair")})
    chosen = Chosen.spec(inputs={shapes["to"]: Grouping.DIRECT})
    batches = Batches.spec(inputs=[shapes], config={"topology.tick.tuple.freq.secs": 0.05})
    tickless = Tickless.spec(inputs={shapes: Grouping.GLOBAL})
