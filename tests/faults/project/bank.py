"""Accounts whose calls leave a record after their checkpoint, and a hold that a real timer releases."""

import time

from rainband import MapState, ReliableSpout, State, StatefulBolt, TopologyBuilder
from rainband.drpc import serve

HOLD_S = 2
ROW_EVERY_S = 0.2


class Deposits(ReliableSpout):
    outputs = ("account", "at")
    event_time = "at"
    number = 0
    due_at = 0.0

    def position(self):
        return self.number

    def seek(self, position):
        self.number = position

    def next_tuple(self):
        if time.monotonic() >= self.due_at:
            self.due_at = time.monotonic() + ROW_EVERY_S
            self.emit([f"account {self.number % 4}", time.time()], message_id=self.number)
            self.number += 1


class Account(StatefulBolt):
    outputs = ("account", "record")
    deposits = State(0)
    moves = State(0)
    holds = MapState[str, int]()

    def execute(self, deposit):
        self.deposits += 1

    @serve(once="id")
    def move(self, request):
        self.moves += 1
        self.holds[request["id"]] = self.moves
        self.set_real_timer(self.real_time() + HOLD_S, request["id"])
        self.after_checkpoint(request["id"])
        if request["fails"]:
            raise ValueError("nothing of this call may stay")
        return self.moves

    @serve
    def read(self, request):
        moves, self.moves = self.moves, -1
        return moves

    def on_checkpoint(self, name):
        self.emit([*self.key, f"moved {name}"])

    def on_real_timer(self, at, name):
        del self.holds[name]
        self.emit([*self.key, f"released {name}"])


class Audit(StatefulBolt):
    records = MapState[str, int]()

    def execute(self, row):
        self.records[row["record"]] = self.records.get(row["record"], 0) + 1


def topology(*servers):
    builder = TopologyBuilder("bank", {"topology.drpc.servers": list(servers), "topology.workers": 2})
    builder.set_spout("deposits", Deposits())
    builder.set_bolt("account", Account(), parallelism=3).fields_grouping("deposits", ["account"])
    builder.set_bolt("audit", Audit()).fields_grouping("account", ["account"])
    return builder.create_topology()
