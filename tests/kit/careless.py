"""Components of every kind that pass rows on, and raise for the rows whose `id` is in `bad`."""

import asyncio

from rainband import (
    Bolt,
    FailTuple,
    JoinBolt,
    ReliableSpout,
    Sessions,
    Sink,
    State,
    StatefulBolt,
    Tumbling,
    WindowedBolt,
)

FIELDS = ("id", "key", "value")


class Feed:
    """What lies outside the topology: how many rows the sources have by now, and the batches that were written."""

    available = 0
    written = {}

    @classmethod
    def reset(cls, available):
        cls.available, cls.written = available, {}

    @classmethod
    def results(cls):
        return sorted(n for batch in cls.written.values() for n in batch)


class Unseekable(ReliableSpout):
    event_time = "at"
    idle_s = 1e6
    max_retries = 0

    def __init__(self, rows, outputs=(*FIELDS, "at"), ends=True):
        self.rows, self.outputs, self.ends, self.next = rows, outputs, ends, 0

    def next_tuple(self):
        if self.next < min(Feed.available, len(self.rows)):
            self.next += 1
            self.emit(self.rows[self.next - 1], message_id=self.next)
        elif self.next == len(self.rows) and self.ends:
            self.finish()


class Rows(Unseekable):
    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Careless:
    outputs = FIELDS
    max_retries = 1

    def __init__(self, bad=()):
        self.bad = frozenset(bad)

    def forward(self, *tups):
        for tup in tups:
            self.emit(tup[:3])
            if tup[0] in self.bad:
                raise ValueError(f"bad row {tup[0]}")


class Plain(Careless, Bolt):
    def execute(self, tup):
        self.forward(tup)


class Blocking(Plain):
    blocking = True


class Async(Careless, Bolt):
    async def execute(self, tup):
        await asyncio.sleep(0.01)
        self.forward(tup)


class Batched(Careless, Bolt):
    max_retries = 0

    def execute_batch(self, tups):
        self.forward(*tups)


class BlockingBatched(Batched):
    blocking = True


class Sorting(Careless, Bolt):
    """Gives up bad rows without raising."""

    def prepare(self, context):
        self.context = context

    def execute(self, tup):
        if tup[0] in self.bad:
            self.context.dead_letter(tup.values, f"bad row {tup[0]}", fields=tup.fields, component=tup.component)
        else:
            self.forward(tup)


class BlockingSorting(Sorting):
    blocking = True


class Counting(Careless, StatefulBolt):
    rows = State(0)

    def execute(self, tup):
        self.rows += 1
        self.forward(tup)


class Ordered(Counting):
    in_order = True
    lateness_s = 2


class Delaying(Careless, StatefulBolt):
    """Needs a grouping by id."""

    lateness_s = 2
    row = State(())

    def execute(self, tup):
        self.row = tup[:3]
        self.set_timer(tup.time + 3)

    def on_timer(self, at, name):
        self.forward(self.row)
        del self.row


class Windows(Careless, WindowedBolt):
    window = Tumbling(5)
    lateness_s = 2

    def execute_window(self, window):
        self.forward(*window.tuples)


class SessionWindows(Windows):
    window = Sessions(3)


class Joining(Careless, JoinBolt):
    """A left join by id with the spout 'partners'."""

    left, right = "rows", "partners"
    within_s = (-2, 2)
    lateness_s = 2

    def match(self, row, partner):
        self.forward(row)

    def unmatched(self, tup):
        if tup.component != self.right:
            self.forward(tup)


class Store(Sink):
    def __init__(self, bad=(), key=()):
        self.bad, self.key = frozenset(bad), key

    def write(self, tups, batch):
        if refused := [tup for tup in tups if tup[0] in self.bad]:
            raise FailTuple("bad row", tups=refused)
        Feed.written.setdefault(batch, [tup[0] for tup in tups])
