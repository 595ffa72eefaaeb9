"""Constant RANGE frames, which keep totals instead of reading their rows again."""

from collections import Counter
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from math import inf, nan

import duckdb
import pyarrow as pa
import pytest

from kit.payments import FEATURES, HOUR, MINUTE, as_sql_row, check_features, make_payments, pay, sql_job
from rainband import Refused, drive_topology, read_state, run_topology
from rainband.sql import Query
from rainband.sql.planning.aggregation import ordering
from rainband.sql.running.operators import earlier_state
from rainband.windows.rolling import Rolling

pytestmark = pytest.mark.slow
SPENT = {HOUR: {"spent": ("amount", "sum")}}
GAINED = {MINUTE: {"n_1m": "count", "high_1m": ("amount", "max")}, **SPENT}


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def send(job, payments):
    job.send("payments", *map(as_sql_row, payments))


def plan_as_before(features, monkeypatch, more=""):
    """Return the job with the steps that 0.18.0 has planned for it."""
    with monkeypatch.context() as patch:
        patch.setattr(ordering, "find_span", lambda call, rows: None)
        return sql_job(features, more)


def test_a_query_gains_features_of_its_kept_rows_and_survives_a_kill(tmp_path):
    payments = make_payments(60)
    with drive_topology(sql_job(SPENT), config={"topology.state.memory.mb": 1}) as job:
        send(job, payments[:25])
        earlier = len(job.written())
        job.savepoint(tmp_path / "saved")
        job.deploy(sql_job(GAINED), config={"topology.parallelism": 2})
        send(job, payments[25:35])
        job.kill_worker()
        send(job, payments[35:])
        job.finish("payments")
        assert len(job.written()) == 60
        check_features(job.written()[earlier:], payments, GAINED)
    kept = [entry.value for entry in read_state(tmp_path / "saved", "features-tail") if entry.name == "ranges"]
    assert sum([row["__copies"] for row in kept]) == earlier
    assert {row["group"][0] for row in kept} == {"ann", "ben", "cleo"}


@pytest.mark.parametrize("is_old", [False, True])
def test_a_query_that_needs_more_than_was_kept_is_refused_with_the_recipe(is_old, monkeypatch):
    lag = ", lag(amount) OVER (PARTITION BY card ORDER BY paid) AS previous"
    with drive_topology(plan_as_before(SPENT, monkeypatch) if is_old else sql_job(SPENT)) as job:
        send(job, [pay(0, 0), pay(1, 10)])
        for other, problem in [
            (sql_job({HOUR: {**SPENT[HOUR], "shops": ("shop", "distinct")}}), "has not kept shop of earlier rows"),
            (sql_job({**SPENT, 2 * HOUR: {"n": "count"}}), "'features' has kept the rows of 60 min, but now needs 2 h"),
            (sql_job({2 * HOUR: SPENT[HOUR]}), "'features' has kept the rows for|now needs 2 h"),
            (sql_job(SPENT, lag), "changed, at 'state of features|'features' has kept only what its RANGE frames need"),
        ]:
            with pytest.raises(Refused, match=rf"({problem}).*submit it (under another name|as a new topology)"):
                job.deploy(other)


@pytest.mark.parametrize("features", [FEATURES, {**FEATURES, 9: {"n_9s": "count"}}], ids=["same", "gained"])
def test_the_state_of_the_previous_release_is_converted(features, monkeypatch, tmp_path):
    monkeypatch.setattr(earlier_state, "CONVERTED_ROWS", 1)
    monkeypatch.setattr("rainband.sql.running.keep.PAGE_BYTES", 200)
    payments = make_payments(70)
    payments[5:5] = [payments[5]]  # equal rows are stored once, with a weight
    with drive_topology(plan_as_before(FEATURES, monkeypatch)) as job:
        send(job, payments[:30])
        earlier = len(job.written())
        job.deploy(sql_job(features))
        send(job, payments[30:33])
        job.deploy(sql_job(features))
        send(job, payments[33:])
        job.savepoint(tmp_path / "saved")
        job.finish("payments")
        assert len(job.written()) == 71
        check_features(job.written()[earlier:], payments, features)
    assert "summary" not in {entry.name for entry in read_state(tmp_path / "saved", "features-tail")}


BY_CARD = "PARTITION BY card ORDER BY paid"


CARDS = [f"card {number}" for number in range(12)]
BY_EACH_CARD = [{**pay(number, number), "card": CARDS[number % 12]} for number in range(48)]
WITH_OR_WITHOUT_LAG = pytest.mark.parametrize(
    "more", ["", f", lag(amount) OVER ({BY_CARD}) AS previous"], ids=["alone", "with lag"]
)


@WITH_OR_WITHOUT_LAG
@pytest.mark.parametrize("is_old", [False, True])
def test_only_the_first_restore_converts_and_it_needs_no_row(more, is_old, monkeypatch):
    monkeypatch.setattr(earlier_state, "CONVERTED_ROWS", 1)
    monkeypatch.setattr("rainband.sql.running.keep.PAGE_BYTES", 200)
    with drive_topology(plan_as_before(SPENT, monkeypatch, more) if is_old else sql_job(SPENT, more)) as job:
        send(job, BY_EACH_CARD[:24])
        if is_old:
            job.deploy(sql_job(SPENT, more), config={"topology.parallelism": 2})
        monkeypatch.delattr(Rolling, "has_key")  # which only a conversion calls
        job.deploy(sql_job(SPENT, more))
        send(job, BY_EACH_CARD[24:36])
        job.kill_worker()
        send(job, BY_EACH_CARD[36:])
        job.finish("payments")
        assert len(job.written()) == 48
        check_features(job.written(), BY_EACH_CARD, SPENT)


@pytest.mark.parametrize(
    "call",
    [
        f"lag(epoch(paid)) OVER ({BY_CARD}) + rank() OVER ({BY_CARD})",
        f"median(amount) OVER ({BY_CARD} RANGE INTERVAL 2 SECOND PRECEDING)",
    ],
    ids=["lag", "median"],
)
def test_frames_beside_another_call_keep_totals_too_and_are_converted(call, monkeypatch, tmp_path):
    monkeypatch.setattr("rainband.sql.running.keep.SWEEP_AFTER_ROWS", 0)
    payments, more = make_payments(50), f", {call} AS other"
    with drive_topology(plan_as_before(FEATURES, monkeypatch, more)) as job:
        send(job, payments[:15])
        job.deploy(sql_job(FEATURES, more))
        send(job, payments[15:22])
        job.kill_worker()
        send(job, payments[22:30])
        job.savepoint(tmp_path / "saved")
        send(job, payments[30:])
        job.finish("payments")
        written = job.written()
    check_features(written, payments, FEATURES)
    with duckdb.connect() as database:
        database.register("payments", pa.Table.from_pylist(list(map(as_sql_row, payments))))
        expected = [value for (value,) in database.sql(f"SELECT {call} FROM payments").fetchall()]
    assert Counter([row["other"] for row in written]) == Counter(expected)
    stored = Counter()
    for entry in read_state(tmp_path / "saved", "features-tail"):
        stored[entry.name] += entry.value["__copies"]
    assert stored["summary"] < stored["ranges"] / 2


COLUMNS = "id BIGINT, card TEXT, price DECIMAL(12, 2), weight DOUBLE, shop TEXT, paid TIMESTAMPTZ"
SELECT = """
    SELECT id, sum(price) OVER w AS spent, avg(price) OVER w AS mean, sum(id) OVER w AS ids, max(shop) OVER w AS last,
      min(weight) OVER w AS low, max(weight) OVER w AS high, sum(weight) OVER w AS total, count(1) OVER w AS n,
      count(DISTINCT weight) OVER w AS weights, count(*) FILTER (price > 2) OVER w AS large,
      bool_or(price > 4) OVER w AS any_large, count(*) OVER (ORDER BY paid RANGE INTERVAL 3 DAY PRECEDING) AS n_all
    FROM payments WINDOW w AS (PARTITION BY card ORDER BY paid RANGE INTERVAL 9 DAY PRECEDING)
"""
WEIGHTS = [1.5, nan, 2.5, None, -0.0, 0.0, inf, 0.25, -inf, 3.0, 4.0, 5.0, 6.0, 7.0, 8.0, 9.0, 1.0]


def test_values_of_all_types_equal_those_of_duckdb():
    start = datetime(2026, 1, 20, tzinfo=UTC)
    rows = [
        [n, [None, "a", "b"][n % 3], n % 7 * Decimal("0.85"), WEIGHTS[n % 17], "éZab"[n % 4], start + timedelta(n)]
        for n in range(60)
    ]
    topology = Query(f"""
        CREATE TABLE payments ({COLUMNS}, WATERMARK FOR paid AS paid)
        WITH (connector = 'file', path = 'payments.jsonl', follow = true);
        CREATE TABLE features WITH (connector = 'file', path = 'features', format = 'parquet');
        INSERT INTO features {SELECT}
    """).topology()
    assert sum(["_heads" in component.states for component in topology.plan.components.values()]) == 2
    written = sorted(run_topology(topology, sources={"payments": rows}).written("features"), key=lambda row: row["id"])
    with duckdb.connect() as database:
        database.execute(f"CREATE TABLE payments ({COLUMNS})")
        database.executemany("INSERT INTO payments VALUES (?, ?, ?, ?, ?, ?)", rows)
        expected = database.sql(f"{SELECT} ORDER BY id").to_arrow_table().to_pylist()
    assert written == [pytest.approx(row, nan_ok=True) for row in expected]
