"""A topology with state whose steps are ManualBolts that hold tuples. It is judged by the laws of stateful.py.

So each manifest must have each held row once, although the bolts fail rows, raise after their acks, forget rows until
they time out, and keep copies of rows that they get again.
"""

from rainband import ManualBolt
from simulation.stateful import FIELDS, Seen, StatefulLoad

TIMEOUT_S = 2.0


class Batcher(Seen, ManualBolt):
    """Flushes three tuples, or what a tick finds. If a flush raises, it has lost its batch."""

    outputs = FIELDS
    max_retries = 1000
    retry_delay_max_s = 0.2
    tick_s = 0.7

    def prepare(self, context):
        super().prepare(context)
        self.batch = []
        self.failed = set()

    def execute(self, tup):
        self.batch.append(tup)
        self.stumble(tup, 17)
        if len(self.batch) >= 3:
            self.flush()

    def tick(self):
        self.flush()

    def flush(self):
        batch, self.batch = self.batch, []
        self.settle(batch)

    def settle(self, batch):
        for tup in batch:
            if tup["row"] % 7 == 2 and tup["row"] not in self.failed:
                self.failed.add(tup["row"])
                self.fail(tup)
            else:
                self.emit(tup.values, anchors=tup)
                self.ack(tup)
        for tup in batch:
            self.stumble(tup, 11)


class Hoarder(Batcher):
    """Its ticks come after the timeout, so its batches have several copies of a tuple."""

    tick_s = 1.5 * TIMEOUT_S


class HoldingLoad(StatefulLoad):
    more_config = {"topology.message.timeout.secs": TIMEOUT_S}

    def draw_steps(self):
        return {f"b{index}": self.rng.choice((Batcher, Hoarder))() for index in range(self.rng.choice((1, 1, 2)))}
