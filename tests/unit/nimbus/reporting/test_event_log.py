"""What the log of Nimbus says of each command."""

from __future__ import annotations

from kit.clusters import WALL, heartbeat, word_count
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.reporting import event_log
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.requests import Activate, Deactivate, GetTopology, Kill, Rebalance, Request, Submit


class Told:
    """A Nimbus and its log."""

    def __init__(self) -> None:
        self.nimbus = NimbusCore(MemoryStore(), MemoryBlobs(), {}, 0.0, require_bundle=False)

    def by(self, request: Submit | Kill | Rebalance | Activate | Deactivate) -> str:
        response = self.nimbus.handle(request, 0.0, WALL)
        return event_log.command_line(request, response, self.nimbus.handle(GetTopology(request.name), 0.0, WALL))

    def submit(self, name: str, workers: int) -> str:
        return self.by(Submit(name, word_count(name, workers).encode()))


def test_each_command_is_one_line() -> None:
    told = Told()
    told.nimbus.handle(heartbeat(), 0.0, WALL)
    assert told.submit("wc", 2) == "wc-1-1700000000 submitted: 2 workers, 5 executors, ACTIVE"
    assert told.by(Deactivate("wc")) == "wc-1-1700000000 deactivated"
    assert told.by(Activate("wc")) == "wc-1-1700000000 activated"
    moved = "wc-1-1700000000 rebalanced to 1 worker, count=1: will move when nothing is pending, within 5.0 s"
    assert told.by(Rebalance("wc", 5.0, 1, {"count": 1})) == moved
    assert told.by(Kill("wc")) == "wc-1-1700000000 killed: will stop when nothing is pending, within 30.0 s"


def test_what_waits_for_slots_says_so_and_is_gone_at_once() -> None:
    told = Told()
    assert told.submit("wc", 1) == "wc-1-1700000000 submitted: 1 worker, 5 executors, WAITING; needs 1 slot, 0 free"
    assert told.by(Kill("wc")) == "wc-1-1700000000 killed: will stop when nothing is pending"


def test_questions_and_refusals_are_no_lines() -> None:
    told = Told()
    question: Request = GetTopology("wc")
    assert event_log.command_line(question, *2 * (told.nimbus.handle(question, 0.0, WALL),)) == ""
    assert told.by(Kill("nobody")) == ""


def test_what_happens_without_a_command_is_told_too() -> None:
    nimbus = NimbusCore(MemoryStore(), MemoryBlobs(), {}, 0.0, require_bundle=False)
    nimbus.handle(heartbeat("a", ports=(6700,)), 0.0, WALL)
    nimbus.handle(heartbeat("b", ports=(6700, 6701)), 9.0, WALL)
    nimbus.handle(Submit("wc", word_count("wc", 2).encode()), 9.0, WALL)
    assert nimbus.news.take() == [
        "supervisor a at 127.0.0.1 has joined with 1 slot",
        "supervisor b at b.test has joined with 2 slots",
    ]
    for now in (19.0, 29.0):
        nimbus.handle(heartbeat("b", ports=(6700, 6701)), now, WALL)
    nimbus.tick(31.0)
    assert nimbus.news.take() == [
        "supervisor a has been silent for 30 s and is considered dead",
        "wc-1-1700000000 has new placements: leaves a:6700, gets b:6701",
    ]
    assert nimbus.news.take() == []


def test_a_worker_that_does_not_come_up_is_told() -> None:
    nimbus = NimbusCore(MemoryStore(), MemoryBlobs(), {"nimbus.task.launch.secs": 9}, 0.0, require_bundle=False)
    for name in "ab":
        nimbus.handle(heartbeat(name, ports=(6700,)), 0.0, WALL)
    nimbus.handle(Submit("wc", word_count("wc", 1).encode()), 0.0, WALL)
    nimbus.tick(2.0)
    nimbus.news.take()
    for second in range(3, 20):
        for name in "ab":
            nimbus.handle(heartbeat(name, ports=(6700,)), float(second), WALL)
        nimbus.tick(float(second))
    assert nimbus.news.take() == [
        "wc-1-1700000000 has new placements: leaves a:6700, gets b:6700",
        "wc-1-1700000000 has left a:6700, where its worker did not start within 9 s",
    ]


def test_no_more_slots_are_left_than_can_be_replaced() -> None:
    nimbus = NimbusCore(MemoryStore(), MemoryBlobs(), {"nimbus.task.launch.secs": 9}, 0.0, require_bundle=False)
    for second in range(15):
        nimbus.handle(heartbeat("a", ports=range(6700, 6705)), float(second), WALL)
        if second == 0:
            nimbus.handle(Submit("wc", word_count("wc", 3).encode()), 0.0, WALL)
        nimbus.tick(float(second))
    assert sum("did not start" in line for line in nimbus.news.take()) == 2
