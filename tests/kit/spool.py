"""The small classes of the contract tests. They write each call to a journal, which outlives their processes."""

import asyncio
from pathlib import Path

from rainband import Bolt, FailTuple, ReliableSpout, Sink, Spout, State, StatefulBolt, TopologyBuilder


class Journal:
    def __init__(self, folder):
        self.path = Path(folder, "journal")
        self.path.touch()

    def add(self, event, row=0):
        with self.path.open("a") as file:
            file.write(f"{event} {row}\n")

    def events(self):
        return [(event, int(row)) for event, row in map(str.split, self.path.read_text().splitlines())]

    def rows(self, wanted):
        return sorted(row for event, row in self.events() if event == wanted)

    def early_acks(self):
        """The rows that were acked before they were stored, or were used after their ack."""
        last_at = {entry: index for index, entry in enumerate(self.events())}
        never = float("inf")
        used_at = {row: max(last_at.get((use, row), never) for use in ("execute", "store")) for row in self.rows("ack")}
        return [row for row, index in used_at.items() if last_at["ack", row] < index]

    def most_pending(self):
        pending = most = 0
        for event, _ in self.events():
            pending += {"emit": 1, "ack": -1, "fail": -1}.get(event, 0)
            most = max(most, pending)
        return most


class Journaled:
    def __init__(self, journal, **attributes):
        self.journal = journal
        vars(self).update(attributes)


class Spool(Journaled, Spout):
    """Emits the rows that have had no verdict, like a spout that removes its files in `ack` and `fail`."""

    outputs = ("row",)
    total = 12

    def open(self, context):
        self.journal.add("open")
        settled = {*self.journal.rows("ack"), *self.journal.rows("fail")}
        self.rows = [row for row in range(self.total) if row not in settled]

    def next_tuple(self):
        if not self.rows:
            return self.finish()
        row = self.rows.pop(0)
        self.journal.add("emit", row)
        self.emit([row], message_id=row)

    def ack(self, message_id):
        self.journal.add("ack", message_id)

    def fail(self, message_id):
        self.journal.add("fail", message_id)


class ReliableSpool(Spool, ReliableSpout):
    pass


class SeekingSpool(ReliableSpool):
    def position(self):
        return self.rows[0] if self.rows else self.total

    def seek(self, position):
        self.rows = list(range(position, self.total))


class AsyncSpool:
    async def next_tuple(self):
        super().next_tuple()

    async def ack(self, message_id):
        await asyncio.sleep(0)
        super().ack(message_id)


class Work(Journaled, Bolt):
    """Raises for the `bad` rows, after it has emitted."""

    outputs = ("row",)
    bad = ()

    def prepare(self, context):
        self.context = context
        self.journal.add("prepare")

    def execute(self, tup):
        self.journal.add("execute", tup["row"])
        self.emit(tup.values)
        if tup["row"] in self.bad:
            raise ValueError("a bad row")


class AsyncWork:
    call_s = 0.0

    async def execute(self, tup):
        await asyncio.sleep(self.call_s)
        super().execute(tup)


class Show(Journaled, Bolt):
    def execute(self, tup):
        self.journal.add("store", tup["row"])


class Keep(Show, StatefulBolt):
    rows = State(())

    def execute(self, tup):
        super().execute(tup)
        self.rows += (tup["row"],)


class Store(Journaled, Sink):
    allows_at_least_once = True
    bad = ()
    call_s = 0.0

    async def write(self, tups, batch):
        await asyncio.sleep(self.call_s)
        if refused := [tup for tup in tups if tup["row"] in self.bad]:
            raise FailTuple("a bad row", tups=refused)
        for tup in tups:
            self.journal.add("store", tup["row"])


LAST_STEPS = {"stateless": Show, "sink": Store, "state": Keep}
STYLES = ("plain", "blocking", "async")


def in_style(component, style):
    """Make the callbacks of a Spool or a Work plain, blocking or async."""
    component.blocking = style == "blocking"
    if style == "async":
        mixin = AsyncSpool if isinstance(component, Spout) else AsyncWork
        component.__class__ = type("Async", (mixin, type(component)), {})
    return component


def chain(spout, work, last, *, style="plain", ack="processed", rate=None, workers=1, config=None):
    """With three workers, each component gets its own."""
    builder = TopologyBuilder("spool", {"topology.workers": workers, **(config or {})})
    builder.set_spout("spool", in_style(spout, style), config={"topology.spout.ack": ack} if ack else {})
    builder.set_bolt("work", in_style(work, style), rate=rate).shuffle_grouping("spool")
    builder.set_bolt("last", last).global_grouping("work")
    return builder.create_topology()
