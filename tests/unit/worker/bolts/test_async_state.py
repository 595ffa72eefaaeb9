"""A StatefulBolt with async callbacks: each key gets the results of a plain bolt, while different keys overlap."""

import asyncio
from collections import Counter, defaultdict
from dataclasses import dataclass
from random import Random
from types import SimpleNamespace

import pytest

from kit.pieces import tiny_pieces
from kit.waiting import WRITTEN, Count, Events, Written, count_below, run_with_trouble, written
from rainband import (
    Bolt,
    InPlaceState,
    InvalidTopology,
    ListState,
    LocalCluster,
    MapState,
    RetryLater,
    State,
    StatefulBolt,
    StateRefused,
    TopologyBuilder,
    ValueRefused,
    complete_topology,
    run_bolt,
)
from rainband.cli.text import monitor_text
from rainband.sources import IterableSpout
from rainband.state.backend.collections import ListTable
from rainband.state.backend.copy_watch import DraftWatch
from rainband.state.backend.drafts import make_drafts
from rainband.state.backend.tables import Call
from rainband.worker.bolts.key_queues import WAITING_MAX

SLOW = pytest.mark.slow
FIELDS = ["key", "at"]
WORLD = SimpleNamespace()


@pytest.fixture(autouse=True)
def empty_world():
    vars(WORLD).clear()


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, check_values=False, raise_errors=False, burst=200, record=True) as cluster:
        yield cluster
        cluster.close(timeout_s=0)


def job(bolt, rows, fields=FIELDS, tasks=1, config=None, **options):
    builder = TopologyBuilder("job", {"topology.spout.wait.ms": 50, **(config or {})})
    builder.set_spout("rows", IterableSpout(rows, outputs=fields, event_time="at"))
    builder.set_bolt("work", bolt, tasks, **options).fields_grouping("rows", ["key"])
    return builder


def run(bolt, rows, **options):
    return list(run_bolt(bolt, rows, fields=FIELDS, key=["key"], event_time="at", burst=200, **options))


def by_key(rows):
    grouped = defaultdict(list)
    for key, *values in rows:
        grouped[key].append(tuple(values))
    return grouped


# State

EDITS = [
    "self.items.append([n])",
    "self.items.extend([[n], [n]])",
    "self.items.insert(1, [n])",
    "self.items and self.items[-1].append(n)",
    "self.items and self.items.pop()",
    "self.items and self.items.pop(0)",
    "self.items.sort()",
    "del self.items[:2]",
    "del self.items[:0]",
    "del self.items",
    "self.items = list(self.items)",
    "self.recent.append(1)",
    "self.recent.insert(0, n)",
    "self.entries[n % 4] = [1]",
    "self.entries.get(n % 4, []).append(n)",
    "self.entries.pop(n % 4, None)",
    "self.entries[n % 4] = self.entries.pop(n % 4, [])",
    "self.entries = dict(self.entries)",
    "del self.entries",
    "self.value.append(n)",
    "self.value = list(self.value)",
    "del self.value",
    "self.number = 7",
    "self.number += 1",
    "pass",
]
COMPILED_EDITS = [compile(edit, edit, "exec") for edit in EDITS]


class Edits(StatefulBolt):
    outputs = ("key", "before", "after")
    gives_up_on = (ZeroDivisionError,)
    items = ListState(ttl_s=12)
    recent = ListState(maxlen=2, ttl_s=12)
    entries = MapState(ttl_s=12)
    value = State([], ttl_s=12)
    number = State(0, ttl_s=12)

    def execute(self, tup):
        dice = Random(tup["at"])
        before = self.show() if dice.random() < 0.5 else ""
        for edit in dice.choices(COMPILED_EDITS, k=4):
            exec(edit, {"self": self, "n": tup["at"]})
        self.emit([*self.key, before, self.show() if dice.random() < 0.3 else ""])
        if dice.random() < 0.05:
            raise ZeroDivisionError

    def show(self):
        return repr([self.items, self.recent, self.entries, self.value, self.number])


class AsyncEdits(Edits):
    async def execute(self, tup):
        await asyncio.sleep(Random(tup["at"]).choice([0, 0.01, 0.3]))
        super().execute(tup)


@SLOW
@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 16}], ids=["memory", "disk"])
@tiny_pieces()
def test_every_edit_of_state_has_the_effect_that_it_has_in_a_plain_bolt(config):
    rows = [(at % 3, at) for at in range(900)]
    expected = by_key(run(Edits(), rows, raise_errors=False))
    assert by_key(run(AsyncEdits(), rows, raise_errors=False, config=config, timeout_s=600)) == expected
    assert all(len(results) > 250 for results in expected.values())


@dataclass
class Tools(StatefulBolt):
    __slots__ = ("tools",)
    step: int
    outputs = ("key", "total")
    total = State(0)

    async def prepare(self, context):
        self.tools = [self.add]

    def add(self):
        self.total += self.step

    async def execute(self, tup):
        await asyncio.gather(self.use_tool(), self.use_tool())
        self.emit([*self.key, self.total])

    async def use_tool(self):
        await asyncio.sleep(1)
        self.tools[0]()


def test_subtasks_and_stored_methods_use_the_state_of_their_call():
    assert run(Tools(2), [("ann", 0), ("ben", 1), ("ann", 2)]) == [("ann", 4), ("ben", 4), ("ann", 8)]


def test_a_task_that_outlives_its_call_cannot_use_state():
    class Background(StatefulBolt):
        total = State(0)

        async def execute(self, tup):
            if tup["at"] == 0:
                WORLD.task = asyncio.create_task(self.later())
            else:
                await WORLD.task

        async def later(self):
            await asyncio.sleep(1)
            self.total += 1

    with pytest.raises(StateRefused, match="used its state 'total' outside a call"):
        run(Background(), [("ann", 0), ("ann", 1)])


def test_a_row_is_checked_and_copied_when_it_is_emitted():
    class Emits(StatefulBolt):
        outputs = ("value",)

        async def execute(self, tup):
            row = ["kept"]
            self.emit(row)
            row[0] = "changed"
            with pytest.raises(ValueRefused):
                self.emit([object()])

    assert run(Emits(), [("ann", 0)], check_values=False) == [("kept",)]


def test_a_value_that_cannot_be_stored_drops_the_emits_of_its_call(cluster):
    class Stores(StatefulBolt):
        outputs = ("at",)
        max_retries = 0
        value = State(None)

        async def execute(self, tup):
            self.emit([tup["at"]])
            self.value = (n for n in ()) if tup["at"] == 1 else tup["at"]

    running = cluster.submit(job(Stores(), [("ann", 0), ("ann", 1), ("ann", 2)]).create_topology())
    work = running.wait_drained(30).components["work"]
    assert (running.emitted("work"), work.dead_letters, work.acked) == ([(0,), (2,)], 1, 2)


def test_a_dead_letter_of_the_bolt_counts_only_if_its_call_returns(cluster):
    class Rejects(StatefulBolt):
        def prepare(self, context):
            self.context = context
            self.calls = 0

        async def execute(self, tup):
            self.context.dead_letter(tup.values, "unwanted")
            await asyncio.sleep(1)
            self.calls += 1
            if self.calls == 1:
                raise TimeoutError

    assert cluster.submit(job(Rejects(), [("ann", 0)]).create_topology()).wait_drained(30).dead_letters == 1


class Priced(StatefulBolt):
    outputs = ("at", "price")
    prices = MapState(shared=True)

    async def execute(self, tup):
        await asyncio.sleep(1 if tup.stream == "prices" else 0.1 / (1 + tup["at"]))
        if tup.stream == "prices" or tup["key"] == "thief":
            self.prices["tea"] = tup["at"]
        else:
            self.emit([tup["at"], self.prices.get("tea")])


class Splits(Bolt):
    outputs = {"default": FIELDS, "prices": FIELDS}

    def execute(self, tup):
        self.emit(tup.values, stream="prices" if tup["key"] == "price" else "default")


def test_calls_see_the_shared_state_that_earlier_tuples_have_set_and_results_without_a_key_stay_in_order():
    class Keeps(StatefulBolt):
        seen = ListState()

        def execute(self, tup):
            self.seen.append(tup.values)

    builder = job(Splits(), [(key, at) for at, key in enumerate(["a", "price", "b", "c", "price", "d"])])
    builder.set_bolt("priced", Priced()).shuffle_grouping("work").all_grouping("work", stream="prices")
    builder.set_bolt("keeps", Keeps()).global_grouping("priced")
    completed = complete_topology(builder.create_topology(), burst=10)
    assert completed.state("keeps")["seen"] == [(0, None), (2, 1), (3, 1), (5, 4)]


def test_only_a_broadcast_may_change_shared_state():
    with pytest.raises(StateRefused, match="changed its shared state 'prices'"):
        run(Priced(), [("thief", 0)])


class Turn:
    def __reduce__(self):
        WORLD.copies += 1
        return Turn, ()


def test_a_call_copies_only_the_items_that_it_reads():
    class Appends(StatefulBolt):
        outputs = ("copies",)
        history = ListState()
        by_time = MapState()

        async def execute(self, tup):
            self.emit([WORLD.copies])
            self.history.append(Turn())
            self.by_time[tup["at"]] = Turn()

    WORLD.copies = 0
    results = run(Appends(), [("ann", at) for at in range(50)], check_values=False)
    assert results[-1][0] < 10 * 50


def test_slow_copies_get_a_notice():
    clock = SimpleNamespace(now=0.0)
    drafts = make_drafts({"history": ListTable("history", Call("chat"), None, float("inf"), False)}, lambda: clock.now)
    watch = DraftWatch(drafts, 1, lambda: clock.now)
    clock.now, drafts["history"].copy_s = 10.0, 0.5
    assert watch.check(execute_s=600.0) == ""
    clock.now, drafts["history"].copy_s = 11.0, 0.5
    assert "`chat` spends much of its time copying its state 'history'" in watch.check(execute_s=660.0)


# Concurrency


class Waits(StatefulBolt):
    outputs = ("key", "seen")
    seen = State(0, ttl_s=10)

    def prepare(self, context):
        vars(WORLD).update(open=Counter(), peak=0, starts=[])

    async def execute(self, tup):
        WORLD.open[self.key] += 1
        WORLD.peak = max(WORLD.peak, WORLD.open.total())
        WORLD.starts.append(asyncio.get_running_loop().time())
        assert WORLD.open[self.key] == 1
        await asyncio.sleep(1)
        WORLD.open[self.key] -= 1
        self.seen += 1
        self.emit([*self.key, self.seen])


def waits(**options):
    bolt = Waits()
    vars(bolt).update(options)
    return bolt


def counts_of(running):
    return [count for worker in running.statistics().workers for count in worker.tasks if count.component == "work"]


def test_keys_overlap_up_to_max_in_flight():
    results = run(waits(max_in_flight=4), [(n % 6, 0) for n in range(24)])
    assert by_key(results) == {key: [(1,), (2,), (3,), (4,)] for key in range(6)}
    assert WORLD.peak == 4
    assert WORLD.starts[-1] - WORLD.starts[0] < 6.5


def test_open_calls_are_in_flight_and_not_retrying(cluster):
    running = cluster.submit(job(waits(), [(n % 20, 0) for n in range(60)]).create_topology())
    cluster.advance(1.5)
    statistics = running.statistics()
    (count,) = counts_of(running)
    assert (count.retrying, count.concurrency, count.executed, count.queued) == (0, 64, 20, 20)
    assert statistics.components["work"].calls_in_flight == 20
    header, _, work = monitor_text.components(statistics, 120).splitlines()
    assert (header.split()[-1], work.split()[-1]) == ("CALLS", "20")
    assert not statistics.health.findings


@SLOW
def test_a_hot_key_causes_back_pressure_and_is_named(cluster):
    rows = [("hot", 0)] * 30_000
    running = cluster.submit(job(waits(), rows).create_topology())
    cluster.advance(4)
    statistics = running.statistics()
    assert WAITING_MAX <= statistics.components["rows"].emitted < 4 * WAITING_MAX
    assert "the key with the most waiting rows is 'hot'" in statistics.components["work"].held_up


@SLOW
def test_a_hot_key_whose_calls_sometimes_fail_causes_back_pressure_too(cluster):
    class Flaky(StatefulBolt):
        retry_delay_s = 0.05
        calls = 0

        async def execute(self, tup):
            self.calls += 1
            await asyncio.sleep(0.05)
            if self.calls % 3 == 0:
                raise ValueError("try again")

    running = cluster.submit(job(Flaky(), [("hot", 0)] * 30_000).create_topology())
    cluster.advance(3)
    components = running.statistics().components
    assert components["work"].acked > 20
    assert components["rows"].emitted < 3 * WAITING_MAX


@SLOW
def test_state_expires_although_a_call_is_always_open(cluster):
    builder = TopologyBuilder("job", {"topology.spout.wait.ms": 50})
    builder.set_spout("events", Events(10_000, per_call=1))
    builder.set_bolt("work", waits()).fields_grouping("events", ["at"])
    running = cluster.submit(builder.create_topology())
    cluster.advance(10)
    (count,) = counts_of(running)
    assert count.state.keys < 45 < count.executed / 2


def test_a_rate_spaces_the_calls():
    complete_topology(job(waits(), [(n, 0) for n in range(9)], rate=4).create_topology(), burst=10)
    assert WORLD.starts[-1] - WORLD.starts[0] == pytest.approx(2, abs=0.15)
    assert WORLD.peak > 2


def test_a_retry_does_not_wait_for_the_backlog_of_another_key():
    class FailsOnce(StatefulBolt):
        outputs = ("key",)
        retry_delay_s = 0.1
        calls = 0

        async def execute(self, tup):
            self.calls += 1
            if self.calls == 1:
                raise TimeoutError
            await asyncio.sleep(0.05 if self.calls == 2 else 0)  # so that the other rows queue behind this call
            self.emit(self.key)

    builder = job(FailsOnce(), [("cold", 0)] + [("hot", 0)] * 30, rate=50)
    assert complete_topology(builder.create_topology(), burst=40).emitted("work").index(("cold",)) < 10


@SLOW
def test_a_service_that_refuses_too_many_calls_slows_the_task_down():
    class Limited(StatefulBolt):
        outputs = ("key", "seen")
        max_retries = 0
        seen = State(0)

        async def execute(self, tup):
            self.seen += 1
            if WORLD.open >= 10:
                WORLD.refused += 1
                raise RetryLater(after_s=0.5)
            WORLD.open += 1
            await asyncio.sleep(0.5)
            WORLD.open -= 1
            self.emit([*self.key, self.seen])

    vars(WORLD).update(open=0, refused=0)
    results = run(Limited(), [(n % 40, 0) for n in range(200)])
    assert by_key(results) == {key: [(n,) for n in range(1, 6)] for key in range(40)}
    assert WORLD.refused < 80


# Timers


class Minutes(StatefulBolt):
    in_order = False
    outputs = ("key", "at", "latest")
    lateness_s = 0
    max_in_flight = 4
    latest = State(-1, ttl_s=10_000)

    async def execute(self, tup):
        await asyncio.sleep(Random(tup["at"]).choice([0, 0.1, 2]))
        self.latest = tup["at"]
        self.set_timer(tup["at"] // 30 * 30 + 29.5, str(tup["at"] // 30))
        self.emit([*self.key, tup["at"], None])

    async def on_timer(self, at, name):
        await asyncio.sleep(0.2)
        self.emit([*self.key, at, self.latest])


@SLOW
@pytest.mark.parametrize("seed", range(2))
def test_a_timer_waits_for_the_earlier_rows_of_its_key_and_no_result_is_late(seed):
    dice = Random(seed)
    rows = [(dice.randrange(8), at) for at in range(150)]
    builder = job(Minutes(), rows, tasks=2, config={"topology.workers": 2})
    builder.set_bolt("count", Count()).global_grouping("work")
    completed = complete_topology(builder.create_topology(), seed=seed, timeout_s=600)
    last = {(key, at // 30): at for key, at in rows}
    fired = {(key, at // 30): latest for key, at, latest in completed.emitted("work") if latest is not None}
    assert fired.keys() == last.keys()
    assert all(fired[minute] >= at for minute, at in last.items())
    assert sum(count for _, count in completed.emitted("count")) == len(rows) + len(fired)


@SLOW
def test_rows_behind_a_slow_call_do_not_become_late_under_a_hold_limit():
    class Stalls(StatefulBolt):
        outputs = ("key", "at")

        async def execute(self, tup):
            await asyncio.sleep(6 if tup["at"] == 7 else 0.01)
            self.emit(tup.values)

    builder = TopologyBuilder("stalls", {"topology.event.hold.secs": 2, "topology.spout.wait.ms": 100})
    builder.set_spout("events", Events(140))
    builder.set_bolt("stalls", Stalls()).fields_grouping("events", ["key"])
    statistics = complete_topology(count_below(builder, "stalls")).statistics
    assert statistics.late == 0
    assert sum(count for _, count in written()) == 140


class Chained(StatefulBolt):
    outputs = ("key", "name")
    in_order = False
    lateness_s = 0

    async def execute(self, tup):
        await asyncio.sleep(1)
        if tup["at"] == 0:
            for at, name in [(10, "first"), (30, "cancelled"), (40, "moved"), (50, "last")]:
                self.set_timer(at, name)

    def on_timer(self, at, name):
        WORLD.called.append(name)
        if name == "first":
            self.set_timer(20, "chained")
            self.cancel_timer("cancelled")
            self.set_timer(25, "moved")
        self.emit([*self.key, name])


def test_timers_that_a_timer_sets_moves_or_cancels_keep_their_order():
    WORLD.called = []
    builder = job(Chained(), [("ann", 0), ("ben", 0), ("ben", 100)])
    builder.set_bolt("count", Count()).global_grouping("work")
    completed = complete_topology(builder.create_topology(), burst=10)
    in_order = [("first",), ("chained",), ("moved",), ("last",)]
    assert by_key(completed.emitted("work")) == {"ann": in_order, "ben": in_order}
    assert len(WORLD.called) == 8
    assert completed.emitted("count") == [(10, 2), (20, 4), (50, 2)]


def test_a_dead_lettered_timer_is_replayed(cluster):
    class Reminds(StatefulBolt):
        outputs = ("key", "seen")
        in_order = False
        lateness_s = 0
        gives_up_on = (KeyError,)
        seen = State(0)

        def execute(self, tup):
            self.seen += 1
            self.set_timer(5)

        async def on_timer(self, at, name):
            await asyncio.sleep(1)
            self.emit([WORLD.names[self.key], self.seen])

    WORLD.names = {}
    running = cluster.submit(job(Reminds(), [("ann", 0)]).create_topology())
    assert running.wait_drained(30).dead_letters == 1
    WORLD.names = {("ann",): "Ann"}
    assert running.replay_dead_letters().replayed == 1
    running.wait_drained(30)
    assert running.emitted("work") == [("Ann", 1)]


class Delays(StatefulBolt):
    """Emits each row half a second later, after a checkpoint, and with its own time."""

    outputs = ("key", "at")

    async def execute(self, tup):
        await asyncio.sleep(0.05)
        self.hold_watermark(tup["at"], str(tup["at"]))
        self.set_real_timer(self.real_time() + 0.5, str(tup["at"]))

    async def on_real_timer(self, at, name):
        await asyncio.sleep(0.05)
        self.after_checkpoint(name)

    async def on_checkpoint(self, name):
        self.emit([*self.key, int(name)], time=int(name))
        self.release_watermark(name)


@SLOW
@pytest.mark.parametrize("seed", range(2))
def test_real_timers_holds_and_checkpoint_callbacks_survive_kills_and_a_rescaling(seed):
    def build(tasks):
        builder = TopologyBuilder("delays")
        builder.set_spout("events", Events(300))
        builder.set_bolt("delays", Delays(), tasks).fields_grouping("events", ["key"])
        return count_below(builder, "delays")

    run_with_trouble(build, seed, 300)


# Faults


class Messages(Events):
    """Emits three of the rows at every other call."""

    outputs = (*FIELDS, "wait_s", "trouble")

    def __init__(self, rows):
        super().__init__(len(rows), per_call=3)
        self.rows = rows

    def next_tuple(self):
        self.rests = not self.rests
        for row in [] if self.rests else self.rows[self.n : self.n + self.per_call]:
            self.emit(row, message_id=self.n)
            self.n += 1
        if self.n == self.total:
            self.finish()


class Chat(StatefulBolt):
    in_order = False
    outputs = ("key", "at", "digest", "recent")
    gives_up_on = (KeyError,)
    lateness_s = 0
    digest = State(0)
    seen = State([])
    recent = ListState(maxlen=3)

    def execute(self, tup):
        self.digest = (self.digest * 31 + tup["at"]) % 1_000_003
        self.seen.append(tup["at"])
        self.recent.append(tup["at"])
        self.emit([*self.key, tup["at"], self.digest, tuple(self.recent)])
        self.set_timer(10**6)
        if tup["trouble"] == "bad":
            raise KeyError("bad row")
        if tup["trouble"] == "once" and tup["at"] not in WORLD.failed:
            WORLD.failed.add(tup["at"])
            raise TimeoutError("try again")

    def on_timer(self, at, name):
        self.emit([*self.key, -1, len(self.seen), ()])


class AsyncChat(Chat):
    async def execute(self, tup):
        await asyncio.sleep(tup["wait_s"])
        super().execute(tup)
        await asyncio.sleep(tup["wait_s"])


def expected_chats(rows):
    results = defaultdict(list)
    for key, history in by_key([(key, at) for key, at, _, trouble in rows if trouble != "bad"]).items():
        digest, seen = 0, []
        for (at,) in history:
            digest = (digest * 31 + at) % 1_000_003
            seen.append(at)
            results[key].append((at, digest, tuple(seen[-3:])))
        results[key].append((-1, len(seen), ()))
    return results


@SLOW
@pytest.mark.parametrize("keys", [2, 30])
@pytest.mark.parametrize("fault", ["kills", "disk", "deploys", "rebalances"])
def test_results_are_exact_through_failing_calls_and_faults(fault, keys):
    dice = Random(f"{fault}{keys}")
    troubles = [""] * 18 + ["once", "bad"]
    rows = [(dice.randrange(keys), at, dice.random() * keys / 30, dice.choice(troubles)) for at in range(150)]
    config = {"topology.workers": 2, "topology.spout.wait.ms": 50, "topology.checkpoint.interval.secs": 0.3}
    if fault == "disk":
        config["topology.state.memory.mb"] = 1

    def chats(bolt, tasks):
        builder = TopologyBuilder("chats", config)
        builder.set_spout("rows", Messages(rows))
        builder.set_bolt("work", bolt, tasks).fields_grouping("rows", ["key"])
        builder.set_bolt("written", Written()).global_grouping("work")
        return builder.create_topology()

    WRITTEN.clear()
    WORLD.failed = set()
    with LocalCluster(virtual_clock=True, raise_errors=False, seed=keys) as cluster:
        running = cluster.submit(chats(AsyncChat(), 2))
        for turn in range(2):
            running.wait_running(60)
            cluster.advance(0.6 + dice.random() / 2)
            assert not running.statistics().drained
            if fault == "deploys":
                running = cluster.submit(chats([Chat(), AsyncChat()][turn], 3 - 2 * turn), replace=True)
            elif fault == "rebalances":
                running.rebalance(workers=1 + 2 * turn)
            else:
                cluster.kill_worker("work")
        running.wait_drained(600)
    assert by_key(written()) == expected_chats(rows)


# What is refused


class Sorted(Waits):
    in_order = True
    lateness_s = 0


class InPlace(Waits):
    model = InPlaceState(set(), lambda state, element: (state, None))


class WithSide(Waits):
    side_inputs = ["rows"]


class AsyncWindow(Count):
    async def execute(self, tup):
        pass


class AsyncResult(Count):
    async def execute_window(self, window):
        pass


@pytest.mark.parametrize(
    ("kind", "advice"),
    [
        (Sorted, "in_order cannot be combined with async callbacks: sort the tuples in a plain in_order bolt"),
        (InPlace, "an InPlaceState cannot be combined with async callbacks: use State"),
        (WithSide, "side_inputs cannot be combined with async callbacks: add the side's value"),
        (AsyncWindow, "windows, joins and aggregates cannot have async callbacks: use def, and await in a bolt"),
        (AsyncResult, r"execute_window\(\) cannot be async: use def, and await in a bolt"),
    ],
)
def test_what_cannot_await_names_the_way_out(kind, advice):
    with pytest.raises(InvalidTopology, match=advice):
        job(kind(), []).create_topology()
