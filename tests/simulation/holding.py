"""A topology with state whose steps are ManualBolts that hold tuples. It is judged by the laws of stateful.py.

So each manifest must have each held row once, although the bolts fail rows, raise after their acks, forget rows until
they time out, and keep copies of rows that they get again.

The loads in `BAD_DAYS` each begin with a long time in which their bolt can finish nothing.
"""

from rainband import Bolt, ManualBolt, Spout
from rainband.worker.bolts.manual.held_tuples import TUPLE_BYTES
from simulation.stateful import FIELDS, Seen, StatefulLoad
from simulation.topologies import Trouble

TIMEOUT_S = 2.0
GOOD_FROM = 1240.0  # on the clock of dense.py. By then even its slowest source has read all rows
NO_ROW = -1
HELD_MAX = 10
CREDIT = 2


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


class Heavy(Bolt):
    """Adds a value that is estimated at 1 MB, so that 32 tuples fill a retry buffer."""

    outputs = (*FIELDS, "ballast")

    def execute(self, tup):
        part = ["x" * 200] * 4 + [None] * 68
        self.emit((*tup.values, [part] * 4 + [None] * 68))


class LateSide(Spout):
    """From GOOD_FROM on, it emits tuples that match every row."""

    outputs = FIELDS
    next_at = GOOD_FROM

    def next_tuple(self):
        if self.oracle.now() >= self.next_at:
            self.next_at = self.oracle.now() + 1.0
            self.emit((NO_ROW, 0, 0), message_id=None)


class Join(Batcher):
    """Holds rows for the late side, and fails them at each tick."""

    retry_delay_max_s = 10.0
    tick_s = 1.5

    def execute(self, tup):
        if tup["row"] != NO_ROW:
            self.batch.append(tup)
            return
        batch, self.batch = self.batch, []
        for held in batch:
            self.emit(held.values[: len(FIELDS)], anchors=[held, tup])
            self.ack(held)
        self.ack(tup)

    def tick(self):
        batch, self.batch = self.batch, []
        for held in batch:
            self.fail(held)


class LaggingLoad(HoldingLoad):
    def draw_steps(self):
        return {"heavy": Heavy(), "join": Join()}

    def add_inputs(self, builder, name, declarer):
        if name == "join":
            builder.set_spout("late", LateSide())
            declarer.all_grouping("late")

    def reaching_state(self, component, row, part):
        return [] if row == NO_ROW else super().reaching_state(component, row, part)


class Caller(Batcher):
    """Loses each batch while its service is down. That lasts for many more timeouts than it has retries."""

    max_retries = 3
    retry_delay_max_s = 10.0
    waits_out = (Trouble,)

    def stumble(self, tup, share):
        pass

    def settle(self, batch):
        if batch and self.oracle.now() < GOOD_FROM:
            raise Trouble("the service is down")
        super().settle(batch)


class OutageLoad(HoldingLoad):
    def draw_steps(self):
        return {"caller": Caller()}


class Forgetful(Batcher):
    """Acks nothing before GOOD_FROM. H1: its task stops taking rows at the limit, apart from one inbox per start."""

    def prepare(self, context):
        super().prepare(context)
        self.forgotten = set()

    def execute(self, tup):
        if self.oracle.now() >= GOOD_FROM:
            super().execute(tup)
            return
        self.forgotten.add(tup["row"])
        inbox_max = 2 * CREDIT * self.oracle.load.options.workers  # with the tuples in flight at a checkpoint
        if len(self.forgotten) > HELD_MAX + inbox_max * len(self.oracle.generations):
            self.oracle.wrong("H1", f"a task has taken {len(self.forgotten)} rows, and acked none")


class ForgetfulLoad(HoldingLoad):
    more_config = HoldingLoad.more_config | {
        "topology.executor.held.bytes": HELD_MAX * TUPLE_BYTES,
        "topology.executor.receive.buffer.size": CREDIT,
    }

    def draw_steps(self):
        return {"forgetful": Forgetful()}


BAD_DAYS = {"a lagging side": LaggingLoad, "a long outage": OutageLoad, "no acks": ForgetfulLoad}
