"""What a topology with state says about itself: how far its event time is, who holds it back, and how much it keeps."""

from __future__ import annotations

import sys
from dataclasses import dataclass
from decimal import Decimal

import pytest

from rainband import (
    LocalCluster,
    ReliableSpout,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    Tuple,
    Window,
    WindowedBolt,
)
from rainband.client.running import Running
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder


class Clicks(ReliableSpout):
    """Two partitions. After the first rows, only `north` goes on, while `south` still has rows to be read."""

    outputs = ("page", "at")
    event_time = "at"
    idle_s = 5

    def open(self, context: object) -> None:
        self.at = 0

    def unread(self) -> tuple[str, ...]:
        return ("south",)

    def next_tuple(self) -> None:
        if self.at < 1000:
            self.at += 1
            partition = "south" if self.at % 2 == 0 and self.at < 100 else "north"
            self.emit([f"page {self.at % 10}", self.at], message_id=self.at, partition=partition)


class Count(WindowedBolt):
    window = Tumbling(60)
    lateness_s = 0
    clicks = State(0)

    def execute(self, tup: Tuple) -> None:
        self.clicks += 1

    def execute_window(self, window: Window) -> None:
        pass


@pytest.mark.slow
def test_components_say_how_far_their_time_is_who_holds_it_back_and_how_much_they_keep() -> None:
    builder = TopologyBuilder("clicks")
    builder.set_spout("clicks", Clicks())
    builder.set_bolt("count", Count(), parallelism=2).fields_grouping("clicks", ["page"])
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(20)
        now = running.statistics()
    clicks, count = now.components["clicks"], now.components["count"]
    assert clicks.state is None
    assert clicks.event_clock is not None
    assert (clicks.event_clock.clock, clicks.event_clock.held_by) == (98, "partition south")
    assert count.event_clock is not None
    assert (count.event_clock.clock, count.event_clock.held_by) == (98, "clicks")
    assert count.event_clock.still_s > 10
    assert (clicks.event_clock.held_by_partition, count.event_clock.held_by_partition) == (True, False)
    assert count.state is not None
    # The window before 60 is closed; the 16 others have clicks of each page.
    assert (count.state.keys, count.state.windows, count.state.timers) == (10, 160, 0)
    assert count.state.bytes > 160
    assert now.standstill.startswith("The watermark has been stuck for ")
    assert now.standstill.endswith(" s, so no window can close: `clicks` is waiting for partition south.")
    assert [task.state.windows for task in now.tasks if task.state is not None] != [160]


@dataclass
class Account:
    total: Decimal


class Accounts(StatefulBolt):
    account = State(Account(Decimal(0)))
    clicks = State(0)

    def execute(self, tup: Tuple) -> None:
        self.account.total += Decimal("0.5")
        self.clicks += 1


def test_a_client_without_the_classes_of_a_state_sees_it_as_json(monkeypatch: pytest.MonkeyPatch) -> None:
    builder = TopologyBuilder("accounts")
    builder.set_spout("clicks", Clicks())
    builder.set_bolt("accounts", Accounts()).fields_grouping("clicks", ["page"])
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology())
        cluster.advance(5)
        client = Running("accounts", cluster, clock=cluster.clock, pause=cluster.advance)
        assert client.state("accounts", "page 1") == {"account": Account(Decimal(50)), "clicks": 100}
        monkeypatch.delattr(sys.modules[__name__], "Account")
        assert client.state("accounts", "page 1") == {"account": {"total": "50.0"}, "clicks": 100}


def test_an_idle_file_is_named_for_as_long_as_it_holds_the_watermark(tmp_path):
    def append(name, *times):
        with (tmp_path / name).open("a") as file:
            file.write("".join(f'{{"at": {at}}}\n' for at in times))

    append("oldest.jsonl", 0)
    builder = StreamBuilder("minutes")
    rows = builder.source(FileSpout(f"{tmp_path}/*.jsonl", event_time="at", follow=True), name="rows")
    rows.window(Tumbling(60), lateness_s=0).count(name="count")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(20)
        append("old.jsonl", 5)
        cluster.advance(15)
        append("old.jsonl", 10)
        cluster.advance(20)
        append("recent.jsonl", 1000, 2000)
        cluster.advance(20)
        assert running.statistics().standstill.endswith("/old.jsonl, which is idle, until any partition has a row.")

        append("old.jsonl", 20)
        cluster.advance(5)
        now = running.statistics()
        assert (now.late, now.components["rows"].event_clock.clock) == (0, 20)
        assert now.components["rows"].event_clock.held_by.endswith("/old.jsonl")
