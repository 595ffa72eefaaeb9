"""Several scheduled runs give the results of one run, because the end of each leaves later work in the state."""

from ast import literal_eval
from collections import Counter
from math import inf
from random import Random

import pytest

from kit.refusals import refusals_of
from kit.restless import restless
from rainband import Last, ListState, LocalCluster, Sessions, Sliding, StatefulBolt, TopologyBuilder, Tumbling
from rainband.core.config.options import KEEP_OPEN
from rainband.runtime.health.open_results import describe_open_results
from rainband.sinks import FileSink
from rainband.sources import FileSpout, IterableSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.topology.traits.source_traits import SourceTraits

NIGHTS = (130, 130, 275, 400)  # the time up to which the sources have rows. The second night brings none


class CatchingUp(IterableSpout):
    """Stands for a lake table with `catch_up`."""

    def _describe_source(self):
        return SourceTraits(catches_up=True)


class Results(StatefulBolt):
    results = ListState[str]()

    def execute(self, tup):
        self.results.append(tup["value"])


def read(builder, name, rows):
    spout = CatchingUp([(row["user"], row["at"]) for row in rows], outputs=["user", "at"], event_time="at")
    return builder.source(spout, name=name).map(lambda row: {"user": row["user"], "at": row["at"]}).key_by("user")


def make_rows(name, until):
    return [{"user": Random(f"{name}{at}").randrange(4), "at": at} for at in range(0, until, 5)]


def collect(builder, results):
    results.map(repr).key_by(lambda result: "all").to("results", Results(), ordered=False)
    return builder.create_topology()


def find_results(running):
    return Counter(running.state("results", "all").get("results", []))


class Nights:
    """Runs one topology after the other, each from the savepoint of the last."""

    def __init__(self, folder, config=None):
        self.folder = folder
        self.config = {KEEP_OPEN: True, **(config or {})}
        self.savepoint = None

    def run(self, topology, kill_after_s=None, config=None, linger_s=0):
        with LocalCluster(virtual_clock=True) as cluster:
            running = cluster.submit(topology, config=self.config | (config or {}), start_from=self.savepoint)
            if kill_after_s is not None:
                running.wait_running(60)
                cluster.advance(kill_after_s)
                cluster.kill_worker()
            running.wait_drained(200)
            cluster.advance(linger_s)
            self.statistics = running.wait_drained(200)
            self.notices = [error.error for error in running.errors() if not error.count]
            results = find_results(running)
            self.savepoint = self.folder / f"after-{len(list(self.folder.iterdir()))}"
            running.kill(savepoint=self.savepoint)
        return results


def run_once(topology):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology)
        running.wait_drained(200)
        return find_results(running)


def count_seen(count, order):
    return count + 1, (order["at"], count + 1)


def stack_windows(orders, payments, tasks):
    counts = orders.window(Tumbling(20), lateness_s=0).count(name="small", parallelism=tasks)
    return counts.key_by("key").window(Tumbling(100), lateness_s=0).sum("value", name="large", parallelism=tasks)


STEPS = {
    "tumbling": lambda orders, payments, tasks: orders.window(Tumbling(100), lateness_s=7).count(parallelism=tasks),
    "sliding": lambda orders, payments, tasks: orders.window(Sliding(90, 30), 0).max("at", parallelism=tasks),
    "sessions": lambda orders, payments, tasks: orders.window(Sessions(22), 0).count(parallelism=tasks),
    "count windows": lambda orders, payments, tasks: orders.window(Last(7, every=7)).sum("at", parallelism=tasks),
    "stacked windows": stack_windows,
    "left join": lambda orders, payments, tasks: orders.left_join(payments, (0, 30), 0, parallelism=tasks),
    "as-of join": lambda orders, payments, tasks: orders.asof_join(payments, lateness_s=10, parallelism=tasks),
    "sorted": lambda orders, payments, tasks: orders.map_with_state(count_seen, 0, lateness_s=20, parallelism=tasks),
}


def build(step, until, tasks=1):
    builder = StreamBuilder("shop", {"topology.workers": tasks})
    orders = read(builder, "orders", make_rows("orders", until))
    payments = read(builder, "payments", make_rows("payments", until)) if "join" in step else None
    return collect(builder, STEPS[step](orders, payments, tasks))


def check_nights(folder, step, tasks=(1, 1, 1, 1), kill_after_s=None, config=None):
    expected = run_once(build(step, NIGHTS[-1]))
    nights = Nights(folder, config)
    for until, count in zip(NIGHTS, tasks, strict=True):
        results = nights.run(build(step, until, count), kill_after_s)
        assert results
        assert results <= expected
        assert (nights.statistics.late, nights.notices) == (0, [])
    assert "for the next run" in nights.statistics.diagnosis.text
    assert nights.run(build(step, NIGHTS[-1], tasks[-1]), config={KEEP_OPEN: False}) == expected
    assert describe_open_results(nights.statistics) == ""


@pytest.mark.slow
@pytest.mark.parametrize("step", STEPS)
def test_the_nights_give_the_results_of_one_run(tmp_path, step):
    check_nights(tmp_path, step)


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "step"), list(enumerate(STEPS)))
def test_the_nights_survive_kills_and_other_numbers_of_workers(tmp_path, seed, step):
    with restless(seed):
        check_nights(tmp_path, step, tasks=(2, 4, 4, 1), kill_after_s=Random(seed).choice([0.02, 0.05, 1.1, 3.0]))


@pytest.mark.slow
@pytest.mark.parametrize("step", ["sessions", "left join"])
def test_state_on_disk_keeps_the_open_work(tmp_path, step):
    check_nights(tmp_path, step, config={"topology.state.memory.mb": 16})


def count_by_minute(*tables, idle_s=30):
    builder = StreamBuilder("shop")
    sources = []
    for number, times in enumerate(tables):
        spout = CatchingUp([(at,) for at in times], outputs=["at"], event_time="at")
        spout.idle_s = idle_s
        sources.append(builder.source(spout, name=f"table{number}"))
    rows = sources[0].merge(*sources[1:]) if sources[1:] else sources[0]
    return collect(
        builder, rows.window(Tumbling(60), lateness_s=0).count(name="minutes").map(lambda count: count.value)
    )


def test_time_stands_still_after_a_run_which_counts_the_windows_that_wait(tmp_path):
    nights = Nights(tmp_path)
    assert nights.run(count_by_minute([1, 2, 119], idle_s=1), linger_s=5) == {"2": 1}
    assert "next run: 1 window. To emit" in describe_open_results(nights.statistics)


def test_the_number_of_windows_is_that_after_the_backlog(tmp_path, monkeypatch):
    monkeypatch.setattr("rainband.streams.running.aggregation.open_windows.KEYS_PER_REPORT", 1)
    builder = StreamBuilder("shop")
    orders = read(builder, "orders", [{"user": at % 20, "at": at} for at in range(300)])
    nights = Nights(tmp_path)
    nights.run(collect(builder, orders.window(Tumbling(20), lateness_s=59).count()))
    assert "next run: 60 windows." in describe_open_results(nights.statistics)


def test_catch_up_closes_all_windows_in_a_cluster_without_state():
    assert run_once(count_by_minute([1, 2, 61])) == {"2": 1, "1": 1}


@pytest.mark.parametrize(("idle_s", "expected"), [(30, {"2": 1, "1": 1}), (inf, {})])
def test_a_table_that_is_behind_holds_windows_open_only_if_it_is_never_idle(tmp_path, idle_s, expected):
    assert Nights(tmp_path).run(count_by_minute([1, 61, 121], [2], idle_s=idle_s)) == expected


def test_a_backlog_does_not_wait_for_a_table_that_rests(tmp_path, monkeypatch):
    monkeypatch.setattr("rainband.worker.watermarks.progress.LEAD_ROWS_MAX", 10)
    monkeypatch.setattr("rainband.worker.watermarks.progress.MARK_ROWS", 5)
    assert Nights(tmp_path).run(count_by_minute(range(100), [2], idle_s=inf)) == {}


def test_an_old_table_does_not_hold_back_a_spout_that_ends_the_input(tmp_path, monkeypatch):
    monkeypatch.setattr("rainband.local.cluster.as_only_run", lambda topology: topology)  # as if it had state
    builder = StreamBuilder("shop")
    orders = builder.source([{"user": 1, "at": 5000}, {"user": 1, "at": 5001}], event_time="at").key_by("user")
    pairs = orders.asof_join(read(builder, "rates", [{"user": 1, "at": 0}]), lateness_s=0)
    nights = Nights(tmp_path, {KEEP_OPEN: None})
    assert nights.run(collect(builder, pairs.map(lambda pair: pair.right["at"]))) == {"0": 1}


def test_each_run_waits_for_the_new_rows_of_a_table(tmp_path):
    def build_join(ordering_users):
        builder = StreamBuilder("shop")
        users = read(builder, "users", [{"user": user, "at": user} for user in range(max(ordering_users) + 1)])
        orders = read(builder, "orders", [{"user": user, "at": user} for user in ordering_users])
        return collect(builder, orders.latest_join(users).map(lambda pair: pair.right is not None))

    nights = Nights(tmp_path)
    nights.run(build_join([3]))
    assert nights.run(build_join([3, 90])) == {"True": 2}


class UntilRules(StatefulBolt):
    outputs = ("user", "value")
    side_inputs = ("rules",)

    def execute(self, tup):
        if tup.component == "orders":
            self.set_input_timer("rules", tup.time, str(tup["at"]))

    def on_input_timer(self, at, name):
        self.emit(["all", name])


def test_timers_on_a_side_input_wait_for_the_next_run(tmp_path):
    def build_rules(times):
        builder = TopologyBuilder("shop")
        builder.set_spout("orders", CatchingUp([(1, 10), (1, 50)], outputs=["user", "at"], event_time="at"))
        builder.set_spout("rules", CatchingUp([(1, at) for at in times], outputs=["user", "at"], event_time="at"))
        builder.set_bolt("wait", UntilRules()).fields_grouping("orders", ["user"]).fields_grouping("rules", ["user"])
        builder.set_bolt("results", Results()).fields_grouping("wait", ["user"])
        return builder.create_topology()

    nights = Nights(tmp_path)
    assert nights.run(build_rules([20])) == {"10": 1}
    assert nights.run(build_rules([20, 60])) == {"10": 1, "50": 1}


@pytest.mark.slow
@pytest.mark.parametrize(("keeps_open", "text"), [(True, "From this run on"), (False, f"set {KEEP_OPEN} to true")])
def test_a_run_after_an_end_advises_the_setting_only_if_it_would_help(tmp_path, keeps_open, text):
    nights = Nights(tmp_path)
    nights.run(build("tumbling", 130), config={KEEP_OPEN: False})
    nights.run(build("tumbling", 275), config={KEEP_OPEN: keeps_open})
    (notice,) = nights.notices
    assert text in notice


class Heartbeat(StatefulBolt):
    outputs = ("key", "value")

    def execute(self, tup):
        self.set_real_timer(self.real_time() + 5)

    def on_real_timer(self, at, name):
        self.emit(["all", "beat"])
        if self.watermark_of() != inf:
            self.set_real_timer(self.real_time() + 5)


class Delay(StatefulBolt):
    outputs = ("key", "value")

    def execute(self, tup):
        self.set_real_timer(self.real_time() + 20)

    def on_real_timer(self, at, name):
        self.emit(["all", "delayed"])


def build_timers(*bolts):
    builder = TopologyBuilder("shop")
    builder.set_spout("0", CatchingUp([("all", 10)], outputs=["key", "at"], event_time="at"))
    for number, bolt in enumerate(bolts):
        builder.set_bolt(str(number + 1), bolt).fields_grouping(str(number), ["key"])
    builder.set_bolt("results", Results()).fields_grouping(str(len(bolts)), ["key"])
    return builder.create_topology()


@pytest.mark.slow
def test_a_real_timer_that_repeats_until_the_end_waits_for_the_next_run(tmp_path):
    nights = Nights(tmp_path)
    first = nights.run(build_timers(Heartbeat()), linger_s=60)["beat"]
    assert 1 <= first <= 2
    assert "next run: 1 timer" in describe_open_results(nights.statistics)
    assert nights.run(build_timers(Heartbeat()))["beat"] > first


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_a_run_waits_for_the_real_timers_that_its_rows_have_set(tmp_path, seed):
    nights = Nights(tmp_path, {"topology.workers": seed + 1})
    with restless(seed):
        assert nights.run(build_timers(Delay(), Delay(), Delay())) == {"delayed": 1}


@pytest.mark.parametrize("step", [lambda orders: orders.count().final(), lambda orders: orders.debounce(3600)])
def test_steps_that_need_an_end_get_it_but_not_beside_windows(tmp_path, step):
    builder = StreamBuilder("shop")
    orders = read(builder, "orders", [{"user": 1, "at": 0}, {"user": 1, "at": 5}])
    step(orders).write(FileSink(tmp_path / "out"))
    Nights(tmp_path).run(collect(builder, orders.values()))
    assert len(read_lines(tmp_path / "out")) == 1

    orders.window(Tumbling(60), lateness_s=0).count(name="minutes").print()
    topology = builder.create_topology()
    (refusal,) = refusals_of(topology)
    assert "close the windows, pairs and timers of 'minutes' early" in refusal
    assert refusals_of(topology.with_config({KEEP_OPEN: False})) == []


def test_state_behind_final_is_refused():
    builder = StreamBuilder("shop")
    totals = read(builder, "orders", [{"user": 1, "at": 0}]).count(name="totals").final()
    (refusal,) = refusals_of(collect(builder, totals))
    assert "'results' keeps state, and would get the totals of 'totals' again" in refusal


@pytest.mark.parametrize(
    ("query", "options", "is_refused"),
    [
        ("SELECT name, count(*) FROM sales GROUP BY name", "", True),
        ("SELECT name, count(*) FROM sales GROUP BY name", ", follow = true", False),
        ("SELECT upper(name) FROM sales", "", False),
        ("SELECT name, count(*) FROM sales JOIN items USING (name) GROUP BY name", ", follow = true", False),
    ],
)
def test_a_query_that_waits_for_the_end_of_its_table_is_refused(tmp_path, query, options, is_refused):
    (tmp_path / "sales.jsonl").write_text('{"name": "tea"}\n')
    table = f"CREATE TABLE sales (name TEXT) WITH (connector = 'file', path = '{tmp_path}/sales.jsonl'{options})"
    items = f"CREATE TABLE items (name TEXT) WITH (connector = 'file', path = '{tmp_path}/sales.jsonl')"
    topology = Query(f"{table}; {items}; {query}").topology()._as_scheduled()
    assert ["is a table that ends" in refusal for refusal in refusals_of(topology)] == [True] * is_refused
    assert refusals_of(topology.with_config({KEEP_OPEN: False})) == []


def read_lines(folder):
    return [line for path in folder.glob("*.jsonl") for line in path.read_text().splitlines()]


def count_rows(prices):
    return prices.key_by("item").count().final().map(lambda total: {"item": total[0], "cents": total[1]})


# Each has the steps of a table, and what an order of tea and one of jam find after each of the EXPORTS.
EXPORTS = ["tea,300\njam,200\n", "tea,350\ntea,400\n", "tea,350\ntea,400\n"]
TABLE_STEPS = {
    "as it is": (lambda prices: prices, ["300 200", "400 None", "400 None"]),
    "counted": (count_rows, ["1 1", "2 None", "2 None"]),
    "sorted": (lambda prices: prices.key_by("item").first(lateness_s=10), ["300 200", "350 None", "350 None"]),
}


def build_pricing(folder, night, steps=TABLE_STEPS["as it is"][0], tasks=1):
    (folder / "prices.csv").write_text("item,cents\n" + EXPORTS[night])
    builder = StreamBuilder("shop", {"topology.workers": tasks})
    rows = [(earlier, item) for earlier in range(night + 1) for item in ("tea", "jam")]
    orders = builder.source(CatchingUp(rows, outputs=["night", "item"]), name="orders").key_by("item")
    spout = FileSpout(folder / "prices.csv", outputs=["item", "cents"], event_time=lambda row: int(row["cents"]))
    prices = builder.source(spout)
    pairs = orders.latest_join(steps(prices).key_by("item"), parallelism=tasks)
    priced = pairs.map(lambda pair: f"{pair.left['night']} {pair.key} {pair.right and pair.right['cents']}")
    return builder, prices, priced


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "table", "config"),
    [(0, "as it is", {"topology.state.memory.mb": 16}), (1, "counted", {}), (2, "sorted", {})],
)
def test_each_run_reads_a_finite_table_again(tmp_path, seed, table, config):
    steps, found = TABLE_STEPS[table]
    nights = Nights(tmp_path, config)
    expected = Counter()
    for night, tasks in enumerate([1, 1, 2]):
        builder, _, priced = build_pricing(tmp_path, night, steps, tasks)
        tea, jam = found[night].split()
        expected.update([repr(f"{night} tea {tea}"), repr(f"{night} jam {jam}")])
        with restless(seed):
            assert nights.run(collect(builder, priced), kill_after_s=0.05 if night else None) == expected
        assert nights.notices == []


@pytest.mark.slow
def test_a_state_directory_keeps_a_table_only_while_nothing_can_have_changed_it(tmp_path):
    def run_night(night, steps=lambda prices: prices, **options):
        builder = StreamBuilder("shop", {KEEP_OPEN: True})
        rows = [(earlier, "tea") for earlier in range(night + 1)]
        orders = builder.source(CatchingUp(rows, outputs=["night", "item"]), name="orders").key_by("item")
        prices = steps(builder.source(FileSpout(tmp_path / "prices.csv"), name="prices"))
        priced = orders.latest_join(prices.key_by("item")).map(lambda pair: (pair.left["night"], pair.right["cents"]))
        with LocalCluster(state=tmp_path / "state") as cluster:
            running = cluster.submit(collect(builder, priced), **options)
            rows_read = running.wait_drained(200).components["prices"].emitted
            return dict(map(literal_eval, find_results(running)))[night], rows_read

    (tmp_path / "prices.csv").write_text("item,cents\ntea,300\n")
    assert [run_night(0), run_night(1)] == [("300", 1), ("300", 0)]
    assert run_night(2, drop_state=["lookup"]) == ("300", 1)
    (tmp_path / "prices.csv").write_text("item,cents\ntea,400\n")
    assert [run_night(3), run_night(4)] == [("400", 1), ("400", 0)]
    assert [run_night(night, lambda prices: prices.map(dict)) for night in (5, 6)] == [("400", 1), ("400", 1)]


@pytest.mark.slow
def test_a_kept_table_is_read_again_once_none_is_a_key(tmp_path):
    def run_night(night, match_none):
        builder = StreamBuilder("shop", {KEEP_OPEN: True})
        rows = [(earlier, None) for earlier in range(night + 1)]
        orders = builder.source(CatchingUp(rows, outputs=["night", "item"]), name="orders").key_by("item")
        prices = builder.source(FileSpout(tmp_path / "prices.jsonl"), name="prices").key_by("item")
        pairs = orders.latest_join(prices, match_none=match_none)
        priced = pairs.map(lambda pair: (pair.left["night"], pair.right and pair.right["cents"]))
        with LocalCluster(state=tmp_path / "state") as cluster:
            running = cluster.submit(collect(builder, priced))
            running.wait_drained(200)
            return dict(map(literal_eval, find_results(running)))[night]

    (tmp_path / "prices.jsonl").write_text('{"item": null, "cents": 300}\n')
    assert [run_night(0, match_none=False), run_night(1, match_none=True)] == [None, 300]


def test_a_table_that_also_feeds_a_sink_is_continued(tmp_path):
    nights = Nights(tmp_path)
    for _ in range(2):
        builder, prices, priced = build_pricing(tmp_path, night=0)
        prices.write(FileSink(tmp_path / "archive"))
        nights.run(collect(builder, priced))
    assert len(read_lines(tmp_path / "archive")) == 2
