"""The rule of time for bolts that served calls change: holds, timers and `ttl_s`, in virtual time."""

import random

import pytest

from rainband import JoinBolt, MapState, State, StatefulBolt, TopologyBuilder, drive_topology, run_bolt
from rainband.drpc import serve
from rainband.sinks import PrintSink
from rainband.sources import KafkaSpout
from rainband.streams import StreamBuilder

NOW, HOLD_S, DAY = 1_750_000_000, 900, 86_400
ON_DISK = {"topology.state.memory.mb": 1}


class Stock(StatefulBolt):
    """Each item exists once. A call holds it, and a payment sells it."""

    lateness_s = 5
    is_sold = State(False)
    holds = MapState()

    def execute(self, payment):
        self.holds.pop(payment["id"], None)
        self.is_sold = True

    @serve(once="id")
    def reserve(self, request):
        if self.is_sold or self.holds:
            return False
        self.holds[request["id"]] = True
        self.expire_later(request["id"])
        return True


class WithTtl(Stock):
    holds = MapState(ttl_s=HOLD_S)

    def expire_later(self, name):
        pass


class WithTimer(Stock):
    def expire_later(self, name):
        self.set_timer(self.real_time() + HOLD_S, name)

    def on_timer(self, at, name):
        self.holds.pop(name, None)


class WithRealTimer(Stock):
    def expire_later(self, name):
        self.set_real_timer(self.real_time() + HOLD_S, name)

    def on_real_timer(self, at, name):
        self.holds.pop(name, None)


SPELLINGS = WithTtl, WithTimer, WithRealTimer


def topic(name):
    return KafkaSpout(name, servers="127.0.0.1:1", outputs=["item", "id", "at"], event_time="at")


def build(bolt, tasks=1, config=None):
    builder = TopologyBuilder("shop", config)
    builder.set_spout("payments", topic("payments"))
    builder.set_bolt("stock", bolt(), tasks).fields_grouping("payments", ["item"])
    return builder.create_topology()


def reserve(job, buyer, item="gift"):
    return job.call("reserve", {"item": item, "id": buyer})


def try_three_buyers(job):
    """Ann never pays. Ben asks a minute before her hold ends, and Cy a minute after that."""
    answers = [reserve(job, "ann")]
    job.advance(HOLD_S - 60)
    answers.append(reserve(job, "ben"))
    job.advance(120)
    return [*answers, reserve(job, "cy")]


@pytest.mark.slow
@pytest.mark.parametrize("bolt", SPELLINGS)
@pytest.mark.parametrize("source", ["empty", "old", "ended"])
def test_a_hold_ends_on_time_without_new_rows(bolt, source):
    with drive_topology(build(bolt)) as job:
        job.advance(NOW)
        if source != "empty":
            job.send("payments", ["tea", "zoe", NOW - 2 * DAY])
        if source == "ended":
            job.finish("payments")
        assert try_three_buyers(job) == [True, False, True]


@pytest.mark.slow
@pytest.mark.parametrize("bolt", SPELLINGS)
def test_a_hold_ends_on_time_behind_a_join(bolt):
    class Paid(JoinBolt):
        outputs = ("item", "id")
        left, right = "orders", "payments"
        within_s = (0, 600)
        lateness_s = 5

        def match(self, left, right):
            self.emit([left["item"], left["id"]])

    builder = TopologyBuilder("shop")
    paid = builder.set_bolt("paid", Paid())
    for name in "orders", "payments":
        builder.set_spout(name, topic(name))
        paid.fields_grouping(name, ["id"])
    builder.set_bolt("stock", bolt()).fields_grouping("paid", ["item"])
    with drive_topology(builder.create_topology()) as job:
        job.advance(NOW)
        job.send("orders", ["tea", "zoe", NOW - DAY])
        assert try_three_buyers(job) == [True, False, True]


def test_a_change_in_a_backlog_lasts_for_its_time_to_live():
    with drive_topology(build(WithTtl)) as job:
        job.advance(NOW)
        job.send("payments", ["tea", "zoe", NOW - DAY])
        assert reserve(job, "ann")
        job.send("payments", ["mug", "yan", NOW])
        assert not reserve(job, "ben")


class Shown(WithTtl):
    @serve
    def is_held(self, request):
        return bool(self.holds)


@pytest.mark.slow
def test_a_hold_that_a_read_has_seen_expire_stays_expired_after_a_crash():
    with drive_topology(build(Shown)) as job:
        job.advance(NOW)
        job.send("payments", ["tea", "zoe", NOW])
        assert reserve(job, "ann")
        job.advance(HOLD_S - 60)
        assert reserve(job, "ben", item="mug")
        job.advance(120)
        assert not job.call("is_held", {"item": "gift"})
        job.advance(20)
        job.kill_worker()
        assert [job.call("is_held", {"item": item}) for item in ("gift", "mug")] == [False, True]


class Flaky(WithTimer):
    has_failed = False

    def execute(self, payment):
        if not self.has_failed:
            self.has_failed = True
            raise ValueError("the first try fails")
        super().execute(payment)


@pytest.mark.parametrize("bolt", [WithTimer, Flaky])
def test_a_change_waits_for_the_rows_that_its_key_has_received(bolt):
    with drive_topology(build(bolt), raise_errors=False) as job:
        job.advance(NOW)
        assert reserve(job, "ann")
        job.advance(HOLD_S - 10)
        job.send("payments", ["gift", "ben", NOW + HOLD_S + 1])  # it waits for the timer of Ann's hold
        assert not reserve(job, "cy")
        assert job.state("stock", "gift") == {"is_sold": True}


class History:
    """Buyers hold items, and half of them pay in time. The payments arrive in order, but only while the job runs."""

    def __init__(self, job, rng):
        self.job = job
        self.rng = rng
        self.held_until = {}
        self.sold = set()
        self.unread = []

    def try_to_buy(self, item):
        buyer, began_at = f"buyer {self.rng.random()}", self.job.now
        if not reserve(self.job, buyer, item):
            return
        assert item not in self.sold
        assert began_at >= self.held_until.get(item, 0)
        self.held_until[item] = began_at + HOLD_S
        if self.rng.random() < 0.5:
            self.sold.add(item)
            self.unread = sorted([*self.unread, (began_at + self.rng.uniform(60, HOLD_S - 1), item, buyer)])

    def read_payments(self):
        while self.unread and self.unread[0][0] <= self.job.now:
            at, item, buyer = self.unread.pop(0)
            self.job.send("payments", [item, buyer, at])

    def pass_time(self, seconds):
        end = self.job.now + seconds
        while self.job.now < end:
            self.job.advance(max(0.0, min([end, *[at for at, _, _ in self.unread[:1]]]) - self.job.now))
            self.read_payments()

    def pause(self, successor):
        self.job.deactivate()
        self.job.advance(self.rng.choice((100, 2000)))
        if successor is not None:
            self.job.deploy(successor)
        self.job.activate()
        self.job.advance(1)
        for item in list(self.held_until)[-3:]:  # their payments may still be unread
            self.try_to_buy(item)


@pytest.mark.slow
@pytest.mark.parametrize("bolt", SPELLINGS)
@pytest.mark.parametrize(("seed", "config"), [(1, {}), (2, ON_DISK)], ids=["memory", "disk"])
def test_no_item_is_sold_twice_through_silences_pauses_crashes_and_deploys(bolt, seed, config):
    rng, items = random.Random(f"{seed} {bolt.__name__}"), [f"item {number}" for number in range(5)]
    events = ["pause", "deploy", "crash"] * 2
    rng.shuffle(events)
    with drive_topology(build(bolt, 2, config), timeout_s=120) as job:
        job.advance(NOW)
        history = History(job, rng)
        for event in events:
            history.try_to_buy(rng.choice(items))
            history.pass_time(rng.choice((1, 40, 500, 1000)))
            if event == "crash":
                job.kill_worker()
            else:
                history.pause(build(bolt, rng.choice((1, 3)), config) if event == "deploy" else None)
            history.read_payments()
        history.pass_time(HOLD_S + 60)
        assert {item for item in items if not reserve(job, "last buyer", item)} == history.sold


class Meter(StatefulBolt):
    """Its timer repeats every minute, once a row or a call has started it."""

    outputs = ("item",)
    lateness_s = 0
    beats = State(0)

    def execute(self, row):
        self.set_timer(row.time + 60)

    @serve(once="id")
    def start(self, request):
        self.set_timer(self.real_time() + 60)

    def on_timer(self, at, name):
        self.beats += 1
        self.emit(self.key)
        self.set_timer(at + 60)


@pytest.mark.slow
@pytest.mark.parametrize("age_s", [365 * DAY, 10])
def test_after_the_input_only_the_timers_of_calls_repeat(age_s):
    with drive_topology(build(Meter)) as job:
        job.advance(NOW)
        job.send("payments", ["of a row", "zoe", NOW - age_s], ["of both", "yan", NOW - age_s])
        for item in "of a call", "of both":
            job.call("start", {"item": item, "id": 1})
        job.kill_worker()
        job.finish("payments")
        job.advance(150)
        job.deploy(build(Meter, tasks=2))
        job.advance(NOW + 330 - job.now)
        beats = {item: job.state("stock", item)["beats"] for item in ("of a row", "of a call", "of both")}
    assert beats == {"of a row": 1, "of a call": 5, "of both": 5}


@pytest.mark.slow
def test_no_timer_fires_in_a_pause_after_the_input():
    with drive_topology(build(Meter)) as job:
        job.advance(NOW)
        job.finish("payments")
        job.call("start", {"item": "gift", "id": 1})
        job.deactivate()
        job.advance(130)
        assert job.state("stock", "gift") == {}
        job.activate()
        job.advance(1)
        assert job.state("stock", "gift") == {"beats": 2}


def test_a_timer_that_a_row_has_moved_ends_with_the_input():
    with drive_topology(build(Meter)) as job:
        job.advance(NOW)
        job.call("start", {"item": "gift", "id": 1})
        job.send("payments", ["gift", "zoe", NOW - DAY])
        job.finish("payments")
        job.advance(200)
        assert job.state("stock", "gift") == {"beats": 1}


class Clock(StatefulBolt):
    """Its real timer repeats as the manual says."""

    outputs = ("item",)

    def execute(self, row):
        self.emit(self.key)
        self.set_real_timer(self.real_time() + 10)

    @serve(once="id")
    def change(self, request):
        pass

    def on_real_timer(self, at, name):
        if self.watermark_of() != float("inf"):
            self.set_real_timer(at + 10)


@pytest.mark.slow
@pytest.mark.parametrize("bolt", [Meter, Clock])
def test_the_end_of_the_input_passes_a_repeating_timer(bolt):
    builder = StreamBuilder("shop")
    builder.set_spout("payments", topic("payments"))
    builder.set_bolt("stock", bolt()).fields_grouping("payments", ["item"])
    builder.stream("stock").key_by("item").count().final().write(PrintSink())
    with drive_topology(builder.create_topology()) as job:
        job.advance(NOW)
        job.send("payments", ["gift", "zoe", NOW])
        job.finish("payments")
        job.advance(90)
        assert len(job.written()) == 1


def test_a_bolt_that_nobody_can_call_ends_with_its_input():
    rows = [["gift", "zoe", NOW]]
    assert run_bolt(Meter(), rows, fields=["item", "id", "at"], key=["item"], event_time="at") == [("gift",)]


class Limit(StatefulBolt):
    seen = State(0, ttl_s=60)
    uses = MapState(ttl_s=60)

    def execute(self, row):
        self.seen += 1
        self.uses[row["id"]] = 1

    @serve(once="id", ttl_s=60)
    def use(self, request):
        self.seen += 1
        self.uses[request["id"]] = 1


def count_stored(job):
    """Return the number of stored keys of `seen`, and of stored entries of the first item's `uses`."""
    ((_, worker),) = job._engine.workers(job._topology_id)
    (task,) = worker.wiring.stateful.values()
    return task.state.tables["seen"].rows.size, len(task.state.tables["uses"].rows.get("first"))


@pytest.mark.slow
@pytest.mark.parametrize("config", [{}, ON_DISK], ids=["memory", "disk"])
def test_a_silence_frees_what_calls_have_stored_but_keeps_state_for_the_backlog(config):
    with drive_topology(build(Limit, config=config)) as job:
        job.advance(NOW)
        job.send("payments", ["first", "zoe", NOW - 10], ["last", "yan", NOW])
        for minute in range(12):
            job.advance(60)
            for item in "first", f"new {minute}":
                job.call("use", {"item": item, "id": minute})
            if minute == 6:
                job.kill_worker()
        keys, entries = count_stored(job)
        assert keys <= 2 + 3
        assert entries <= 1 + 3
        job.send("payments", ["last", "xia", NOW + 1])
        job.send("payments", ["other", "wen", NOW + 2])
        assert job.state("stock", "last") == {"seen": 2, "uses": {"yan": 1, "xia": 1}}


def test_what_a_real_timer_stores_in_a_silence_lasts_for_its_time_to_live():
    class WithRest(WithRealTimer):
        is_sold = State(False, ttl_s=600)

        def on_real_timer(self, at, name):
            self.holds.clear()
            self.is_sold = True

    with drive_topology(build(WithRest)) as job:
        job.advance(NOW)
        job.send("payments", ["tea", "zoe", NOW])
        assert try_three_buyers(job) == [True, False, False]
        job.advance(600)
        assert reserve(job, "dan")


def serve_counts(operand):
    builder = StreamBuilder("risk")
    web, tills = [builder.source(topic(name), name=name) for name in ("web", "tills")]
    serves = [serve(lambda request: request["n"], name="count")]
    items = web.merge(tills).key_by("item")
    items.rolling({60: {"n": (operand, "sum")}}, lateness_s=5, serves=serves).write(PrintSink())
    return builder.create_topology()


def test_a_fast_clock_ends_no_served_range():
    with drive_topology(serve_counts("id")) as job:
        job.send("web", *[["gift", 1, NOW + second] for second in range(5)])
        job.send("tills", ["gift", 1, NOW + 125])
        assert job.call("count", {"item": "gift", "id": 1, "at": NOW + 5}) == 7


READ = []


def read_amount(row):
    READ.append(row["id"])
    return row["id"]


def test_served_rolling_reads_each_waiting_row_once():
    with drive_topology(serve_counts(read_amount)) as job:
        job.send("web", *[["gift", amount, NOW] for amount in (1, 2, 3)])
        READ.clear()
        assert [job.call("count", {"item": "gift", "id": 10, "at": NOW}) for _ in range(2)] == [16, 16]
        assert sorted(READ) == [1, 2, 3, 10, 10]
