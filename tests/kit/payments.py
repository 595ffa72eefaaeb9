"""Payments, jobs that compute their features over trailing ranges, and the same features from DuckDB."""

import random
from datetime import UTC, datetime

import duckdb
import pyarrow as pa
import pytest

from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder

MINUTE, HOUR = 60, 3600
START = 1_780_000_000
FIELDS = ["id", "card", "shop", "amount", "at"]
FEATURES = {
    MINUTE: {"n_1m": "count", "low_1m": ("amount", "min"), "shops_1m": ("shop", "distinct")},
    HOUR: {"spent_1h": ("amount", "sum"), "mean_1h": ("amount", "mean"), "high_1h": ("amount", "max")},
}


def pay(number, seconds, amount=1.0, card="ann", shop="bakery"):
    return {"id": number, "card": card, "shop": shop, "amount": amount, "at": START + seconds}


def make_payments(count, seed=0):
    """They have ties, gaps of exactly a range, a long silence and None. Each is at most 4 s out of order."""
    chance, seconds, payments = random.Random(seed), 0, []
    for number in range(count):
        seconds += 3 * HOUR if number == count - 20 else chance.choice([0, 0, 0.5, 1, 7, MINUTE])
        amount = None if chance.random() < 0.1 else round(chance.uniform(1, 500), 2)
        card = chance.choice(["ann", "ann", "ann", "ben", "cleo"])
        payments.append(pay(number, seconds, amount, card, chance.choice([None, *"abcdefg"])))
    return sorted(payments, key=lambda payment: payment["at"] + chance.uniform(0, 4))


def as_sql_row(payment):
    return {**{name: payment[name] for name in FIELDS[:-1]}, "paid": datetime.fromtimestamp(payment["at"], UTC)}


def select_features(features):
    items = []
    for seconds, aggregates in features.items():
        for name, what in aggregates.items():
            call = "count(*)" if what == "count" else f"{what[1]}({what[0]})".replace("distinct(", "count(DISTINCT ")
            items.append(
                f"{call} OVER (PARTITION BY card ORDER BY paid RANGE INTERVAL {seconds} SECOND PRECEDING) AS {name}"
            )
    return ", ".join(items)


def check_features(written, payments, features):
    """Each written row must have the features that DuckDB gives it among all `payments`."""
    with duckdb.connect() as database:
        database.register("payments", pa.Table.from_pylist(list(map(as_sql_row, payments))))
        rows = database.sql(f"SELECT id, {select_features(features)} FROM payments").to_arrow_table().to_pylist()
    expected = {row["id"]: row for row in rows}
    assert written
    for row in written:
        assert {name: row[name] for name in rows[0]} == {
            name: pytest.approx(value, rel=1e-12) if isinstance(value, float) else value
            for name, value in expected[row["id"]].items()
        }


def stream_job(features, after=None, key="card", **options):
    builder = StreamBuilder("risk")
    source = FileSpout("payments.jsonl", outputs=FIELDS, event_time="at", follow=True)
    cards = builder.source(source, name="payments").key_by(key)
    rows = cards.rolling(features, lateness_s=5, name="features", **options)
    (rows.map(after) if after else rows).write(FileSink("out"), name="out")
    return builder.create_topology()


def sql_job(features, more="", settings=""):
    return Query(f"""{settings}
        CREATE TABLE payments (
          id BIGINT, card TEXT, shop TEXT, amount DOUBLE, paid TIMESTAMPTZ,
          WATERMARK FOR paid AS paid - INTERVAL 5 SECOND
        ) WITH (connector = 'file', path = 'payments.jsonl', follow = true);
        CREATE TABLE features WITH (connector = 'file', path = 'out');
        INSERT INTO features SELECT id, {select_features(features)}{more} FROM payments
    """).topology()
