"""The jobs with a `StatefulBolt`, for `rainband local on_classes.py:NAME`."""

from collections import Counter
from dataclasses import dataclass

from rainband import State, StatefulBolt, Topology, TopologyBuilder, Tuple
from rainband.sinks import FileSink
from rainband.sources import FileSpout


@dataclass
class Account:
    events: int = 0
    cents: int = 0


class Accounts(StatefulBolt):
    """Emits a user's total after every 20 events."""

    outputs = ("user", "cents")
    account = State(Account())

    def execute(self, tup: Tuple) -> None:
        self.account.events += 1
        self.account.cents += tup["cents"]
        if self.account.events % 20 == 0:
            self.emit([tup["user"], self.account.cents])


class Favorites(StatefulBolt):
    """Emits an item when a user comes to it for the third time."""

    outputs = ("user", "item")
    visits = State(Counter[str]())

    def execute(self, tup: Tuple) -> None:
        item = tup["item"]
        self.visits[item] += 1
        if self.visits[item] == 3:
            self.emit([tup["user"], item])


class Deduplicate(StatefulBolt):
    outputs = ("id", "user", "item", "kind", "cents", "at")
    is_known = State(False)

    def execute(self, tup: Tuple) -> None:
        if not self.is_known:
            self.is_known = True
            self.emit(tup.values)


def build(path: str, key: str, bolt: StatefulBolt) -> Topology:
    builder = TopologyBuilder("common")
    builder.set_spout("events", FileSpout(path))
    builder.set_bolt("work", bolt).fields_grouping("events", [key])
    builder.set_bolt("out", FileSink("out")).shuffle_grouping("work")
    return builder.create_topology()


def accounts() -> Topology:
    return build("events.jsonl", "user", Accounts())


def favorites() -> Topology:
    return build("events.jsonl", "user", Favorites())


def deduplicate() -> Topology:
    return build("repeats.jsonl", "id", Deduplicate())
