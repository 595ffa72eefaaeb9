"""Workers sleep, and make a pass only when they are due or woken, while rows arrive at random moments and workers die.

S1 no wake-up is lost: a row is read within the time of gathering, although the spout would read again after 0.5 s
S2 the number of reads is bounded, whatever the rate
S3 a worker without work makes only a few passes a second
S4 sleeping loses no row, and delays no commit, retry or window
S5 a watermark that nothing waits for is updated only a few times a second, but does not stay behind
S6 acks that nothing waits for share a few frames a second, but all arrive

Rows also arrive in the middle of a read, and while the reader says what it waits for. With RAINBAND_LONG there are 200
runs instead of 18.
"""

import os
import select
from collections import Counter
from functools import partial
from math import inf
from random import Random
from types import SimpleNamespace

import pytest

from kit.placed import LONG
from rainband import Bolt, ListState, LocalCluster, State, StatefulBolt, TopologyBuilder, Tumbling, WindowedBolt
from rainband.local import engine
from rainband.sources import Reader, Source, SourceSpout, Wakeup
from rainband.sources.abilities import ReaderAbility
from rainband.worker.host_interface import Surroundings
from rainband.worker.spouts.source_sleep import GATHER_S
from rainband.worker.task_watermarks import REFRESH_S

WORLD = SimpleNamespace()
PASS_S = 0.0001
PROMPT_S = GATHER_S + 0.004  # each call of a spout takes a virtual millisecond


@pytest.fixture(autouse=True)
def sleeping_workers(monkeypatch):
    monkeypatch.setattr(engine, "Surroundings", partial(Surroundings, simulates_wakeups=True))


class Log(Source):
    """Its readers wake the spout by a `call`, by a `descriptor`, or `never`."""

    reads_on_loop = False

    def __init__(self, how, blocking=False):
        self.how, self.blocking = how, blocking

    def partitions(self):
        return list(WORLD.rows)

    def open(self, partition, position):
        WORLD.readers[partition] = reader = LogReader(self, partition, position or 0)
        return reader


class LogReader(Reader, ReaderAbility):
    def __init__(self, source, name, position):
        self.source, self.name, self.position = source, name, position
        self.opened_at = WORLD.clock.now()
        self.pipe = os.pipe2(os.O_NONBLOCK)
        WORLD.descriptors += self.pipe

    def hear(self):
        if self.source.how == "call":
            self.source.context.wake()
        elif self.source.how == "descriptor":
            os.write(self.pipe[1], b"!")

    def read(self, limit):
        WORLD.reads += 1
        if is_readable([self.pipe[0]]):
            os.read(self.pipe[0], 1 << 16)
        rows = WORLD.rows[self.name][self.position : self.position + limit]
        self.position += len(rows)
        WORLD.delays += [WORLD.clock.now() - at for _, at in rows if at > self.opened_at]
        self.race()
        return rows

    def wakeup(self):
        self.race()
        return Wakeup(readable=self.pipe[0]) if self.source.how == "descriptor" else Wakeup()

    def _avoid_waiting(self):
        """A blocking source reads on the loop and on its thread in turns, as PostgresChanges does."""
        return self.source.reads_on_loop and WORLD.random.random() < 0.7

    def race(self):
        if WORLD.random.random() < WORLD.races:
            add_row(self.name)

    def commit(self, position):
        WORLD.committed[self.name] = position


class Keep(StatefulBolt):
    rows = ListState()

    def execute(self, tup):
        self.rows.append(tup["number"])


class Note(Bolt):
    def execute(self, tup):
        WORLD.noted.append((tup.values[0], WORLD.clock.now()))
        if tup.values[0] in WORLD.failing:
            WORLD.failing.remove(tup.values[0])
            raise ValueError("once")


class Count(WindowedBolt):
    outputs = ("n",)
    window = Tumbling(10)
    lateness_s = 0
    n = State(0)

    def execute(self, tup):
        self.n += 1

    def execute_window(self, window):
        self.emit([self.n])


def is_readable(descriptors):
    poll = select.poll()
    for descriptor in descriptors:
        poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(0))


def add_row(name):
    WORLD.rows[name].append((sum(map(len, WORLD.rows.values())), WORLD.clock.now()))
    if name in WORLD.readers:
        WORLD.readers[name].hear()


class Sleepers:
    """Lets time pass as the thread of a LocalCluster does: it makes no pass that nobody has asked for."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.engine = cluster.do(lambda engine: engine)
        self.due_at = 0.0
        self.passes = 0
        self.descriptors = []

    def run(self, seconds):
        clock, hub = WORLD.clock, self.engine.hub
        until = clock.now() + seconds
        while True:
            if hub._is_woken or is_readable(self.descriptors):
                self.due_at = clock.now()
            if self.due_at > until:
                clock.time = max(clock.time, until)
                return
            clock.time = max(clock.time + PASS_S, self.due_at)
            hub._is_woken = False
            self.passes += 1
            self.due_at = self.engine.step(clock.now())
            self.descriptors = self.engine.descriptors()

    def flow(self, rows, gap_s):
        for _ in range(rows):
            add_row(WORLD.random.choice(list(WORLD.rows)))
            self.run(WORLD.random.expovariate(1 / gap_s))


@pytest.fixture
def start():
    clusters = []
    WORLD.descriptors = []

    def start(source, bolt, seed=0, workers=1, partitions=1, config=None, topology=None):
        clusters.append(cluster := LocalCluster(virtual_clock=True, seed=seed, check_values=False))
        rows = {str(number): [] for number in range(partitions)}
        vars(WORLD).update(rows=rows, readers={}, committed={}, delays=[], noted=[], failing=set(), reads=0, races=0)
        WORLD.clock, WORLD.random = cluster.clock, Random(seed)
        spout = SourceSpout(source, outputs=["number", "at"], event_time="at" if isinstance(bolt, Count) else None)
        spout.idle_s = 3
        builder = TopologyBuilder("log", config={"topology.workers": workers, **(config or {})})
        builder.set_spout("rows", spout, parallelism=workers)
        builder.set_bolt("bolt", bolt).global_grouping("rows")
        if isinstance(bolt, Count):
            builder.set_bolt("note", Note()).global_grouping("bolt")
        running, sleepers = cluster.submit(topology or builder.create_topology()), Sleepers(cluster)
        sleepers.run(2)
        return running, sleepers

    yield start
    for cluster in clusters:
        cluster.close()
    for descriptor in WORLD.descriptors:
        os.close(descriptor)


@pytest.mark.parametrize("seed", range(200 if LONG else 18))
def test_no_wake_up_is_lost(start, seed):
    source, has_state = Log(["call", "descriptor"][seed % 2], blocking=seed % 3 == 0), seed % 4 < 2
    if seed % 18 >= 12:
        source.blocking = source.reads_on_loop = True
    running, sleepers = start(source, Keep() if has_state else Note(), seed, 1 + seed % 5 // 3, 1 + seed % 7 // 3)
    random = WORLD.random
    for _ in range(4):
        WORLD.races = random.choice([0, 0.1])
        sleepers.flow(15, random.choice([0.0005, 0.005, 0.05, 0.7]))
        WORLD.races = 0
        sleepers.run(0.05)
        assert max(WORLD.delays) <= PROMPT_S + 0.001 * len(WORLD.rows), "S1"
        if random.random() < 0.4:
            sleepers.cluster.kill_worker("rows")
            sleepers.due_at = 0.0
            sleepers.run(3)
    sleepers.run(3)
    expected = [number for rows in WORLD.rows.values() for number, _ in rows]
    if has_state:
        assert Counter(running.state("bolt")["rows"]) == Counter(expected), "S4"
    else:
        assert {number for number, _ in WORLD.noted} == set(expected), "S4"


def test_the_law_notices_a_source_that_does_not_wake_its_spout(start):
    _, sleepers = start(Log("never"), Note())
    sleepers.flow(15, 0.05)
    sleepers.run(0.6)
    assert len(WORLD.delays) == 15
    assert PROMPT_S * 10 < max(WORLD.delays) < 0.6


@pytest.mark.parametrize("how", ["call", "descriptor"])
def test_reads_are_bounded_at_any_rate(start, how):
    _, sleepers = start(Log(how), Keep())
    for spout in sleepers.engine.running_workers()[0].tracker.spouts.values():
        spout.call_s = 0.0  # or more rows would arrive during each call
    began, WORLD.reads = WORLD.clock.now(), 0
    sleepers.flow(2000, 0.0002)
    assert WORLD.reads <= 3 * (WORLD.clock.now() - began) / GATHER_S, "S2"


@pytest.mark.parametrize("bolt", [Keep, Note, Count])
@pytest.mark.parametrize("workers", [1, 2])
def test_a_worker_without_work_makes_few_passes(start, bolt, workers):
    _, sleepers = start(Log("call"), bolt(), workers=workers, partitions=2)
    sleepers.flow(5, 0.01)
    sleepers.run(20)
    sleepers.passes = 0
    sleepers.run(10)
    assert sleepers.passes <= 10 * (4 + 3 * workers), "S3"


def test_a_single_row_is_read_and_committed_at_once(start):
    _, sleepers = start(Log("call"), Note())
    add_row("0")
    sleepers.run(0.004)
    assert WORLD.delays[0] < 0.001
    assert WORLD.committed == {"0": 1}


@pytest.mark.parametrize("setting", ["topology.max.spout.pending", "topology.executor.receive.buffer.size"])
@pytest.mark.parametrize("bolt", [Keep, Note])
def test_a_spout_that_was_held_back_goes_on_as_soon_as_there_is_room(start, bolt, setting):
    _, sleepers = start(Log("call"), bolt(), config={setting: 2})
    for spout in sleepers.engine.running_workers()[0].tracker.spouts.values():
        spout.call_s = 0.0
    for _ in range(20):
        add_row("0")
    sleepers.run(0.02)
    assert len(WORLD.delays) == 20, "S1"


def test_a_failed_row_is_replayed_when_it_is_due(start):
    def replayed_after(source):
        _, sleepers = start(source, Note())
        WORLD.failing.add(0)
        add_row("0")
        sleepers.run(5)
        (_, first), (_, second) = WORLD.noted
        return second - first

    assert replayed_after(Log("call")) == pytest.approx(replayed_after(Log("call", blocking=True)), abs=0.01)


def test_a_window_closes_in_silence_as_soon_as_without_sleep(start, monkeypatch):
    def closes_at():
        _, sleepers = start(Log("call"), Count())
        add_row("0")
        sleepers.run(30)
        return min([at for _, at in WORLD.noted], default=inf)

    sleeping = closes_at()
    monkeypatch.undo()
    assert sleeping < 30
    assert sleeping == pytest.approx(closes_at(), abs=0.1)


def keeping_rows(workers, has_window):
    builder = TopologyBuilder("log", config={"topology.workers": workers})
    builder.set_spout("rows", SourceSpout(Log("call"), outputs=["number", "at"], event_time="at"), parallelism=workers)
    builder.set_bolt("bolt", Keep()).global_grouping("rows")
    if has_window:
        builder.set_bolt("count", Count()).global_grouping("rows")
        builder.set_bolt("note", Note()).global_grouping("count")
    return builder.create_topology()


def read_without_pace(sleepers):
    """Under a virtual clock, a turn ends after one call, so each row would look like the beginning of a backlog."""
    for worker in sleepers.engine.running_workers():
        for spout in worker.tracker.spouts.values():
            spout.call_s = 0.0


def trickle_until(sleepers, end):
    while WORLD.clock.now() < end:
        for name in WORLD.rows:
            add_row(name)
        sleepers.run(0.02)


@pytest.mark.parametrize(("workers", "has_window"), [(1, False), (1, True), (2, False)])
def test_a_watermark_that_nothing_waits_for_is_updated_seldom(start, workers, has_window):
    _, sleepers = start(Log("call"), Keep(), partitions=2, topology=keeping_rows(workers, has_window))
    tasks = [task for worker in sleepers.engine.running_workers() for task in worker.wiring.stateful.values()]
    (time,) = [task.time for task in tasks if task.emitter.component == "bolt"]
    read_without_pace(sleepers)
    seen = set()
    for _ in range(100):
        trickle_until(sleepers, WORLD.clock.now() + 0.01)
        seen.add(time.input_watermark)
    assert 2 / REFRESH_S / 2 <= len(seen) <= 2 / REFRESH_S * 2, "S5"
    sleepers.run(REFRESH_S + 0.06)
    assert time.input_watermark == WORLD.rows["0"][-1][1], "S5"


@pytest.mark.slow
@pytest.mark.parametrize("is_added", [False, True], ids=["from the start", "added by a deploy"])
@pytest.mark.parametrize("workers", [1, 2])
def test_a_window_closes_with_the_first_rows_behind_its_end(start, workers, is_added):
    _, sleepers = start(Log("call"), Keep(), partitions=2, topology=keeping_rows(workers, not is_added))
    trickle_until(sleepers, WORLD.clock.now() + 0.3)
    if is_added:
        sleepers.cluster.submit(keeping_rows(workers, True), replace=True)
        sleepers.due_at = 0.0
    sleepers.run(2)
    read_without_pace(sleepers)
    for lead_s in (0.3, 0.4):  # so that a periodic update cannot be on time by chance
        end = (WORLD.clock.now() + 1) // 10 * 10 + 10
        while WORLD.clock.now() < end - 1.5:
            trickle_until(sleepers, WORLD.clock.now() + 0.01)
            sleepers.run(1)
        sleepers.run(end - lead_s - WORLD.clock.now())
        trickle_until(sleepers, end + 0.1)
        assert end <= WORLD.noted[-1][1] <= end + 0.02 + PROMPT_S, "S4"


@pytest.mark.parametrize(
    ("bolt", "config", "acks_wait"),
    [(Keep, {}, True), (Keep, {"topology.max.spout.pending": 2}, False), (Count, {}, False), (Note, {}, False)],
    ids=["state", "a pending limit", "a window", "no state"],
)
def test_acks_wait_only_if_nothing_waits_for_them(start, bolt, config, acks_wait):
    _, sleepers = start(Log("call"), bolt(), workers=2, partitions=2, config=config)
    read_without_pace(sleepers)
    workers = sleepers.engine.running_workers()
    unacked_rounds = 0
    for _ in range(40):
        for name in WORLD.rows:
            add_row(name)
        sleepers.run(0.031)
        unacked_rounds += any(worker.tracker.pending_count for worker in workers)
    assert (unacked_rounds > 10) if acks_wait else (unacked_rounds == 0), "S6"
    sleepers.run(0.06)
    assert not any(worker.tracker.pending_count for worker in workers), "S6"
