"""Sinks write each row once, whatever dies, and only what a checkpoint covers."""

from __future__ import annotations

import json
import math
import sqlite3
from collections.abc import Sequence
from datetime import date, datetime, time
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest

from rainband import (
    FailTuple,
    InvalidTopology,
    LocalCluster,
    ReliableSpout,
    Sink,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tuple,
    UsageError,
    complete_topology,
    run_bolt,
)
from rainband.sinks import FileSink, SqlSink
from rainband.worker.bolts.sinks import processor as sinks

ROWS = 2000


class Numbers(ReliableSpout):
    outputs = ("key", "n")

    def open(self, context: Any) -> None:
        self.n = 0

    def next_tuple(self) -> None:
        if self.n == ROWS:
            self.finish()
            return
        self.emit([f"k{self.n % 5}", self.n], message_id=self.n)
        self.n += 1

    def position(self) -> int:
        return self.n

    def seek(self, position: int) -> None:
        self.n = position


class Running(StatefulBolt):
    """The running total of each key."""

    outputs = ("key", "n", "total")
    total = State(0)

    def execute(self, tup: Tuple) -> None:
        self.total += tup["n"]
        self.emit([*self.key, tup["n"], self.total])


def topology(sink: Sink, workers: int = 1) -> Any:
    builder = TopologyBuilder("sinks", config={"topology.workers": workers, "topology.checkpoint.interval.secs": 0.2})
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("running", Running(), parallelism=2).fields_grouping("numbers", ["key"])
    builder.set_bolt("sink", sink, parallelism=2).fields_grouping("running", ["key"])
    return builder.create_topology()


def truth() -> list[tuple[str, int, int]]:
    totals = dict.fromkeys([f"k{key}" for key in range(5)], 0)
    rows = []
    for n in range(ROWS):
        totals[f"k{n % 5}"] += n
        rows.append((f"k{n % 5}", n, totals[f"k{n % 5}"]))
    return rows


def run_with_kills(made: Any, seed: int) -> None:
    dice = Random(seed)
    with LocalCluster(virtual_clock=True, seed=seed) as cluster:
        running = cluster.submit(made)
        for _ in range(dice.randrange(4)):
            cluster.advance(dice.random())
            if running.statistics().workers_running:
                cluster.kill_worker()
        for _ in range(100):
            cluster.advance(0.5)
            if running.statistics().drained:
                return
    raise AssertionError("not drained")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_files_have_each_row_once(tmp_path: Path, seed: int) -> None:
    run_with_kills(topology(FileSink(tmp_path), workers=1 + seed % 3), seed)
    rows = [json.loads(line) for path in tmp_path.glob("*.jsonl") for line in path.read_text().splitlines()]
    assert sorted((row["key"], row["n"], row["total"]) for row in rows) == sorted(truth())


@pytest.mark.slow
def test_files_that_were_taken_away_do_not_come_back_when_a_worker_dies(tmp_path: Path) -> None:
    """Otherwise whoever loads them and deletes them would load the last ones twice."""
    with LocalCluster(virtual_clock=True, seed=1) as cluster:
        cluster.submit(topology(FileSink(tmp_path))).wait_drained(60)
        cluster.advance(1)
        for path in tmp_path.iterdir():
            path.unlink()
        cluster.kill_worker()
        cluster.advance(10)
        assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_tables_have_each_row_once_or_the_newest_of_each_key(tmp_path: Path, seed: int) -> None:
    url = f"sqlite:///{tmp_path}/all.db"
    run_with_kills(topology(SqlSink("rows", url=url), workers=1 + seed % 3), seed)
    with sqlite3.connect(tmp_path / "all.db") as connection:
        assert sorted(connection.execute("SELECT key, n, total FROM rows")) == sorted(truth())
    url = f"sqlite:///{tmp_path}/folder/that/is/new/newest.db"
    run_with_kills(topology(SqlSink("totals", url=url, key=["key"]), workers=1 + seed % 3), seed)
    with sqlite3.connect(tmp_path / "folder/that/is/new/newest.db") as connection:
        found = dict(connection.execute("SELECT key, total FROM totals"))
    assert found == {key: total for key, _, total in truth()}


@pytest.mark.slow
@pytest.mark.parametrize("columns", ["key TEXT, n, total", "key TEXT PRIMARY KEY, n, total, note DEFAULT 'new'"])
def test_rows_are_replaced_in_tables_of_the_user(tmp_path: Path, columns: str) -> None:
    with sqlite3.connect(tmp_path / "own.db") as connection:
        connection.execute(f"CREATE TABLE totals ({columns})")
        connection.execute("INSERT INTO totals (key, total) VALUES ('k0', -1)")
        if "note" in columns:
            connection.execute("UPDATE totals SET note = 'old'")
    run_with_kills(topology(SqlSink("totals", url=f"sqlite:///{tmp_path}/own.db", key=["key"]), workers=1), 0)
    with sqlite3.connect(tmp_path / "own.db") as connection:
        found = list(connection.execute("SELECT key, total FROM totals"))
        assert sorted(found) == sorted({key: total for key, _, total in truth()}.items())
        if "note" in columns:
            assert set(connection.execute("SELECT note FROM totals")) == {("old",), ("new",)}


def test_a_batch_that_raises_is_written_again_and_rows_can_be_refused() -> None:
    seen: list[tuple[str, list[int]]] = []

    class Picky(Sink):
        def prepare(self, context: Any) -> None:
            self.tries = 0

        def write(self, tups: Sequence[Tuple], batch: str) -> None:
            seen.append((batch, [tup["n"] for tup in tups]))
            self.tries += 1
            if self.tries == 1:
                raise ConnectionError("away")
            bad = [tup for tup in tups if tup["n"] == 3]
            if bad:
                raise FailTuple("three", tups=bad)

    builder = TopologyBuilder("picky")
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("picky", Picky()).shuffle_grouping("numbers")
    rows = [["a", n] for n in range(5)]
    made = builder.create_topology()
    done = complete_topology(made, sources={"numbers": rows}, raise_errors=False)
    assert [numbers for _, numbers in seen] == [[0, 1, 2, 3, 4], [0, 1, 2, 3, 4], [0, 1, 2, 4]]
    assert len({batch for batch, _ in seen}) == 1
    assert done.emitted("picky", "dead_letters") == [("numbers", "default", ("a", 3), 0, "FailTuple: three")]


@pytest.mark.slow
def test_a_refused_row_is_a_dead_letter_although_its_worker_dies_once_the_others_are_written() -> None:
    written: dict[str, list[int]] = {}

    class Picky(Sink):
        def write(self, tups: Sequence[Tuple], batch: str) -> None:
            bad = [tup for tup in tups if tup["n"] == 3]
            if bad and batch not in written:
                raise FailTuple("three", tups=bad)
            written.setdefault(batch, [tup["n"] for tup in tups])

    class Letters(StatefulBolt):
        rows = State[list[Any]]([])

        def execute(self, letter: Tuple) -> None:
            self.rows.append(letter["values"])

    builder = TopologyBuilder("picky")
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("picky", Picky()).shuffle_grouping("numbers")
    builder.set_bolt("letters", Letters()).global_grouping("picky", stream="dead_letters")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        while not written:
            cluster.advance(0.1)
        cluster.kill_worker()
        cluster.advance(10)
        assert running.state("letters") == {"rows": [("k3", 3)]}
    assert sorted(n for numbers in written.values() for n in numbers) == [n for n in range(ROWS) if n != 3]


def test_tables_without_fitting_columns_get_text_and_what_does_not_fit_is_a_dead_letter(tmp_path: Path) -> None:
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        connection.execute("CREATE TABLE orders (id INTEGER, items TEXT)")
    rows = [[1, ["tea", "milk"]], [2**70, []], [3, {"tea": 2}]]
    seen = run_bolt(
        SqlSink("orders", url=f"sqlite:///{tmp_path}/shop.db"), rows, fields=["id", "items"], raise_errors=False
    )
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        assert sorted(connection.execute("SELECT * FROM orders")) == [(1, '["tea", "milk"]'), (3, '{"tea": 2}')]
    ((*_, values, _, reason),) = seen.emitted("dead_letters")
    assert values == (2**70, [])
    assert "too large" in reason


@pytest.mark.parametrize(
    ("values", "stored"),
    [
        ([UUID(int=5), None, time(1, 2)], [f"{UUID(int=5)}", None, "01:02:00"]),
        ([{1, 2}, {(3,): 4}, {5: {6}}], ["[1, 2]", '{"(3,)": 4}', '{"5": [6]}']),
        ([1, 2.5, True], [1.0, 2.5, 1.0]),
        ([1, 2.5, "a", b"b"], ["1", "2.5", "a", "Yg=="]),
    ],
)
def test_a_value_that_the_driver_does_not_know_becomes_text_or_a_dead_letter(
    tmp_path: Path, values: list[Any], stored: list[Any]
) -> None:
    sink = SqlSink("things", url=f"sqlite:///{tmp_path}/shop.db")
    seen = run_bolt(sink, [[value] for value in values], fields=["thing"], raise_errors=False)
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        assert [thing for (thing,) in connection.execute("SELECT thing FROM things")] == stored
    assert len(seen.emitted("dead_letters")) == len(values) - len(stored)


def test_decimals_fit_every_column_of_sqlite(tmp_path: Path) -> None:
    """The driver refuses them, which looked like a database that is away, so the batch was tried again for ever."""
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        connection.execute("CREATE TABLE prices (euros, cents INTEGER, rate NUMERIC)")
    row = [Decimal("1.10"), Decimal(110), Decimal("0.5")]
    run_bolt(SqlSink("prices", url=f"sqlite:///{tmp_path}/shop.db"), [row], fields=["euros", "cents", "rate"])
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        assert list(connection.execute("SELECT * FROM prices")) == [("1.10", 110, 0.5)]


def test_all_keywords_of_sqlite_can_be_names(tmp_path: Path) -> None:
    run_bolt(SqlSink("nothing", url=f"sqlite:///{tmp_path}/shop.db"), [[1]], fields=["returning"])
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        assert list(connection.execute('SELECT "returning" FROM "nothing"')) == [(1,)]


def test_what_json_does_not_support_becomes_text_in_files(tmp_path: Path) -> None:
    """If `write` raised for such a row, its batch would be tried again for ever."""
    values = [{date(2026, 1, 2): 1}, [{(1, "a"): {None: 2}}], math.nan, {"b": {3, 4}}]
    run_bolt(FileSink(tmp_path), [[value] for value in values], fields=["it"])
    rows = [json.loads(line, parse_constant=pytest.fail) for line in next(tmp_path.iterdir()).read_text().splitlines()]
    assert [row["it"] for row in rows] == [{"2026-01-02": 1}, [{"(1, 'a')": {"null": 2}}], "nan", {"b": [3, 4]}]


def test_a_row_that_does_not_fit_a_column_does_not_hold_up_the_others(tmp_path: Path) -> None:
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        connection.execute("CREATE TABLE prices (tea TEXT, euros FLOAT)")
    rows: list[list[object]] = [["green", 2.5], ["black", "dear"], ["white", 4.0]]
    sink = SqlSink("prices", url=f"sqlite:///{tmp_path}/shop.db")
    seen = run_bolt(sink, rows, fields=["tea", "euros"], raise_errors=False)
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        assert list(connection.execute("SELECT * FROM prices")) == [("green", 2.5), ("white", 4.0)]
    assert [letter[2] for letter in seen.emitted("dead_letters")] == [("black", "dear")]


def test_text_that_the_driver_cannot_encode_does_not_hold_up_the_others(tmp_path: Path) -> None:
    """Programs that cut text in the middle of an emoji leave half of it."""
    sink = SqlSink("things", url=f"sqlite:///{tmp_path}/shop.db")
    seen = run_bolt(sink, [["a"], ["\ud83d"], ["b"]], fields=["thing"], raise_errors=False, check_values=False)
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        assert list(connection.execute("SELECT * FROM things")) == [("a",), ("b",)]
    assert [letter[2] for letter in seen.emitted("dead_letters")] == [("\ud83d",)]


def test_each_rejected_row_has_its_own_reason(tmp_path: Path) -> None:
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        connection.execute("CREATE TABLE prices (tea TEXT NOT NULL, cents INTEGER CHECK (cents > 0))")
    sink = SqlSink("prices", url=f"sqlite:///{tmp_path}/shop.db")
    seen = run_bolt(sink, [["green", -1], ["black", 4], [None, 3]], fields=["tea", "cents"], raise_errors=False)
    reasons = [letter[4] for letter in seen.emitted("dead_letters")]
    assert reasons == [
        "FailTuple: CHECK constraint failed: cents > 0",
        "FailTuple: NOT NULL constraint failed: prices.tea",
    ]


def test_equal_moments_of_different_time_zones_are_one_value(tmp_path: Path) -> None:
    """SQLite stores no time zones."""
    moments = [datetime(2024, 1, 1, hour, tzinfo=ZoneInfo(zone)) for hour, zone in [(9, "Asia/Tokyo"), (0, "UTC")]]
    sink = SqlSink("things", url=f"sqlite:///{tmp_path}/shop.db", key=["at"])
    run_bolt(sink, [[moment, n] for n, moment in enumerate(moments)], fields=["at", "n"])
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        assert list(connection.execute("SELECT * FROM things")) == [("2024-01-01 00:00:00.000000", 1)]


@pytest.mark.parametrize("columns", ["", "total, n, key"])
def test_inputs_with_different_fields_fill_different_columns(tmp_path: Path, columns: str) -> None:
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        if columns:
            connection.execute(f"CREATE TABLE things ({columns})")
    builder = TopologyBuilder("shop")
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("running", Running()).fields_grouping("numbers", ["key"])
    sink = SqlSink("things", url=f"sqlite:///{tmp_path}/shop.db")
    builder.set_bolt("store", sink).shuffle_grouping("numbers").shuffle_grouping("running")
    complete_topology(builder.create_topology(), sources={"numbers": [["a", 1], ["a", 2]]})
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        rows = set(connection.execute("SELECT key, n, total FROM things"))
    assert rows == {("a", 1, None), ("a", 2, None), ("a", 1, 1), ("a", 2, 3)}


@pytest.mark.parametrize("column", ["", "basket JSON"])
def test_none_is_null_in_columns_of_json_too(tmp_path: Path, column: str) -> None:
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        if column:
            connection.execute(f"CREATE TABLE orders ({column})")
    run_bolt(SqlSink("orders", url=f"sqlite:///{tmp_path}/shop.db"), [[["tea"]], [None]], fields=["basket"])
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        assert list(connection.execute("SELECT basket FROM orders")) == [('["tea"]',), (None,)]


def test_a_field_without_a_column_is_an_error_instead_of_left_out(tmp_path: Path) -> None:
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        connection.execute("CREATE TABLE prices (tea TEXT, cents INTEGER)")
    with pytest.raises(UsageError, match="the table 'prices' has no column 'cent'"):
        run_bolt(SqlSink("prices", url=f"sqlite:///{tmp_path}/shop.db"), [["green", 250]], fields=["tea", "cent"])


def test_the_key_of_a_sink_must_be_in_its_rows() -> None:
    builder = TopologyBuilder("shop")
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("store", SqlSink("totals", url="sqlite://", key=["name"])).shuffle_grouping("numbers")
    with pytest.raises(InvalidTopology, match=r"its key names 'name', but 'numbers' emits \['key', 'n'\]"):
        builder.create_topology()


def test_rows_that_replace_each_other_must_meet_in_one_task() -> None:
    builder = TopologyBuilder("shop")
    builder.set_spout("numbers", Numbers())
    sink = SqlSink("totals", url="sqlite://", key=["key"])
    builder.set_bolt("store", sink, 2).shuffle_grouping("numbers")
    with pytest.raises(InvalidTopology, match=r"use fields_grouping\('numbers', \['key'\]\)"):
        builder.create_topology()


class Picky(Sink):
    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        if too_large := [tup for tup in tups if tup["n"] > 1]:
            raise FailTuple("too large", tups=too_large)


class PickyBlocking(Picky):
    blocking = True


class PickyAsync(Picky):
    async def write(self, tups: Sequence[Tuple], batch: str) -> None:  # type: ignore[override]
        super().write(tups, batch)


@pytest.mark.parametrize("sink", [Picky(), PickyBlocking(), PickyAsync()])
def test_the_test_kit_says_which_rows_a_sink_has_written(sink: Sink) -> None:
    seen = run_bolt(sink, [[0], [2], [1], [3]], fields=["n"], raise_errors=False)
    assert seen.acked == [(0,), (1,)]
    assert seen.failed == [(2,), (3,)]


class Away(Sink):
    """Its service comes back after `failures` tries."""

    def __init__(self, failures: int) -> None:
        self.failures = failures
        self.tries: list[tuple[str, int]] = []

    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        self.tries.append((batch, len(tups)))
        if len(self.tries) <= self.failures:
            raise ConnectionError("away")


@pytest.mark.slow
def test_the_last_batch_is_retried_after_all_spouts_have_finished() -> None:
    result = complete_topology(topology(Away(4)))
    for sink in result.instances("sink"):
        assert len(sink.tries) >= 5
        assert len(set(sink.tries[:5])) == 1


@pytest.mark.slow
def test_an_error_of_a_sink_that_lasts_is_raised_in_tests() -> None:
    with pytest.raises(ConnectionError, match="away"):
        complete_topology(topology(Away(1000)))


class Trickle(Numbers):
    """Emits at every other call, so that time passes between two rows."""

    calls = 0

    def next_tuple(self) -> None:
        self.calls += 1
        if self.calls % 2:
            Numbers.next_tuple(self)


@pytest.mark.slow
def test_a_sink_that_was_away_for_hundreds_of_checkpoints_writes_them_all() -> None:
    """Each has its own batch. They must not be written by recursion."""
    sink = Away(12)
    config = {"topology.checkpoint.interval.secs": 0.1, "topology.spout.wait.ms": 100.0}
    builder = TopologyBuilder("away", config=config)
    builder.set_spout("numbers", Trickle())
    builder.set_bolt("sink", sink).shuffle_grouping("numbers")
    with LocalCluster(virtual_clock=True, seed=1) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(600)


@pytest.mark.slow
@pytest.mark.parametrize(("before", "after"), [(2, 3), (3, 2)])
def test_older_rows_do_not_replace_newer_ones_when_a_sink_that_is_out_gets_other_tasks(before: int, after: int) -> None:
    """The batches that were not written yet go to some tasks, and newer rows with the same keys to others."""
    written: dict[str, list[int]] = {f"k{key}": [] for key in range(5)}
    unwritten: dict[str, int] = {}  # the batches of the first topology, and how often each still fails

    class Table(Sink):
        def write(self, tups: Sequence[Tuple], batch: str) -> None:
            if is_first:
                unwritten[batch] = 4
            if unwritten.get(batch):
                unwritten[batch] -= 1
                raise ConnectionError("out")
            for tup in tups:
                written[tup["key"]].append(tup["n"])

    def made(tasks: int) -> Any:
        config = {"topology.checkpoint.interval.secs": 0.1, "topology.spout.wait.ms": 10.0}
        builder = TopologyBuilder("table", config=config)
        builder.set_spout("numbers", Trickle())
        builder.set_bolt("table", Table(), parallelism=tasks).fields_grouping("numbers", ["key"])
        return builder.create_topology()

    with LocalCluster(virtual_clock=True, seed=1) as cluster:
        is_first = True
        cluster.submit(made(before))
        cluster.advance(1)
        running = cluster.submit(made(after), replace=True)
        is_first = False
        running.wait_drained(600)
    assert unwritten
    assert written == {f"k{key}": list(range(key, ROWS, 5)) for key in range(5)}


@pytest.mark.slow
def test_a_topology_whose_sink_stays_out_can_be_replaced_again() -> None:
    """Even if it cannot complete a checkpoint, because it must write older batches first."""
    written: list[int] = []

    class Wrong(Sink):
        def write(self, tups: Sequence[Tuple], batch: str) -> None:
            raise ConnectionError("no such host")

    class Right(Sink):
        def write(self, tups: Sequence[Tuple], batch: str) -> None:
            written.extend(tup["n"] for tup in tups)

    def made(sink: Sink, tasks: int) -> Any:
        builder = TopologyBuilder("table", config={"topology.spout.wait.ms": 10.0})
        builder.set_spout("numbers", Trickle())
        builder.set_bolt("table", sink, parallelism=tasks).fields_grouping("numbers", ["key"])
        return builder.create_topology()

    with LocalCluster(virtual_clock=True, seed=1) as cluster:
        cluster.submit(made(Wrong(), 1))
        cluster.advance(3)
        cluster.submit(made(Wrong(), 2), replace=True)
        cluster.advance(3)
        cluster.submit(made(Right(), 2), replace=True).wait_drained(600)
    assert sorted(written) == list(range(ROWS))


class Vague(Sink):
    """Does not name the tuples that it refuses."""

    def __init__(self, tups: Sequence[object]) -> None:
        self.tups = tups

    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        raise FailTuple("odd", tups=self.tups)


@pytest.mark.parametrize("tups", [[], [(1,)]])
def test_a_sink_that_refuses_rows_without_naming_them_is_told_how(tups: Sequence[object]) -> None:
    with pytest.raises(UsageError, match=r"raised FailTuple\('odd'\) without tuples of its batch.*tups=\[\.\.\.\]"):
        run_bolt(Vague(tups), [[1]], fields=["n"])


@pytest.mark.slow
def test_a_slow_sink_slows_down_its_sources(monkeypatch: pytest.MonkeyPatch) -> None:
    """So that what waits to be written does not fill the memory."""
    monkeypatch.setattr(sinks, "UNWRITTEN_MAX", 50)
    written: list[list[int]] = []

    class Slow(Sink):
        tries = 0

        def write(self, tups: Sequence[Tuple], batch: str) -> None:
            Slow.tries += 1
            if Slow.tries % 3:
                raise ConnectionError("busy")
            written.append([tup["n"] for tup in tups])

    with LocalCluster(virtual_clock=True, seed=1) as cluster:
        running = cluster.submit(topology(Slow()), config={"topology.executor.receive.buffer.size": 64})
        running.wait_drained(600)
    assert sorted([n for batch in written for n in batch]) == list(range(ROWS))
    assert max(len(batch) for batch in written) < 50 + 2 * 64


@pytest.mark.slow
def test_a_sink_that_is_half_full_does_not_wait_for_the_interval(monkeypatch, tmp_path):
    monkeypatch.setattr(sinks, "UNWRITTEN_MAX", 400)
    with LocalCluster(virtual_clock=True, seed=1) as cluster:
        cluster.submit(topology(FileSink(tmp_path)), config={"topology.checkpoint.interval.secs": 60})
        cluster.advance(5)
        assert sum(path.read_text().count("\n") for path in tmp_path.iterdir()) > ROWS - 400


def test_large_values_do_not_pile_up_before_a_sink_that_is_down(monkeypatch):
    monkeypatch.setattr(sinks, "UNWRITTEN_MAX", 3000)  # a megabyte
    written = []

    class Away(Sink):
        is_down = True

        def write(self, tups, batch):
            if Away.is_down:
                raise ConnectionError("down")
            written.extend(tup["n"] for tup in tups)

    builder = TopologyBuilder("large", config={"topology.executor.receive.buffer.bytes": 100_000})
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("store", Away()).shuffle_grouping("numbers")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology(), sources={"numbers": [["x" * 50_000, n] for n in range(99)]})
        cluster.advance(3)
        assert 10 < running.statistics().emitted < 30
        Away.is_down = False
        running.wait_drained(60)
    assert written == list(range(99))


@pytest.mark.parametrize("rows", [[[2]], [[1], [2]]])
def test_the_reason_for_a_refused_row_may_be_an_exception(rows):
    class Loose(Sink):
        def write(self, tups, batch):
            reasons = {tup: ValueError("too large") for tup in tups if tup["n"] > 1}
            raise FailTuple("refused", tups=reasons, rest_is_written=len(tups) - len(reasons))

    builder = TopologyBuilder("loose")
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("loose", Loose()).shuffle_grouping("numbers")
    sources = {"numbers": [["a", *row] for row in rows]}
    done = complete_topology(builder.create_topology(), sources=sources, raise_errors=False)
    assert done.emitted("loose", "dead_letters") == [("numbers", "default", ("a", 2), 0, "FailTuple: too large")]
