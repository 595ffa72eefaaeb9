"""`rolling`, where it meets crashes, deploys, bad rows, readers of its state and served functions."""

import random
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum
from statistics import median
from uuid import UUID

import pytest

from kit.payments import FEATURES, HOUR, MINUTE, START, check_features, make_payments, pay, stream_job
from rainband import (
    EventTime,
    InvalidTopology,
    LocalCluster,
    Refused,
    ReliableSpout,
    Sliding,
    UsageError,
    drive_topology,
    read_state,
)
from rainband.drpc import serve
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder, run_stream
from rainband.streams.running.aggregation.distinct import make_set, unite, unite_all

SPENT = {HOUR: {"n": "count", "spent": ("amount", "sum")}}
ON_DISK = {"topology.state.memory.mb": 1}
in_memory_and_on_disk = pytest.mark.parametrize("config", [{}, ON_DISK], ids=["memory", "disk"])


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def totals(job):
    return {row["id"]: (row["n"], row["spent"]) for row in job.written()}


@pytest.mark.slow
@in_memory_and_on_disk
def test_it_equals_duckdb_through_kills_and_rescaling(config):
    payments, chance = make_payments(600), random.Random(1)
    with drive_topology(stream_job(FEATURES), config=config) as job:
        for start in range(0, 600, 100):
            job.send("payments", *payments[start : start + 100])
            if start % 200:
                job.kill_worker("features")
            else:
                job.deploy(stream_job(FEATURES, parallelism=chance.choice([1, 2, 3])))
        job.finish("payments")
        assert sorted([row["id"] for row in job.written()]) == list(range(600))
        check_features(job.written(), payments, FEATURES)


def test_ties_count_each_other_and_steps_can_follow_each_other():
    rows = [pay(0, 0), pay(1, 60), pay(2, 60, card="ben"), pay(3, 60), pay(4, 60.000001)]
    cards = StreamBuilder("risk").source(rows, event_time="at").key_by("card")
    shops = cards.rolling({timedelta(minutes=1): {"of_card": "count"}}, lateness_s=0).key_by("shop")
    results = run_stream(shops.rolling({0: {"of_shop": "count"}}, lateness_s=0, name="shops"))
    assert [(row["of_card"], row["of_shop"]) for row in sorted(results, key=lambda row: row["id"])] == [
        (1, 1), (3, 3), (1, 3), (3, 3), (3, 1)
    ]  # fmt: skip


class Kind(Enum):
    CHIP = "chip"
    ONLINE = "online"


@dataclass
class Attempt:
    card: str
    shop: str
    kind: Kind
    at: float


def test_it_takes_models_and_keys_of_several_fields():
    rows = [Attempt("ann", "bakery", kind, at) for at, kind in enumerate([Kind.CHIP, Kind.CHIP, Kind.ONLINE])]
    keyed = StreamBuilder("risk").source(rows, event_time="at").key_by("card", "shop")
    *_, last = run_stream(keyed.rolling({9: {"kinds": ("kind", "distinct")}}, lateness_s=0))
    assert last == {"card": "ann", "shop": "bakery", "kind": Kind.ONLINE, "at": 2, "kinds": 2}


def refuse_third(row):
    if row["id"] == 3:
        raise ValueError("no score")
    return row


def test_late_and_bad_rows_do_not_count_but_one_that_fails_later_does():
    with drive_topology(stream_job(SPENT, after=refuse_third), raise_errors=False) as job:
        job.send("payments", pay(0, 0), pay(1, 10, amount="ten"), pay(2, 20), pay(3, 20), pay(4, 100))
        job.send("payments", pay(5, 50), pay(6, 200), pay(7, 300))
        job.advance(20)
        step = job.statistics().components["features"]
        assert (step.late, step.dead_letters) == (1, 2)
        job.deploy(stream_job(SPENT, after=dict))
        job.replay_dead_letters()
        job.finish("payments")
        assert totals(job) == {0: (1, 1), 2: (3, 3), 3: (3, 3), 4: (4, 4), 6: (5, 5), 7: (6, 6)}


@in_memory_and_on_disk
def test_statistics_count_keys_and_quiet_ones_expire(config, tmp_path):
    with drive_topology(stream_job({MINUTE: {"ids": ("id", "distinct")}}), config=config) as job:
        job.send("payments", *[pay(n, n / 10, card=f"card{n % 2}") for n in range(200)], pay(200, 30))
        job.advance(2)
        assert job.statistics().components["features"].state.keys == 2
        for seconds in range(200, 240, 10):
            job.send("payments", pay(seconds, seconds))
            job.advance(2)
        job.savepoint(tmp_path / "saved")
    assert {entry.key[0] for entry in read_state(tmp_path / "saved", "features")} == {"ann"}


class BusyShop(ReliableSpout):
    """Emits payments until their number is `due`. Each has a new buyer, and a lower amount."""

    outputs = ("shop", "buyer", "amount", "at")
    due = sent = 0

    def event_time(self, values, stream):
        return values[-1]

    def next_tuple(self):
        while self.sent < BusyShop.due:
            self.emit(["bakery", self.sent, 1e6 - self.sent / 2, START + self.sent], message_id=self.sent)
            self.sent += 1

    def position(self):
        return self.sent

    def seek(self, position):
        self.sent = position


def list_checkpoint_sizes(rows_in_range, config, seconds=12):
    """Return the bytes of the checkpoints while 50 payments a second push older ones out."""
    BusyShop.due = rows_in_range
    features = {"n": "count", "spent": ("amount", "sum"), "high": ("amount", "max"), "buyers": ("buyer", "distinct")}
    builder = StreamBuilder("risk")
    shops = builder.source(BusyShop()).key_by("shop")
    shops.rolling({rows_in_range: features}, lateness_s=0, name="features").filter(lambda row: False).print()
    sizes = {}
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology(), config=config)
        cluster.advance(4)
        for _ in range(seconds):
            BusyShop.due += 50
            cluster.advance(1)
            last = running.statistics().checkpoints.last
            sizes[last.number] = last.bytes
        assert running.state("features", "bakery")["aggregates"]["buyers"] == rows_in_range + 1
    return list(sizes.values())


@pytest.mark.slow
@in_memory_and_on_disk
def test_a_checkpoint_has_only_what_changed_however_many_rows_are_in_range(config):
    few, many = (median(list_checkpoint_sizes(rows, config)) for rows in (300, 3000))
    assert 1000 < many < 1.5 * few


@in_memory_and_on_disk
def test_a_key_can_be_read_and_erased(config, tmp_path):
    with drive_topology(stream_job(SPENT), config=config) as job:
        job.send("payments", *[pay(n, n) for n in range(100)], pay(100, 100, card="ben"), pay(101, 110))
        assert job.state("features", "ann") == {"aggregates": {"n": 100, "spent": 100}}
        assert sorted([key for key, _ in job.scan("features")]) == [("ann",), ("ben",)]
        job.delete_state("features", "ann")
        job.savepoint(tmp_path / "saved")
        job.send("payments", pay(102, 120), pay(103, 120, card="ben"))
        job.finish("payments")
        assert (totals(job)[102], totals(job)[103]) == ((1, 1), (2, 2))
    entries = list(read_state(tmp_path / "saved", "features"))
    assert {entry.key for entry in entries} == {("ben",)}
    assert [entry.value for entry in entries if entry.name == "aggregates"] == [{"n": 1, "spent": 1}]


@pytest.mark.parametrize("huge", [-(10**400), Decimal("1E+999999"), Decimal("1E-999999")], ids=["int", "high", "low"])
def test_a_number_that_would_break_the_total_fails_alone(huge):
    with drive_topology(stream_job({HOUR: {"mean": ("amount", "mean")}}), raise_errors=False) as job:
        job.send("payments", pay(0, 0, Decimal("1.5")), pay(1, 10, huge), pay(2, 20, 2.5))
        job.finish("payments")
        assert [row["mean"] for row in job.written()] == [1.5, 2]
        assert job.dead_letters().kept == 1


def test_a_deploy_adds_features_of_the_kept_rows_at_once():
    payments = make_payments(200)
    gained = {MINUTE: {"n_1m": "count", "high_1m": ("amount", "max")}, HOUR: {"prices_1h": ("amount", "distinct")}}
    with drive_topology(stream_job(SPENT)) as job:
        job.send("payments", *payments[:150])
        earlier = len(job.written())
        job.deploy(stream_job(gained))
        job.send("payments", *payments[150:])
        job.finish("payments")
        assert len(job.written()) == 200
        check_features(job.written()[earlier:], payments, gained)


def test_a_deploy_that_needs_more_than_was_kept_is_refused_unless_the_user_accepts_that():
    shops = {HOUR: {"n": "count", "spent": ("amount", "sum"), "shops": ("shop", "distinct")}}
    with drive_topology(stream_job(SPENT)) as job:
        job.send("payments", pay(0, 0, shop="a"), pay(1, 10, shop="b"))
        with pytest.raises(Refused, match=r"has not kept shop of earlier rows.*under another name.*--keep-state"):
            job.deploy(stream_job(shops))
        with pytest.raises(Refused, match="has kept the rows of 60 min, but now needs 2 h"):
            job.deploy(stream_job({2 * HOUR: {"n": "count"}}))
        job.deploy(stream_job(shops), keep_state=["features"])
        job.finish("payments")
        assert (job.written()[-1]["n"], job.written()[-1]["shops"]) == (2, 1)


def cents(payment):
    return payment["amount"] * 100


def test_the_aggregates_of_a_function_can_be_added_and_renamed():
    with drive_topology(stream_job({HOUR: {"total": (cents, "sum")}})) as job:
        job.send("payments", pay(0, 0, 3), pay(1, 10, 2))
        job.deploy(stream_job({HOUR: {"spent": (cents, "sum"), "high": (cents, "max")}}))
        job.finish("payments")
        assert (job.written()[-1]["spent"], job.written()[-1]["high"]) == (500, 300)


def test_an_edited_function_is_refused_unless_the_user_keeps_its_earlier_values():
    def spending(factor):
        return stream_job({HOUR: {"spent": (lambda payment: payment["amount"] * factor, "sum")}})

    with drive_topology(spending(1)) as job:
        job.send("payments", pay(0, 0, 3), pay(1, 10, 2))
        job.deploy(spending(1))
        with pytest.raises(Refused, match=r"the function for 'spent' has changed.*--keep-state features"):
            job.deploy(spending(100))
        job.deploy(spending(100), keep_state=["features"])
        job.finish("payments")
        assert job.written()[-1]["spent"] == 203


def with_history(has_history):
    builder = StreamBuilder("risk")
    live = FileSpout("payments.jsonl", outputs=list(pay(0, 0)), event_time="at", follow=True)
    rows = builder.source(live, name="payments", after="history" if has_history else "")
    if has_history:
        archive = FileSpout("old.jsonl", outputs=live.outputs, event_time="at", check=False)
        rows = rows.merge(builder.source(archive, name="history"))
    rows.key_by("card").rolling(SPENT, lateness_s=5, name="features").write(FileSink("out"), name="out")
    return builder.create_topology()


def test_history_for_a_running_step_is_refused_unless_the_step_starts_over():
    with drive_topology(with_history(False)) as job:
        job.send("payments", pay(0, 100), pay(1, 200))
        with pytest.raises(Refused, match="'payments' now comes after 'history', but 'features' keeps its watermark"):
            job.deploy(with_history(True))
        job.deploy(with_history(True), drop_state=["*"])
        job.send("history", pay(2, 0))
        job.finish("history")
        job.send("payments", pay(3, 300), pay(4, 400))
        job.deploy(with_history(True))
        job.finish("payments")
        assert totals(job)[4] == (5, 5)


@pytest.mark.parametrize(
    ("ranges", "problem"),
    [
        ({"n": "count"}, "was given 'count' for 'n'"),
        ({-1: {"n": "count"}}, "for -1"),
        ({60: {"n": ("amount", "first")}}, "The statistics are count, sum"),
        ({60: {"n": "count"}, 90: {"n": "count"}}, "two aggregates called 'n'"),
        ({60: {"amount": "count"}}, "would replace the field 'amount'"),
    ],
)
def test_a_mistake_in_the_ranges_is_explained(ranges, problem):
    with pytest.raises(InvalidTopology, match=problem):
        stream_job(ranges)


# Served functions


def decide(payment):
    return payment["n"], payment["spent"]


@in_memory_and_on_disk
def test_a_request_counts_as_the_newest_element_and_is_not_kept(config):
    with drive_topology(stream_job(SPENT, serves=[serve(decide)], parallelism=2), config=config) as job:
        assert job.call("decide", pay(9, 0, 5)) == [1, 5]
        job.send("payments", pay(0, 0), pay(1, 100), pay(2, 101), pay(3, 99, card="ben"))
        assert list(totals(job)) == [0]  # the others wait for the watermark
        assert job.call("decide", pay(9, 102, 5)) == [4, 8]
        assert job.call("decide", pay(9, 50, 5)) == [4, 8]
        assert job.call("decide", {"card": "ann", "amount": 5}) == [4, 8]
        assert job.call("decide", pay(9, HOUR + 100.5, 5)) == [2, 6]
        assert job.call("decide", pay(9, 102, 5, card="ben")) == [2, 6]
        job.finish("payments")
        assert totals(job) == {0: (1, 1), 1: (2, 2), 2: (3, 3), 3: (1, 1)}


@pytest.mark.parametrize("bad", [{"card": "ann"}, pay(9, 0, "ten"), {**pay(9, 0), "at": "noon"}])
def test_an_invalid_request_is_refused(bad):
    with drive_topology(stream_job(SPENT, serves=[serve(decide)])) as job:
        with pytest.raises(UsageError, match=r"amount|ten|noon"):
            job.call("decide", bad)
        assert not job.errors()


def test_a_request_that_an_aggregated_function_cannot_read_is_invalid():
    with drive_topology(stream_job({HOUR: {"n": "count", "spent": (cents, "sum")}}, serves=[serve(decide)])) as job:
        with pytest.raises(UsageError, match=r"KeyError\('amount'\).*of=Model"):
            job.call("decide", {"card": "ann"})
        assert not job.errors()


@dataclass
class Visit:
    card: str
    shop: UUID


def test_text_in_a_request_is_not_counted_beside_the_value_that_it_spells():
    def count_shops(visit):
        return visit["shops"]

    serves = [serve(count_shops), serve(count_shops, name="converted", of=Visit)]
    with drive_topology(stream_job({HOUR: {"shops": ("shop", "distinct")}}, serves=serves)) as job:
        job.send("payments", pay(0, 0, shop=UUID(int=1)), pay(1, 0, card="ben"))
        request = {"card": "ann", "shop": str(UUID(int=1))}
        with pytest.raises(UsageError, match=r"shop is a string, but .* type UUID.*of=Model"):
            job.call("count_shops", request)
        assert job.call("converted", request) == 1
        assert job.call("count_shops", {**request, "card": "ben"}) == 2


def test_a_request_is_dated_as_the_rows_of_the_source_are():
    builder = StreamBuilder("risk")
    source = FileSpout("in.jsonl", outputs=["card", "amount", "ms"], event_time=EventTime("ms", unit="ms"), follow=True)
    cards = builder.source(source, name="payments").key_by("card")
    cards.rolling(SPENT, lateness_s=5, serves=[serve(decide)]).write(FileSink("out"))
    with drive_topology(builder.create_topology()) as job:
        job.send("payments", ["ann", 1, START * 1000])
        for later_ms, answer in [(HOUR * 1000, [2, 3]), (HOUR * 1000 + 1, [1, 2])]:
            assert job.call("decide", {"card": "ann", "amount": 2, "ms": START * 1000 + later_ms}) == answer


def test_what_cannot_be_served_is_refused():
    with pytest.raises(InvalidTopology, match="Give it one parameter"):
        stream_job(SPENT, serves=[serve(lambda state, request: None, name="decide")])
    with pytest.raises(InvalidTopology, match="once"):
        stream_job(SPENT, serves=[serve(decide, once="id")])


# "distinct" in `agg`


def test_agg_counts_distinct_values_but_not_none():
    rows = [pay(n, n, amount) for n, amount in enumerate([None, 1, 1.0, "1", float("nan"), float("nan"), (1, 2)])]
    cards = StreamBuilder("risk").source(rows, event_time="at").key_by("card")
    results = run_stream(cards.agg({"prices": ("amount", "distinct")}))
    assert [result["prices"] for _, result in results] == [0, 1, 1, 2, 3, 3, 4]


def test_equal_values_are_one_distinct_value():
    noon = datetime(2026, 3, 1, 12, tzinfo=UTC)
    groups = [
        [0, -0.0, False, Decimal("0.00")],
        [100, 100.0, Decimal("1E+2")],
        [0.1],
        [Decimal("0.1")],
        ["100"],
        [b"100"],
        [noon, noon.astimezone(timezone(timedelta(hours=2)))],
        [noon.replace(tzinfo=None)],
        [(1, "a"), (1.0, "a")],
        [("1,a",)],
    ]
    sets = [set(map(make_set, group)) for group in groups]
    assert [len(digests) for digests in sets] == [1] * len(groups)
    assert len(set().union(*sets)) == len(groups)


def test_agg_counts_distinct_values_in_sliding_windows():
    rows = [pay(n, n / 10, shop=n % 150) for n in range(300)]
    windows = StreamBuilder("risk").source(rows, event_time="at").key_by("card").window(Sliding(20, 10), lateness_s=0)
    results = run_stream(windows.agg({"shops": ("shop", "distinct")}))
    assert [window.value["shops"] for window in results] == [100, 150, 150, 100]


def test_a_large_set_is_cut_into_small_chunks():
    known = make_set(None)
    for value in [*range(5000), *range(0, 5000, 7)]:
        known = unite(known, make_set(value))
    assert sum(map(len, known)) == sum(map(len, unite_all([known, make_set(3), known]))) == 16 * 5000
    assert max(map(len, known)) < 16 * 1000
