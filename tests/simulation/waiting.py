"""A topology with state whose bolt blocks, holds the watermark, has the other kinds of timers, and fails it at times.

Each row is announced on a second stream later, with its own time. Beside the laws of stateful.py:

W1 `on_checkpoint` comes only for a row that a manifest covers
W2 no announcement is behind the watermark of the bolt that gets it
W3 each row is announced in the end
The row for which the topology fails is not kept in that call, so C1 finds any manifest that has the failure in it.
"""

from __future__ import annotations

import asyncio

from rainband import State, StatefulBolt
from simulation.stateful import Keep, StatefulLoad, StateOracle

FAILING_ROWS = 17


class KeepAndAnnounce(Keep):
    outputs = {"default": Keep.outputs, "later": ("row", "part", "key")}

    def prepare(self, context):
        super().prepare(context)
        self.context = context

    def execute(self, tup):
        row = (tup["row"], tup["part"])
        if sum(row) % FAILING_ROWS == 9 and row not in self.oracle.given_up:
            self.oracle.given_up.add(row)
            self.context.dead_letter(tup.values, "Trouble: this fails the topology")
            return
        name = (*row, tup.time)
        self.hold_watermark(tup.time, name)
        if sum(row) % 2:
            self.after_checkpoint(name)
        else:
            self.set_real_timer(self.real_time() + sum(row) % 5 / 2, name)
        super().execute(tup)

    def on_checkpoint(self, name):
        if not self.oracle.committed[name[:2]]:
            self.oracle.wrong("W1", f"on_checkpoint for row {name[:2]}, which no manifest covers")
        self.announce(name)

    def on_real_timer(self, at, name):
        self.announce(name)

    def announce(self, name):
        self.emit([*name[:2], *self.key], stream="later", time=name[2])
        self.release_watermark(name)


class AsyncKeepAndAnnounce(KeepAndAnnounce):
    async def execute(self, tup):
        await asyncio.sleep(0.02 * (tup["row"] % 7))
        super().execute(tup)

    async def on_real_timer(self, at, name):
        await asyncio.sleep(0.1)
        self.announce(name)


class Watch(StatefulBolt):
    holds_watermark = True
    count = State(0)

    def execute(self, tup):
        self.count += 1
        self.oracle.announced.add(tup["row"])
        if tup.time < self.watermark_of():
            self.oracle.wrong("W2", f"row {tup['row']} at {tup.time} is behind {self.watermark_of()}")


class WaitingLoad(StatefulLoad):
    def keeper(self):
        if self.options.awaits:
            return AsyncKeepAndAnnounce()
        keep = KeepAndAnnounce()
        keep.blocking = self.rng.random() < 0.5
        return keep

    def add_more(self, builder):
        builder.set_bolt("watch", Watch(), 2).fields_grouping("keep", ["key"], stream="later")


class WaitingOracle(StateOracle):
    def __init__(self, *parts):
        super().__init__(*parts)
        self.given_up = set()
        self.announced = set()

    def unfinished(self):
        return super().unfinished() or [row for row in self.load.all_rows() if row not in self.announced]
