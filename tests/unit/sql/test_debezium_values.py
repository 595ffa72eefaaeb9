"""Debezium's semantic types, in the columns that users declare for them."""

import pytest

from kit.queries import run, table

pytestmark = pytest.mark.slow
HOUR = 3600 * 10**6
CASES = [
    ("MicroDuration", 90_000_000, "INTERVAL", "00:01:30"),
    ("MicroDuration", 9e7, "INTERVAL", "00:01:30"),
    ("MicroDuration", 90_000_000, "BIGINT", "90000000"),
    ("NanoDuration", 90 * 10**9, "INTERVAL", "00:01:30"),
    (None, 90_000_000, "INTERVAL", "00:01:30"),
    ("Interval", "P1Y2M-3DT4H5M6.78S", "INTERVAL", "1 year 2 months -3 days 04:05:06.78"),
    ("MicroTime", 30 * HOUR, "INTERVAL", "1 day 06:00:00"),
    ("MicroTime", -HOUR, "INTERVAL", "-1 day 23:00:00"),
    ("Time", 1500, "TIME", "00:00:01.5"),
    ("NanoTime", 1000 * HOUR, "TIME", "01:00:00"),
    ("NanoTime", 7, "BIGINT", "7"),
    ("ZonedTime", "13:37:03Z", "TIME", "13:37:03"),
    ("IsoDate", "2023-11-21Z", "DATE", "2023-11-21"),
    ("IsoTimestamp", "2023-11-21T10:00:00Z", "TIMESTAMP", "2023-11-21 10:00:00"),
    ("MicroTimestamp", -1, "TIMESTAMP", "1969-12-31 23:59:59.999999"),
    ("Year", 2024, "INT", "2024"),
    ("Bits", "AQI=", "INT", "513"),
    ("Json", "3", "JSON", "3"),
    ("Json", '"[1]"', "JSON", '"[1]"'),
    ("Date", [1, None], "DATE[]", "[1970-01-02, NULL]"),
    ("Date", [1], "INT[]", "[1]"),
    ("Decimal", ["AQA="], "DECIMAL(9,2)[]", "[2.56]"),
    ("MicroDuration", [HOUR], "INTERVAL[]", "['01:00:00']"),
]


def event(fields, **payload):
    return {"schema": {"fields": [{"field": part, "fields": fields} for part in payload]}, "payload": payload}


def query(folder, events, columns, select):
    return run(
        table(folder, "a", events, columns=f"id INT PRIMARY KEY, {columns}", delay_s=None, format="debezium") + select
    )


def test_each_type_has_its_value(tmp_path):
    row, fields, columns = {"id": 1}, [], []
    for number, (logical, value, column_type, _) in enumerate(CASES):
        row[f"C{number}"] = value
        columns.append(f"c{number} {column_type}")
        schema = {"name": f"io.debezium.time.{logical}", "parameters": {"scale": "2"}}
        if logical:
            fields.append({"field": f"C{number}", **({"items": schema} if isinstance(value, list) else schema)})
    select = f"SELECT {', '.join(f'{name}::TEXT' for name in row)} FROM a"
    result = query(tmp_path, [event(fields, op="c", after=row)], ", ".join(columns), select)
    assert (result.dead, result.rows) == ([], [("1", *[case[-1] for case in CASES])])


def test_a_time_outside_a_day_rejects_only_the_row_that_needs_it(tmp_path):
    fields = [{"field": name, "name": "io.debezium.time.MicroTime"} for name in ("t", "unused")]
    good, bad = {"t": HOUR, "unused": -1}, {"t": 30 * HOUR}
    events = [event(fields, op="c", after={"id": key, **good}) for key in (1, 2, 3)]
    events.append(event(fields, op="u", before={"id": 1, **bad}, after={"id": 1, "t": 0}))
    events.append(event(fields, op="u", after={"id": 2, **bad}))
    events.append(event(fields, op="d", before={"id": 3, **bad}))
    result = query(tmp_path, events, "t TIME", "SELECT id, t::TEXT FROM a")
    assert result.rows == [(1, "00:00:00")]
    assert ["as INTERVAL" in letter.error for letter in result.dead] == [True]
