"""A topology is healthy only while it proves so, and what waits on purpose raises no alarm. In virtual time."""

import asyncio
import math

import pytest

from kit.background import list_own_errors
from rainband import (
    Bolt,
    LatestJoinBolt,
    LocalCluster,
    ManualBolt,
    ReliableSpout,
    Sink,
    Spout,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    WindowedBolt,
)

TICK, TIMEOUT = "topology.tick.tuple.freq.secs", "topology.message.timeout.secs"
NO_TIMEOUTS = {"topology.enable.message.timeouts": False}


class Rows(ReliableSpout):
    """A row each `every_s` seconds, up to `count`. Their times are `start`, and then `step_s` more each."""

    outputs = ("n", "at")
    event_time = "at"
    next = 0

    def __init__(self, every_s=1.0, count=math.inf, start=1000.5, step_s=1.0, idle_s=30.0):
        self.every_s, self.count, self.start, self.step_s, self.idle_s = every_s, count, start, step_s, idle_s

    async def next_tuple(self):
        await asyncio.sleep(self.every_s)
        if self.next < self.count:
            at = None if self.start is None else self.start + self.next * self.step_s
            self.next += 1
            self.emit([self.next, at], message_id=self.next)

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Undated(Rows):
    def event_time(self, values, stream):
        return None


class Forgetful(Spout):
    """It does not emit a failed row again."""

    outputs = ("n",)

    async def next_tuple(self):
        await asyncio.sleep(4)
        self.emit([1], message_id=1)


class Calls(Bolt):
    """Each call takes `call_s`, but that for the row `hangs` never returns."""

    def __init__(self, call_s=0.0, hangs=None, max_in_flight=64):
        self.call_s, self.hangs, self.max_in_flight = call_s, hangs, max_in_flight

    async def execute(self, tup):
        await asyncio.sleep(1e6 if tup["n"] == self.hangs else self.call_s)


class TickHangs(Calls):
    async def tick(self):
        await asyncio.sleep(1e6)


class Refuses(Bolt):
    max_retries = 1000

    def __init__(self, row=None):
        self.row = row

    def execute(self, tup):
        if self.row in (None, tup["n"]):
            raise ValueError("no")


class Forgets(ManualBolt):
    def execute(self, tup):
        if tup["n"] != 3:
            self.ack(tup)


class Keeps(ManualBolt):
    def prepare(self, context):
        self.kept = []

    async def execute(self, tup):
        self.kept.append(tup)

    async def tick(self):
        while self.kept:
            self.ack(self.kept.pop())


class Renews(Keeps):
    async def tick(self):
        for tup in self.kept:
            self.reset_timeout(tup)


class Batches(Bolt):
    def execute_batch(self, tups):
        pass


class Count(StatefulBolt):
    times = State(0)

    def execute(self, tup):
        self.times += 1


class InOrder(Count):
    in_order = True
    lateness_s = 1


class Windows(WindowedBolt):
    lateness_s = 0

    def __init__(self, seconds):
        self.window = Tumbling(seconds)

    def execute_window(self, window):
        pass


class Writes(Sink):
    def __init__(self, write_s, row_s=0):
        self.write_s, self.row_s = write_s, row_s

    async def write(self, tups, batch):
        await asyncio.sleep(self.write_s + self.row_s * len(tups))


def job(spouts, *bolts, config=None):
    """Each bolt reads all spouts. The first is called `bolt`."""
    builder = TopologyBuilder("job", config={"topology.spout.wait.ms": 100, **(config or {})})
    spouts = dict(zip(("rows", "table"), spouts if isinstance(spouts, list) else [spouts], strict=False))
    for name, spout in spouts.items():
        builder.set_spout(name, spout)
    for name, bolt in zip(("bolt", "other"), bolts, strict=False):
        declared = builder.set_bolt(name, bolt)
        for source in spouts:
            declared.fields_grouping(source, ["n"])
    return builder.create_topology()


@pytest.fixture
def cluster(background):
    with LocalCluster(virtual_clock=True, supervisors=1) as made:
        yield made


FAULTS = {
    "one call hangs": (job(Rows(), Calls(hangs=3), Count()), 36, "failing stuck bolt", "a call has not returned"),
    "one call hangs, with a long timeout": (
        job(Rows(), Calls(hangs=3), config={TIMEOUT: 600}), 36, "failing stuck bolt", "a call has not returned",
    ),
    "a tick hangs": (job(Rows(), TickHangs(), config={TICK: 2}), 36, "failing stuck bolt", "a call has not returned"),
    "one row is retried for ever": (job(Rows(0.25), Refuses(3), Count()), 36, "degraded old_rows rows", "trace job"),
    "one row is never acked": (job(Rows(), Forgets()), 40, "degraded trees_fail rows", "1 row of `rows` timed out"),
    "rare rows all fail": (job(Forgetful(), Refuses()), 45, "failing tuples_fail bolt", "No row in `bolt`"),
    "a sink is too slow": (job(Rows(0.5), Writes(4, 0.55)), 70, "degraded growing_queue bolt", "for its writes"),
    "rows have one time": (job(Rows(step_s=0), Windows(3600)), 65, "degraded standstill rows", "nothing newer"),
    "ordered rows have one time": (job(Rows(15, step_s=0), InOrder()), 80, "degraded standstill rows", "been stuck"),
    "rows have one whole minute": (job(Rows(start=0, step_s=0), Windows(10)), 75, "degraded standstill rows", "newer"),
    "rows have no time": (job(Undated(), Windows(60)), 14, "failing standstill rows", "none has advanced its"),
    "a table is silent": (
        job([Rows(), Rows(count=1, idle_s=600)], Windows(10)), 65, "degraded standstill table", "lower idle_s",
    ),
}  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize(("topology", "seconds", "expected", "words"), FAULTS.values(), ids=FAULTS)
def test_a_fault_fails_its_proof(cluster, topology, seconds, expected, words):
    running = cluster.submit(topology)
    cluster.advance(seconds)
    now = running.statistics()
    assert [f"{found.verdict} {found.kind} {found.component}" for found in now.health.findings] == [expected]
    assert words in f"{now.health} {now.diagnosis}"
    assert "Keeping up" not in now.diagnosis.text


HARMLESS = {
    "idle": job(Rows(count=3, idle_s=600), Windows(10), Writes(0)),
    "rare rows": job(Rows(40, step_s=40), Windows(10), Writes(0)),
    "a long window": job(Rows(), Windows(86_400)),
    "dates in windows of a day": job(Rows(start=86_400, step_s=0), Windows(86_400)),
    "a slow tick acks": job(Rows(), Keeps(), config={TICK: 70, TIMEOUT: 100}),
    "tuples are kept without timeouts": job(Rows(), Keeps(), config={TICK: 3600, **NO_TIMEOUTS}),
    "timeouts are reset": job(Rows(), Renews(), config={TICK: 10}),
    "a batch takes a minute": job(Rows(), Batches(), Count(), config={"topology.batch.timeout.ms": 60_000}),
    "calls are meant to be long": job(Rows(5), Calls(45), Count(), config={TIMEOUT: 60}),
    "a backlog is worked off": job(Rows(0.01, count=16), Calls(6, max_in_flight=1), Count()),
    "a slow sink catches up": job(Rows(0.5), Writes(4)),
    "checkpoints are rare": job(Rows(), Writes(8), config={"topology.checkpoint.interval.secs": 65}),
}


@pytest.mark.slow
@pytest.mark.parametrize("topology", HARMLESS.values(), ids=HARMLESS)
def test_waiting_on_purpose_is_healthy(cluster, topology):
    running = cluster.submit(topology)
    for _ in range(20):
        cluster.advance(4)
        assert running.statistics().health.findings == ()


@pytest.mark.slow
def test_a_pause_a_deploy_and_a_rebalance_are_healthy(cluster):
    topology = job([Rows(), Rows(count=1)], Windows(10), Writes(0))
    running = cluster.submit(topology)
    running.wait_running(10)
    steps = (running.deactivate, 70), (running.activate, 35), (lambda: cluster.submit(topology, replace=True), 5)
    for step, seconds in (*steps, (lambda: running.rebalance(workers=2), 5)):
        step()
        for _ in range(seconds // 5):
            cluster.advance(5)
            assert running.statistics().health.findings == ()


def test_a_table_that_holds_the_clock_is_told_its_idle_s(cluster):
    running = cluster.submit(job([Rows(), Rows(count=1)], Windows(10)))
    cluster.advance(15)
    assert "`table` has no new rows, but its idle_s has not elapsed" in running.statistics().standstill


@pytest.mark.parametrize(("window_s", "is_delayed"), [(10, True), (86_400, False)])
def test_a_lull_of_all_spouts_is_reported_only_if_it_delays_a_window(window_s, is_delayed):
    with LocalCluster(virtual_clock=True, supervisors=1) as cluster:  # without the background, whose spout has rows
        running = cluster.submit(job(Rows(count=1), Windows(window_s)))
        cluster.advance(20)
        assert ("lower idle_s" in running.statistics().standstill) == is_delayed


def test_a_bolt_that_may_not_get_more_tasks_is_not_told_to(cluster):
    running = cluster.submit(job(Rows(0.1), Calls(0.5, max_in_flight=2), config={"topology.max.task.parallelism": 1}))
    cluster.advance(8)
    assert running.statistics().diagnosis.cure == "Raise its max_in_flight, which is 2."


class Adjusts(StatefulBolt):
    outputs = ("n",)
    lateness_s = 0

    def execute(self, tup):
        if tup.component == "rows":
            self.set_timer(tup.time + 600)
            self.emit([tup["n"]])

    def on_timer(self, at, name):
        pass


class AdjustsOnTheSide(Adjusts):
    side_inputs = ("window",)


class EmittingWindows(Windows):
    outputs = ("n",)


@pytest.mark.parametrize("bolt", [Adjusts(), AdjustsOnTheSide()], ids=["main", "side"])
def test_bolts_that_wait_for_each_other_are_warned_of_and_failing(cluster, bolt):
    builder = TopologyBuilder("job", config={"topology.spout.wait.ms": 100})
    builder.set_spout("rows", Rows(count=3))
    builder.set_bolt("adjusts", bolt).global_grouping("rows").global_grouping("window")
    builder.set_bolt("window", EmittingWindows(1)).global_grouping("adjusts")
    topology = builder.create_topology()
    running = cluster.submit(topology)
    cluster.advance(14)
    health = running.statistics().health
    is_stuck = not bolt.side_inputs
    assert sum("side_inputs" in warning for warning in topology.warnings) == is_stuck
    assert [(finding.verdict, "side_inputs" in finding.cure) for finding in health.findings] == [
        ("failing", True)
    ] * is_stuck


class Joined(LatestJoinBolt):
    outputs = ("n",)
    table = "table"

    def match(self, tup, row):
        self.emit([tup["n"]])


@pytest.mark.slow
@pytest.mark.parametrize("workers", [1, 3])
def test_a_table_that_never_catches_up_is_named_with_its_idle_s(cluster, workers):
    running = cluster.submit(job([Rows(count=3), Rows(5)], Joined(), config={"topology.workers": workers}))
    cluster.advance(15)
    (notice,) = list_own_errors(running)
    assert "If `table` is a live feed, set its idle_s" in notice.error
    assert "If `table` is a live feed, set its idle_s" in running.statistics().standstill
    assert running.statistics().health.findings == ()  # it may be loading
    cluster.advance(50)
    (finding,) = running.statistics().health.findings
    assert (finding.verdict, finding.component) == ("degraded", "table")
    assert "idle_s" in finding.text


class Backlog(Rows):
    def open(self, context):
        self.lag = context.metrics.gauge("lag")

    async def next_tuple(self):
        self.lag.set(self.count - self.next)
        await super().next_tuple()


@pytest.mark.slow
def test_a_table_that_is_loading_in_another_worker_gets_no_notice(cluster):
    running = cluster.submit(job([Rows(count=3), Backlog(count=16)], Joined(), config={"topology.workers": 3}))
    cluster.advance(14)
    assert running.statistics().components["bolt"].emitted == 0
    cluster.advance(6)
    assert running.statistics().components["bolt"].emitted == 3
    assert not list_own_errors(running)
