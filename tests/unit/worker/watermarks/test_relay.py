"""Workers exchange watermarks through a hub, over links that keep their own order but overtake each other."""

from collections import defaultdict, deque
from random import Random

import pytest

from kit.timed_rows import timed_rows
from rainband import Tumbling
from rainband.errors import WireError
from rainband.streams import StreamBuilder
from rainband.worker.watermarks.exchange import RESTORED, WatermarkExchange
from rainband.worker.watermarks.progress import END, Reading
from rainband.worker.watermarks.relay import PROMPT_S, RELAYED, REPORT_S, ROUTINE_S

STEP_S = 0.005
LATENESS_S = 3


def windowed_plan():
    builder = StreamBuilder("visits")
    rows = builder.source(timed_rows([], event_time="n"), name="rows")
    counts = rows.key_by("key").window(Tumbling(1), lateness_s=LATENESS_S).count(name="count")
    counts.key_by(lambda window: 0).window(Tumbling(10), lateness_s=0).count(name="total")
    return builder.create_topology().plan


class Workers:
    def __init__(self, count):
        plan = windowed_plan()
        self.addresses = frozenset(f"w{number:02}" for number in range(count))
        self.exchanges = {address: WatermarkExchange(plan, address) for address in sorted(self.addresses)}
        self.readings = dict.fromkeys(self.exchanges, Reading(0.0))
        self.waits_for = {}
        self.links = defaultdict(deque)
        self.messages = 0
        self.now = 0.0
        for exchange in self.exchanges.values():
            exchange.place(lambda _: self.addresses, self.addresses)
        self.run(1)

    def step(self, is_open=lambda: True):
        self.now += STEP_S
        for address, exchange in self.exchanges.items():
            peers = sorted(self.addresses - {address})
            readings = {RESTORED: [Reading(END)], "rows": [self.readings[address]]}
            self.send(address, peers, exchange.say(readings, self.now))
            if (relay := exchange.relay) is not None:
                thresholds = exchange.thresholds_for(*self.waits_for.get(address, ("count", END)))
                self.send(address, peers if address == relay.hub else [relay.hub], relay.step(thresholds, self.now))
        for (sender, receiver), link in self.links.items():
            while link and is_open():
                self.exchanges[receiver].hear(sender, link.popleft())

    def send(self, sender, receivers, message):
        for receiver in receivers if message else ():
            self.links[sender, receiver].append(message)
            self.messages += 1

    def run(self, seconds):
        for _ in range(round(seconds / STEP_S)):
            self.step()

    def advance_all(self, watermark):
        self.readings = dict.fromkeys(self.readings, Reading(watermark))

    def known_watermarks(self):
        return {exchange.sources["rows"].combined.watermark for exchange in self.exchanges.values()}


@pytest.mark.parametrize("count", [4, 8])
def test_messages_grow_linearly_with_workers(count):
    workers = Workers(count)
    workers.waits_for["w00"] = ("count", 1000.0)
    workers.messages = 0
    for number in range(1, 11):
        workers.advance_all(number)
        workers.run(0.1)
    assert workers.messages <= (count - 1) * (10 + 1 / ROUTINE_S + 1)
    workers.run(ROUTINE_S)
    assert workers.known_watermarks() == {10}


def test_three_workers_tell_each_other_at_once():
    workers = Workers(3)
    for number in 1, 2:
        workers.advance_all(number)
        workers.step()
        assert workers.known_watermarks() == {number}


@pytest.mark.parametrize("bolt", ["count", "total"])
def test_a_watermark_that_a_task_waits_for_is_passed_on_promptly(bolt):
    workers = Workers(4)
    workers.waits_for["w01"] = (bolt, 10.0)
    workers.advance_all(1)
    workers.run(ROUTINE_S + 2 * STEP_S)
    known = []
    for watermark in 9, 10.5, 10.5 + LATENESS_S:
        workers.advance_all(watermark)
        workers.run(REPORT_S + PROMPT_S + STEP_S)
        known.append(workers.exchanges["w01"].sources["rows"].combined.watermark)
    assert (known[0], known[-1]) == (1, 10.5 + LATENESS_S)


def test_a_wanted_watermark_reaches_all_workers_in_few_messages():
    workers = Workers(6)
    workers.messages = 0
    for exchange in workers.exchanges.values():
        exchange.want("count", 5.0)
    workers.exchanges["w00"].want("total", 7.0)
    workers.run(REPORT_S + PROMPT_S + STEP_S)
    assert {(each.bolts["count"].wanted, each.bolts["total"].wanted) for each in workers.exchanges.values()} == {(5, 7)}
    assert workers.messages <= 3 * 5


@pytest.mark.parametrize("seed", range(5))
def test_no_report_replaces_a_newer_one(seed):
    """A source goes back when one of its tasks wakes up. An advance that the hub still has must not undo that."""
    rng = Random(seed)
    workers = Workers(4)
    history = {address: [reading] for address, reading in workers.readings.items()}
    known_index = defaultdict(int)
    for _ in range(200):
        address = rng.choice(sorted(history))
        watermark = history[address][-1].watermark + rng.choice([1, 1, 1, 1, -3]) * rng.random()
        workers.readings[address] = Reading(watermark, is_idle=rng.random() < 0.1)
        history[address].append(workers.readings[address])
        workers.step(lambda: rng.random() < 0.2)
        for receiver, exchange in workers.exchanges.items():
            for sender, reading in exchange.sources["rows"].heard.items():
                index = history[sender].index(reading)
                assert index >= known_index[receiver, sender]
                known_index[receiver, sender] = index
    workers.run(2 * ROUTINE_S)
    for exchange in workers.exchanges.values():
        assert exchange.sources["rows"].heard == workers.readings


def test_a_damaged_message_is_refused():
    with pytest.raises(WireError, match="bad watermarks"):
        Workers(4).exchanges["w00"].hear("w01", RELAYED + b"\x93\x01")
