"""The spans of time that are worked out for a row are exactly those in which DuckDB finds its condition true."""

import re
from datetime import UTC, datetime, timedelta
from random import Random

import pyarrow as pa
import pytest

from rainband.sql.plan import ENTERS, LEAVES
from rainband.sql.planning.binder import Binder
from rainband.sql.planning.relations import Relation
from rainband.sql.planning.temporal_filters import aged
from rainband.sql.running.execution.steps import Step, as_table
from rainband.sql.syntax import parse

CONDITIONS = [
    "t > now() - INTERVAL 7 DAY OR t IS NULL",
    "t BETWEEN now() AND now() + INTERVAL '1 day' * 365 * 2000",
    "NOT (now() <= t + to_hours(n))",
    "t >= (SELECT now() - INTERVAL 1 MONTH)",
    "t < now() + INTERVAL '1 month 2 days 3 hours'",
    "now() - to_months(n) > t",
    "now() - t < INTERVAL 1 MONTH AND t - now() <= INTERVAL 1 YEAR",
    "t::DATE IN (current_date, current_date - n)",
    "current_date - t::DATE < 7.4",
    "t >= date_trunc('week', now()) - INTERVAL 1 DAY",
    "date_trunc('month', t) = date_trunc('month', now() - INTERVAL 1 MONTH)",
    "epoch(now())::BIGINT - epoch(t) < 60 OR epoch_ms(t) > epoch_ms(now()) + 5",
    "extract(epoch FROM now() - t) * 1000 < 1500",
    "date_diff('day', t, now()) <= n AND date_diff('hour', now(), t) < 5",
    "year(now()) = year(t) AND now() AT TIME ZONE 'UTC' > '2023-02-01'",
    "abs(epoch(now() - t)) / 3600 < n OR -date_part('epoch', now()) > -epoch(t) + 99999",
    "extract(epoch FROM now())::NUMERIC * 1000 < epoch_ms(t) + 7",
    "t >= time_bucket(INTERVAL 5 HOUR, date_add(now(), -INTERVAL 1 DAY))",
    "timezone('Europe/Berlin', now()) > t::TIMESTAMP + INTERVAL '26 days 2 hours 10 minutes'",
    pytest.param("(now() AT TIME ZONE 'Europe/Berlin')::DATE = t::DATE + 21 + n", marks=pytest.mark.slow),
    pytest.param("t >= timezone('EST5EDT', date_trunc('day', timezone('EST5EDT', now())))", marks=pytest.mark.slow),
]


@pytest.mark.parametrize("condition", CONDITIONS)
def test_a_row_counts_exactly_while_its_condition_holds(condition):
    dice, binder, begin = Random(1), Binder(), datetime(2023, 1, 27, tzinfo=UTC)
    times = [begin + timedelta(days=day, seconds=dice.choice([0, 36_000.25])) for day in (0, 2, 4, 31, 32, 33, 63)]
    given = pa.table({"id": range(8), "t": [*times, None], "n": pa.array([1, 2, None, 1, 3, 0, 1, 1], pa.int32())})
    rows = Relation.of(binder, None, {"id": "BIGINT", "t": "TIMESTAMP WITH TIME ZONE", "n": "INTEGER"}, ends=False)
    step = aged(rows, parse(f"SELECT {condition}")[0].expressions)[0].branches[0].feed
    (spans,), bad = Step(binder.connection, [step.inputs[0][0].sql]).compute(given, as_table)
    edges = [edge + off for name in (ENTERS, LEAVES) for edge in spans[name].to_pylist() if edge for off in (-1, 0)]
    probes = pa.table({"moment": [*edges, *range(1_672_531_200 * 10**6, 1_690_000_000 * 10**6, 7 * 3600 * 10**6)]})
    for name, table in {"given": given, "spans": spans, "probes": probes}.items():
        binder.connection.register(name, table)
    then = re.sub(r"now\(\)", "make_timestamptz(moment)", condition.replace("current_date", "now()::DATE"))
    moments = "(SELECT DISTINCT moment FROM probes WHERE moment < 1e17)"
    expected = binder.connection.sql(f"SELECT id, moment FROM given, {moments} WHERE {then}").fetchall()
    within = f"moment >= {ENTERS} AND moment < {LEAVES}"
    found = binder.connection.sql(f"SELECT id, moment FROM spans, {moments} WHERE {within}").fetchall()
    assert expected
    assert (set(found) ^ set(expected), len(found), bad) == (set(), len(expected), {})
