"""Silence makes no backlog late, a source that is far ahead waits, and a row from the future harms no other."""

from random import Random

import pytest

from rainband import JoinBolt, LocalCluster, ReliableSpout, State, StatefulBolt, TopologyBuilder, Tumbling, WindowedBolt
from rainband.state.backend.tables import Call, ValueTable
from rainband.worker.watermarks import progress


class Fed(ReliableSpout):
    outputs = ("key", "at", "n")
    event_time = "at"
    idle_s = 1

    def __init__(self, *rows):
        self.rows = list(rows)

    def next_tuple(self):
        if self.rows:
            key, at = self.rows.pop(0)
            self.emit([key, at, 1], message_id=(key, at))


class Sum(WindowedBolt):
    outputs = ("key", "at", "n")
    lateness_s = 0
    n = State(0)

    def __init__(self, size_s):
        self.window = Tumbling(size_s)

    def execute(self, tup):
        self.n += tup["n"]

    def execute_window(self, window):
        self.emit([*self.key, window.start, self.n])


def after_silence(builder, backlog, *components):
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(15)
        running.instances("rows")[0].rows += backlog
        cluster.advance(10)
        late = [(name, letter[2][1]) for name in components for letter in running.emitted(name, "late")]
        return sorted(running.emitted(components[-1])), late


@pytest.mark.slow
@pytest.mark.parametrize("workers", [1, 3])
def test_a_backlog_is_late_only_for_what_the_bolt_or_one_below_has_closed(workers):
    builder = TopologyBuilder("t", config={"topology.workers": workers})
    builder.set_spout("rows", Fed(("a", 0)))
    builder.set_bolt("small", Sum(1), parallelism=2).fields_grouping("rows", ["key"])
    builder.set_bolt("large", Sum(4)).fields_grouping("small", ["key"])
    found, late = after_silence(builder, [("b", 2), ("a", 4), ("a", 4.5), ("b", 7), ("a", 9)], "small", "large")
    assert found == [("a", 0, 1), ("a", 4, 2), ("a", 8, 1), ("b", 4, 1)]
    assert late == [("small", 2)]


class Pairs(JoinBolt):
    outputs = ("left", "right")
    left, right = "busy", "rows"
    within_s = (0, 1000)
    lateness_s = 0

    def match(self, left, right):
        self.emit([left.time, right.time])


@pytest.mark.slow
def test_the_backlog_of_one_side_of_a_join_finds_its_matches():
    busy = Fed(("a", 1), ("b", 500))
    busy.idle_s = 1000
    builder = TopologyBuilder("t")
    builder.set_spout("busy", busy)
    builder.set_spout("rows", Fed())
    builder.set_bolt("join", Pairs()).fields_grouping("busy", ["key"]).fields_grouping("rows", ["key"])
    assert after_silence(builder, [("a", 5)], "join") == ([(1, 5)], [])


class Once(StatefulBolt):
    outputs = ("at",)
    in_order = True
    lateness_s = 1
    seen = State(False, ttl_s=3)

    def execute(self, tup):
        if not self.seen:
            self.seen = True
            self.emit([tup.time])


def test_a_backlog_finds_the_state_of_its_time():
    builder = TopologyBuilder("t")
    builder.set_spout("rows", Fed(("a", 0)))
    builder.set_bolt("once", Once()).fields_grouping("rows", ["key"])
    assert after_silence(builder, [("a", 2), ("a", 4)], "once") == ([(0,), (4,)], [])


class Priced(StatefulBolt):
    outputs = ("at", "rate")
    in_order = True
    lateness_s = 0
    rate = State(0, shared=True)

    def execute(self, tup):
        if tup.component == "rates":
            self.rate = tup["key"]
        else:
            self.emit([tup.time, self.rate])


def test_in_order_with_only_shared_state_takes_any_grouping():
    builder = TopologyBuilder("t")
    builder.set_spout("rates", Fed((7, 0), (8, 2)))
    builder.set_spout("rows", Fed(("a", 1), ("b", 3)))
    builder.set_bolt("priced", Priced(), parallelism=2).shuffle_grouping("rows").all_grouping("rates")
    assert after_silence(builder, [], "priced") == ([(1, 7), (3, 8)], [])


def test_after_an_outage_the_first_partition_gives_the_others_a_moment():
    spout = progress.SpoutProgress(30)
    spout.expect(["a", "b"], 0)
    spout.emitted(10, "a", 0, None)
    spout.emitted(5, "b", 0, None)
    assert spout.when_silent() == 10
    spout.emitted(900, "a", 900, None)
    assert spout.watermark == 5
    spout.must_wait(progress.END, progress.END, 901)
    assert spout.watermark == 900


def test_a_source_waits_while_many_of_its_rows_are_ahead_of_a_backlog():
    spout = progress.SpoutProgress(30)
    assert not spout.must_wait(0, 9000, 0)
    spout.emitted(100, "", 0, None, rows=progress.LEAD_ROWS_MAX)
    assert not spout.must_wait(0, 9000, 0)
    spout.emitted(9900, "", 0, None, rows=progress.LEAD_ROWS_MAX)
    assert spout.must_wait(99, 9000, 0)
    assert not spout.must_wait(100, 9000, 0)
    spout.emitted(9901, "", 0, None, rows=progress.LEAD_ROWS_MAX)
    assert not spout.must_wait(9000, 9000, 0), "the other has no backlog"


@pytest.mark.parametrize("ends", [True, False])
def test_a_partition_that_is_ahead_waits_until_the_slow_one_ends_or_is_silent(ends):
    spout = progress.SpoutProgress(30)
    spout.expect(["slow", "fast"], 0)
    spout.must_wait(progress.END, progress.END, 0)
    spout.emitted(10, "slow", 0, None, rows=60_000)
    spout.emitted(500, "fast", 0, None, rows=60_000)
    spout.must_wait(progress.END, progress.END, 20)
    assert (spout.is_ahead("fast"), spout.is_ahead("slow")) == (True, False)
    if ends:
        spout.forget("slow")
    spout.must_wait(progress.END, progress.END, 21 if ends else 31)
    assert not spout.is_ahead("fast")


@pytest.mark.parametrize("workers", [1, 3])
def test_a_spout_that_has_waited_goes_on_and_was_not_silent(workers):
    slow = Fed(("a", 0))
    slow.idle_s = 1000
    builder = TopologyBuilder("t", config={"topology.workers": workers})
    builder.set_spout("slow", slow)
    builder.set_spout("fast", Fed())
    builder.set_bolt("sum", Sum(10)).global_grouping("slow").global_grouping("fast")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(0.5)
        (fast,) = running.instances("fast")
        topology_id = running.summary().topology_id
        for _, worker in cluster.do(lambda engine: list(engine.workers(topology_id))):
            for task in worker.wiring.tasks.values():
                if task.instance is fast:  # as if it had read that many
                    task.runner.emitter.progress.emitted(5, "", cluster.now, None, rows=60_000)
        cluster.advance(0.1)
        fast.rows.append(("b", 6))
        cluster.advance(5)
        assert fast.rows
        running.instances("slow")[0].rows.append(("a", 50))
        cluster.advance(0.5)
        assert not fast.rows
        assert (running.statistics().components["sum"].late, running.errors()) == (0, ())


def test_a_row_from_the_future_neither_resets_state_nor_keeps_it():
    call = Call("bolt")
    call.future_from = 1000.0
    table = ValueTable("n", call, 0, 10.0, False)
    for key, time in [("a", 1.0), ("a", 2000.0), ("b", 3.0)]:
        call.begin(key, time)
        table.assign(None, table.read(None) + 1)
        call.commit()
    assert table.shown("a") == 2
    table.expire(30.0)
    assert table.rows.size == 0


@pytest.mark.parametrize("seed", range(5))
def test_the_heap_of_partitions_finds_what_a_scan_finds(seed):
    dice = Random(seed)
    spout = progress.SpoutProgress(idle_s=20, unread=lambda: {"0", "1"})
    for now in map(float, range(400)):
        name, action = str(dice.randrange(12)), dice.randrange(10)
        if action == 0:
            spout.expect([name], now)
        elif action <= 2:
            spout.forget(name)
        elif action == 3 and dice.random() < 0.1:
            spout.restore(spout.saved(now, now), now, now)
        else:
            spout.emitted(now + dice.randint(-30, 30), name, now, None)
        assert spout._behind(now) == spout._behind_among_all(now)
