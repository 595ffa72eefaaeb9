"""A ManualBolt in a stateful topology: saved tuples, retries and timeouts, and calls as transactions."""

from functools import partial

import pytest

from rainband import (
    LocalCluster,
    ManualBolt,
    ReliableSpout,
    Sink,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    Tuple,
    WindowedBolt,
    drive_topology,
)
from rainband.cli.local.stopped_line import FAILED_TUPLES_S, StoppedLine
from rainband.cli.text.monitor_text import components
from rainband.errors import InvalidTopology, NotReached
from rainband.sinks import SqlSink
from rainband.sources import IterableSpout
from rainband.worker.bolts.manual.held_tuples import HeldTuple, HeldTuples

pytestmark = pytest.mark.slow

TICKS = {"topology.tick.tuple.freq.secs": 1}
TIMEOUT_S = 3


class Outside:
    """What the components share with the test. They are pickled, so they refer to this class."""

    limit = 0
    is_down = False
    batches = {}


class Numbers(ReliableSpout):
    """Emits one number per call, as far as the test allows."""

    outputs = ("n",)

    def __init__(self, end):
        self.end = end
        self.n = 0

    def next_tuple(self):
        if self.n == self.end:
            self.finish()
        elif self.n < Outside.limit:
            self.emit([self.n], message_id=self.n)
            self.n += 1

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


class DatedNumbers(Numbers):
    event_time = "n"


class Keep(Sink):
    def write(self, tups, batch):
        Outside.batches[batch] = [tup["n"] for tup in tups]


class Batcher(ManualBolt):
    outputs = ("n",)

    def __init__(self, size=1000):
        self.size = size
        self.batch = []
        self.has_raised = False

    def execute(self, tup):
        self.batch.append(tup)
        if len(self.batch) >= self.size:
            self.flush()

    def flush(self):
        batch, self.batch = self.batch, []
        for tup in batch:
            self.settle(tup)

    def settle(self, tup):
        self.emit([tup["n"]], anchors=tup)
        self.ack(tup)

    def raise_once(self):
        if not self.has_raised:
            self.has_raised = True
            raise ConnectionError("down for one call")


class Ticking(Batcher):
    def tick(self):
        self.flush()


class Patient(Batcher):
    def tick(self):
        for tup in self.batch:
            self.reset_timeout(tup)


class Ending(Batcher):
    def on_end(self):
        self.flush()


class Window(WindowedBolt):
    outputs = ("n",)
    lateness_s = 0

    def __init__(self, seconds):
        self.window = Tumbling(seconds)

    def execute_window(self, window):
        self.emit([sum(tup["n"] for tup in window.tuples)])


def chain(*bolts, end=None, spout=Numbers, timeout_s=TIMEOUT_S):
    """The spout, the bolts `b0`, `b1` ..., and a sink, on two workers."""
    builder = TopologyBuilder("numbers", {"topology.workers": 2, "topology.message.timeout.secs": timeout_s})
    builder.set_spout("numbers", spout(end))
    source = "numbers"
    for index, bolt in enumerate(bolts):
        builder.set_bolt(f"b{index}", bolt, config=TICKS if hasattr(bolt, "tick") else None).global_grouping(source)
        source = f"b{index}"
    builder.set_bolt("keep", Keep()).global_grouping(source)
    return builder.create_topology()


@pytest.fixture
def cluster():
    Outside.limit = 10
    Outside.is_down = False
    Outside.batches = {}
    with LocalCluster(virtual_clock=True, seed=1, raise_errors=False) as cluster:
        yield cluster


def written():
    return sorted(n for batch in Outside.batches.values() for n in batch)


def letters_of(running):
    return sorted(letter.values["n"] for letter in running.dead_letters().letters)


def reports_of(running):
    return "\n".join(error.error for error in running.errors())


def test_held_tuples_survive_a_crash_and_a_deploy_that_does_not_wait_for_them(cluster):
    topology = chain(Batcher(20), end=20, timeout_s=300)
    cluster.submit(topology)
    cluster.advance(3)
    cluster.kill_worker("b0")
    cluster.advance(3)
    began = cluster.clock.now()
    running = cluster.submit(topology, replace=True)
    assert cluster.clock.now() - began < 10
    Outside.limit = 20
    running.wait_drained(30)
    assert written() == list(range(20))
    assert reports_of(running) == ""


class FailsSeven(Ticking):
    max_retries = 2

    def settle(self, tup):
        if tup["n"] == 7 or Outside.is_down:
            self.fail(tup)
        else:
            super().settle(tup)


def test_a_failed_tuple_is_reported_retried_and_dead_lettered(cluster):
    running = cluster.submit(chain(FailsSeven(), end=10))
    running.wait_drained(60)
    assert written() == [0, 1, 2, 3, 4, 5, 6, 8, 9]
    assert [(letter.values["n"], letter.retries) for letter in running.dead_letters().letters] == [(7, 2)]
    assert "has called fail()" in reports_of(running)


def test_failed_tuples_wait_out_an_outage(cluster):
    Outside.limit = 30
    Outside.is_down = True
    running = cluster.submit(chain(FailsSeven(), end=30))
    cluster.advance(15)
    Outside.is_down = False
    running.wait_drained(60)
    assert (len(written()), letters_of(running)) == (29, [7])


class Forgets(ManualBolt):
    outputs = ("n",)
    max_retries = 1

    def execute(self, tup):
        pass


def test_each_timeout_uses_up_a_retry_however_many_tuples_time_out(cluster):
    Outside.limit = 30
    running = cluster.submit(chain(Forgets(), end=30))
    running.wait_drained(4 * TIMEOUT_S)
    assert letters_of(running) == list(range(30))
    assert "neither acked nor failed within 3 s" in reports_of(running)
    assert "an emit can be repeated" in reports_of(running)


def test_nothing_times_out_while_the_topology_is_paused(cluster):
    running = cluster.submit(chain(Forgets()))
    cluster.advance(1)
    running.deactivate()
    cluster.advance(3 * TIMEOUT_S)
    assert (running.statistics().components["b0"].held, reports_of(running)) == (10, "")


def test_held_tuples_keep_bounded_input_from_draining_and_are_shown(cluster):
    running = cluster.submit(chain(Patient(), end=10))
    with pytest.raises(NotReached):
        running.wait_drained(3 * TIMEOUT_S)
    statistics = running.statistics()
    assert (statistics.drained, statistics.components["b0"].held, reports_of(running)) == (False, 10, "")
    assert "HELD" in components(statistics, 120)
    oldest = running.trace().rows[0]
    assert oldest.component == "b0"
    assert "n=0" in oldest.message_id
    assert [place.why for place in oldest.waits_for] == [
        "held by the bolt, which has neither acked nor failed it, nor 9 more"
    ]


class Partners(Numbers):
    """The late side of a join. Its rows have 1 MB, so that 32 of them fill a retry buffer."""

    outputs = ("n", "text")

    def __init__(self, end, is_late):
        super().__init__(end)
        self.is_late = is_late

    def next_tuple(self):
        if self.is_late and Outside.is_down:
            return
        if self.n == self.end:
            self.finish()
        else:
            self.emit([self.n, "x" * 2**20], message_id=self.n)
            self.n += 1


class Join(ManualBolt):
    """Fails what it holds at every third tick."""

    outputs = ("n",)

    def prepare(self, context):
        self.waiting = {}
        self.ticks = 0

    def execute(self, tup):
        partner = self.waiting.pop(tup["n"], None)
        if partner is None:
            self.waiting[tup["n"]] = tup
            return
        self.emit([tup["n"]], anchors=[tup, partner])
        self.ack(tup)
        self.ack(partner)

    def tick(self):
        self.ticks += 1
        while self.waiting and self.ticks % 3 == 0:
            self.fail(self.waiting.popitem()[1])


def joined(**spouts):
    builder = TopologyBuilder("numbers", {"topology.checkpoint.interval.secs": 10})
    join = builder.set_bolt("join", Join(), config=TICKS)
    for name, spout in spouts.items():
        builder.set_spout(name, spout)
        join.global_grouping(name)
    builder.set_bolt("keep", Keep()).global_grouping("join")
    return builder.create_topology()


def watch_like_a_local_run(cluster, running, seconds):
    """Return why `rainband local` would have ended in that time, or ""."""
    stopped = StoppedLine()
    for _ in range(int(seconds)):
        cluster.advance(1)
        stopped.update(running.statistics(), running.errors(), cluster.now)
        if stopped.reason:
            break
    return stopped.reason


def test_a_join_reads_its_late_side_however_many_tuples_it_has_failed(cluster):
    Outside.is_down = True
    running = cluster.submit(joined(early=Partners(40, is_late=False), late=Partners(40, is_late=True)))
    assert watch_like_a_local_run(cluster, running, 20) == ""
    assert running.statistics().components["join"].outage_kind == "failed_tuples"
    Outside.is_down = False
    running.wait_drained(60)
    assert (written(), letters_of(running)) == (list(range(40)), [])


def test_a_bolt_with_one_input_is_held_back_by_its_failed_tuples_and_gets_a_notice(cluster):
    running = cluster.submit(joined(early=Partners(40, is_late=False)))
    cluster.advance(10)
    assert "subscribe to each side separately" in reports_of(running)


def test_a_local_run_ends_for_a_join_only_when_no_partner_can_come(cluster):
    Outside.limit = 20
    running = cluster.submit(joined(early=Numbers(20), late=Numbers(0)))
    assert watch_like_a_local_run(cluster, running, FAILED_TUPLES_S - 1) == ""
    assert "the input has ended" in watch_like_a_local_run(cluster, running, FAILED_TUPLES_S + 2)


class Calls(Ticking):
    max_retries = 1

    def __init__(self, error):
        super().__init__()
        self.error = error

    def settle(self, tup):
        if Outside.is_down:
            raise self.error("refused")
        super().settle(tup)


def test_tuples_that_time_out_in_an_outage_wait_for_its_end(cluster):
    Outside.limit = 30
    Outside.is_down = True
    running = cluster.submit(chain(Calls(ConnectionError), end=30, timeout_s=8))
    assert watch_like_a_local_run(cluster, running, 40) == ""
    Outside.is_down = False
    running.wait_drained(60)
    assert (written(), letters_of(running)) == (list(range(30)), [])


class GivesUp(Calls):
    gives_up_on = (ConnectionError,)


class ForgetsAndRaisesOnce(Forgets, Batcher):
    def tick(self):
        self.raise_once()


@pytest.mark.parametrize("bolt", [Calls(ValueError), GivesUp(ConnectionError), ForgetsAndRaisesOnce()], ids=type)
def test_timeouts_still_count_without_an_outage(cluster, bolt):
    Outside.limit = 30
    Outside.is_down = True
    running = cluster.submit(chain(bolt, end=30))
    running.wait_drained(6 * TIMEOUT_S)
    assert letters_of(running) == list(range(30))


class Waits(Patient):
    def tick(self):
        if Outside.is_down:
            super().tick()
        else:
            self.flush()


def test_a_task_takes_no_input_while_its_unacked_tuples_fill_the_limit(cluster):
    Outside.limit = 200
    Outside.is_down = True
    config = {"topology.executor.held.bytes": 5120, "topology.executor.receive.buffer.size": 4}
    running = cluster.submit(chain(Waits(), end=200), config=config)
    cluster.advance(5)
    assert 20 <= running.statistics().components["b0"].held <= 24
    assert "topology.executor.held.bytes" in reports_of(running)
    Outside.is_down = False
    running.wait_drained(60)
    assert (written(), letters_of(running)) == (list(range(200)), [])


@pytest.mark.parametrize(
    ("make_value", "size"),
    [
        (lambda n: "x" * 100_000 if n == 7 else None, 100_000),
        (lambda n: b"x" * 1000, 100_000),
        (lambda n: {"lines": ["x" * 1000] * 5}, 500_000),
    ],
    ids=["a rare text", "bytes", "nested"],
)
def test_the_size_of_held_tuples_is_estimated_and_given_back(make_value, size):
    tuples = HeldTuples(TIMEOUT_S, TIMEOUT_S, bytes_max=size, now=0.0)
    for n in range(100):
        tuples.add(HeldTuple(Tuple.of([n, make_value(n)], ["n", "value"])), 0.0)
    assert size < tuples.bytes < 1.3 * size
    for held in list(tuples.unfinished):
        tuples.finish(held)
    assert tuples.bytes == 0


class Recalls(Patient):
    def execute(self, tup):
        Outside.batches.setdefault("given", []).append(tup["n"])
        super().execute(tup)


def test_large_held_tuples_come_back_in_order_from_files_that_have_left_the_memory(cluster, monkeypatch):
    monkeypatch.setattr("rainband.local.spilled_files.MEMORY_BYTES", 0)
    topology = chain(Recalls(), end=30, spout=partial(Partners, is_late=False))
    cluster.submit(topology)
    cluster.advance(3)
    cluster.kill_worker("b0")
    cluster.advance(3)
    cluster.submit(topology, replace=True)
    cluster.advance(3)
    assert Outside.batches["given"] == 3 * list(range(30))


class RaisesAfterItsAcks(Ticking):
    def flush(self):
        if self.batch:
            super().flush()
            self.raise_once()


class RaisesAndKeepsItsBatch(Ticking):
    def flush(self):
        for tup in self.batch:
            self.emit([tup["n"]], anchors=tup)
        for tup in self.batch:
            self.ack(tup)
        if self.batch:
            self.raise_once()
        self.batch = []


class RaisesInABatch(RaisesAndKeepsItsBatch):
    execute = ManualBolt.execute

    def execute_batch(self, tups):
        self.batch += tups
        self.flush()


class RaisesInTheMailbox(Batcher):
    def prepare(self, context):
        self.mailbox = context.mailbox()

    def execute(self, tup):
        self.mailbox.call(self.answer, tup)

    def answer(self, tup):
        self.settle(tup)
        self.raise_once()


@pytest.mark.parametrize(
    "bolt",
    [
        RaisesAfterItsAcks(),
        RaisesAfterItsAcks(1),
        RaisesAfterItsAcks(4),
        RaisesAndKeepsItsBatch(),
        RaisesAndKeepsItsBatch(4),
        RaisesInABatch(),
        RaisesInTheMailbox(),
    ],
    ids=lambda bolt: f"{type(bolt).__name__}-{bolt.size}",
)
def test_the_emits_and_acks_of_a_call_that_raises_do_not_count(cluster, bolt):
    running = cluster.submit(chain(bolt, end=10))
    running.wait_drained(60)
    assert (written(), letters_of(running)) == (list(range(10)), [])


class Sums(Ticking):
    """Keeps its batch if the flush raises, so the retry adds a second copy of the last tuple."""

    def __init__(self, anchors):
        super().__init__(4)
        self.anchors = anchors

    def flush(self):
        if self.batch:
            self.raise_once()
            self.emit([sum(tup["n"] for tup in self.batch)], anchors=self.batch[self.anchors])
        for tup in self.batch:
            self.ack(tup)
        self.batch = []


@pytest.mark.parametrize("anchors", [slice(None), slice(0)], ids=["anchored", "unanchored"])
def test_a_summary_counts_a_tuple_once_that_the_bolt_has_kept_in_a_raise(cluster, anchors):
    Outside.limit = 4
    running = cluster.submit(chain(Sums(anchors), end=4))
    running.wait_drained(60)
    assert (written(), letters_of(running)) == ([0 + 1 + 2 + 3], [])
    assert "count that tuple twice" not in reports_of(running)


@pytest.mark.parametrize("anchors", [slice(None), slice(0), slice(1)], ids=["anchored", "unanchored", "to the first"])
def test_an_ack_of_the_kept_copy_cancels_the_retry(cluster, anchors):
    running = cluster.submit(chain(Sums(anchors), end=10))
    running.wait_drained(60)
    assert sum(written()) == sum(range(10))


class KeepsABadRow(Sums):
    max_retries = 0

    def execute(self, tup):
        self.batch.append(tup)
        if tup["n"] == 7:
            raise ValueError("a bad row")

    def raise_once(self):
        pass


@pytest.mark.parametrize("anchors", [slice(None), slice(-1, None)], ids=["anchored", "to the bad row"])
def test_a_dead_letter_is_not_also_in_a_summary(cluster, anchors):
    running = cluster.submit(chain(KeepsABadRow(anchors), end=8))
    running.wait_drained(60)
    assert (sum(written()), letters_of(running)) == (sum(range(7)), [7])


def test_a_summary_that_is_anchored_to_only_one_of_its_inputs_gets_a_notice_instead(cluster):
    running = cluster.submit(chain(Sums(slice(1)), end=4))
    running.wait_drained(60)
    assert "count that tuple twice" in reports_of(running)


class SkipsSeenRows(Batcher):
    """Emits for the first copy of a tuple, and only acks the second."""

    def flush(self):
        batch, self.batch = self.batch, []
        for tup in {tup["n"]: tup for tup in reversed(batch)}.values():
            self.emit([tup["n"]], anchors=tup)
        for tup in batch:
            self.ack(tup)


@pytest.mark.parametrize("kind", [Batcher, SkipsSeenRows])
def test_a_bolt_that_has_two_copies_of_a_tuple_emits_for_it_once(cluster, kind):
    running = cluster.submit(chain(kind(20), end=10))
    running.wait_drained(60)
    assert (written(), letters_of(running)) == (list(range(10)), [])


class ReplacesCopies(Batcher):
    max_retries = 1

    def prepare(self, context):
        self.latest = {}

    def execute(self, tup):
        if tup["n"] in self.latest:
            self.ack(self.latest[tup["n"]])
        self.latest[tup["n"]] = tup


def test_acking_an_earlier_copy_without_an_emit_does_not_finish_the_tuple(cluster):
    running = cluster.submit(chain(ReplacesCopies(), end=3))
    running.wait_drained(60)
    assert letters_of(running) == [0, 1, 2]


class AcksLater(Ticking):
    def __init__(self, has_anchors):
        super().__init__()
        self.has_anchors = has_anchors

    def execute(self, tup):
        self.emit([tup["n"]], anchors=tup if self.has_anchors else ())
        self.batch.append(tup)

    def settle(self, tup):
        self.ack(tup)


@pytest.mark.parametrize("has_anchors", [True, False])
def test_an_emit_without_its_ack_gets_a_notice(cluster, has_anchors):
    running = cluster.submit(chain(AcksLater(has_anchors), end=10))
    running.wait_drained(60)
    assert written() == list(range(10))
    assert "emit and ack together" in reports_of(running)


class GivesUpOddRows(Ticking):
    def prepare(self, context):
        self.context = context

    def settle(self, tup):
        if tup["n"] % 2:
            self.context.dead_letter(tup.values, "odd", fields=tup.fields)
            self.ack(tup)
        else:
            super().settle(tup)


def test_the_bolt_may_dead_letter_rows_itself(cluster):
    running = cluster.submit(chain(GivesUpOddRows(), end=4))
    running.wait_drained(60)
    assert (written(), letters_of(running)) == ([0, 2], [1, 3])


class EndRaises(Ending):
    def on_end(self):
        self.flush()
        self.raise_once()


@pytest.mark.parametrize("bolts", [[Ending(4), Ending(3)], [EndRaises(4)]], ids=["two in a row", "after a raise"])
def test_on_end_flushes_the_rest(cluster, bolts):
    running = cluster.submit(chain(*bolts, end=10))
    running.wait_drained(60)
    assert (written(), letters_of(running)) == (list(range(10)), [])


def test_held_tuples_hold_the_watermark_also_in_a_trickle(cluster):
    Outside.limit = 0
    running = cluster.submit(chain(Ending(150), Window(100), end=200, spout=DatedNumbers, timeout_s=300))
    for Outside.limit in range(1, 201):
        cluster.advance(0.02)
    assert running.wait_drained(60).late == 0
    assert written() == [sum(range(100)), sum(range(100, 200))]


def test_restored_tuples_do_not_stop_the_windows_above(cluster):
    Outside.limit = 5
    running = cluster.submit(chain(Window(2), Batcher(5), Window(100), end=10, spout=DatedNumbers, timeout_s=300))
    cluster.advance(3)
    assert running.statistics().components["b1"].held == 2
    cluster.kill_worker("b1")
    cluster.advance(3)
    Outside.limit = 10
    assert running.wait_drained(30).late == 0
    assert written() == [sum(range(10))]


def test_a_kill_waits_for_the_next_tick(cluster):
    running = cluster.submit(chain(Ticking(), timeout_s=30))
    cluster.advance(2)
    Outside.limit = 20
    cluster.advance(0.1)
    running.kill()
    assert written() == list(range(20))


class ConfirmedNumbers(Numbers):
    keeps_position = False

    def ack(self, message_id):
        """Its source would forget the row now."""


def test_a_kill_keeps_the_confirmed_rows_that_were_still_held(cluster, caplog):
    running = cluster.submit(chain(Batcher(), spout=ConfirmedNumbers))
    cluster.advance(2)
    running.kill(wait_s=2)
    assert "was killed with unfinished rows" in caplog.text


def test_the_driver_steps_through_held_tuples_and_their_timeouts():
    builder = TopologyBuilder("numbers")
    builder.set_spout("numbers", IterableSpout([], outputs=["n"], event_time="n"))
    builder.set_bolt("batcher", Batcher(2)).global_grouping("numbers")
    builder.set_bolt("window", Window(10)).global_grouping("batcher")
    builder.set_bolt("store", SqlSink("sums", secret="database")).global_grouping("window")
    with drive_topology(builder.create_topology()) as driver:
        driver.send("numbers", {"n": 1})
        driver.send("numbers", {"n": 2}, {"n": 11})
        assert driver.written("store") == []
        driver.advance(31)
        assert driver.written("store") == [{"n": 3}]


class Awaits(Batcher):
    async def tick(self):
        pass


class Blocks(Batcher):
    blocking = True


@pytest.mark.parametrize("kind", [Awaits, Blocks])
def test_async_and_blocking_ones_are_refused(kind):
    with pytest.raises(InvalidTopology, match=r"'b0' is an async or blocking ManualBolt.*use a StatefulBolt"):
        chain(kind())


class AlsoStateful(Batcher, StatefulBolt):
    pass


def test_one_that_is_also_stateful_is_refused():
    with pytest.raises(InvalidTopology, match="'b0' is both a ManualBolt and a StatefulBolt"):
        chain(AlsoStateful())


def test_a_bolt_that_would_stall_a_window_that_it_reads_gets_a_warning():
    assert not chain(Window(2), Batcher(), Window(10), spout=DatedNumbers).warnings
    builder = TopologyBuilder("numbers")
    builder.set_spout("numbers", DatedNumbers(None))
    builder.set_bolt("sums", Window(2)).global_grouping("numbers")
    builder.set_bolt("join", Batcher()).global_grouping("numbers").global_grouping("sums")
    builder.set_bolt("totals", Window(10)).global_grouping("join")
    (warning,) = builder.create_topology().warnings
    assert "also hold the watermark of 'sums'" in warning
