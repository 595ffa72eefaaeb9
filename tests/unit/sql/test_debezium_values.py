"""Debezium's semantic types, in the columns that users declare for them."""

import json
import re
from datetime import datetime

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
    ("MicroTimestamp", -9223372036832400000, "TIMESTAMP", "-infinity"),
    ("Timestamp", 9223372036825200000, "TIMESTAMPTZ", "infinity"),
    ("NanoTimestamp", 2**63 - 1, "TIMESTAMP_NS", "infinity"),
    ("ZonedTimestamp", ["-infinity", None], "TIMESTAMPTZ[]", "[-infinity, NULL]"),
    ("Date", -2147472691, "DATE", "-infinity"),
    (None, 9223372036825200000, "TIMESTAMP", "infinity"),
    (None, "NEGATIVE_INFINITY", "DOUBLE", "-inf"),
    (None, "infinity", "TEXT", "infinity"),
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


def test_decimals_that_come_as_numbers_keep_their_digits(tmp_path):
    long = "123456789012345678.91"
    names = "price", "prices", "text", "double", "doc", "nested"
    after = dict(zip(names, ["X", ["X", 0.1], "X", "X", {"n": "X", "f": 0.1}, {"n": "X"}], strict=True))
    events = [{"op": "c", "after": {"id": key, **after}} for key in ("X", "Y")] + [{"op": "d", "before": {"id": "Y"}}]
    lines = [json.dumps(each).replace('"X"', long).replace('"Y"', "123456789012345678.92") for each in events]
    columns = "id DECIMAL(20,2) PRIMARY KEY, price DECIMAL(20,2), prices DECIMAL(20,2)[], text TEXT, double DOUBLE"
    columns += ", doc JSON, nested STRUCT(n DECIMAL(20,2))"
    script = table(tmp_path, "a", [], columns=columns, delay_s=None, format="debezium")
    (tmp_path / "a.jsonl").write_text("\n".join(lines))
    result = run(script + "SELECT COLUMNS(*)::TEXT FROM a")
    expected = long, long, f"[{long}, 0.10]", long, str(float(long)), f'{{"n":{long},"f":0.1}}', f"{{'n': {long}}}"
    assert (result.dead, result.rows) == ([], [expected])


def test_a_long_number_in_nested_json_stays_a_number(tmp_path):
    script = table(tmp_path, "a", [], columns="id INT PRIMARY KEY, s STRUCT(j JSON)", delay_s=None, format="debezium")
    (tmp_path / "a.jsonl").write_text('{"op": "c", "after": {"id": 1, "s": {"j": [0.50000000000000000001]}}}')
    assert run(script + "SELECT s.j::TEXT FROM a").rows == [("[0.5]",)]


def test_infinite_times_can_be_compared_with_infinity_and_be_keys(tmp_path):
    fields = [{"field": "until", "name": "io.debezium.time.MicroTimestamp"}, {"field": "day", "name": "Date"}]
    current = {"until": 9223372036825200000, "zoned": "infinity", "day": -2147472692}
    last = {"until": 253402300799999999, "zoned": "9999-12-31T00:00:00Z", "day": 2932896}
    events = [event(fields, op="c", after={"id": key, **row}) for key, row in enumerate([current, last, current])]
    events.append(event(fields, op="d", before={"id": 2, **current}))
    columns = "id INT, until TIMESTAMP NOT NULL, zoned TIMESTAMPTZ, day DATE, PRIMARY KEY (id, until)"
    script = table(tmp_path, "a", events, columns=columns, delay_s=None, format="debezium")
    result = run(script + "SELECT id, until = 'infinity', zoned = 'infinity', day = 'infinity', until FROM a")
    assert sorted(result.rows) == [(0, True, True, True, datetime.max), (1, False, False, False, datetime.max)]


def test_a_time_without_a_schema_is_a_dead_letter_if_it_is_a_number(tmp_path):
    times = [None, "2024-01-01T00:00:00Z", 86_400_000, 1_700_000_000_000_000]
    events = [{"op": "c", "after": {"id": key, "t": value, "days": {"due": 1}}} for key, value in enumerate(times)]
    columns = "id INT PRIMARY KEY, t TIMESTAMP, days STRUCT(due DATE)"
    script = table(tmp_path, "a", events, columns=columns, delay_s=None, format="debezium")
    result = run(script + "SELECT id, year(t), days.due::TEXT FROM a")
    assert sorted(result.rows) == [(0, None, "1970-01-02"), (1, 2024, "1970-01-02")]
    assert ["schemas.enable=true" in letter.error for letter in result.dead] == [True, True]


@pytest.mark.parametrize("per_second", [10**3, 10**6, 10**9])
def test_the_advice_for_a_large_number_gives_the_right_time(tmp_path, per_second):
    script = table(tmp_path, "a", [{"t": None}, {"t": 1_700_000_000 * per_second}], columns="t TIMESTAMP", delay_s=None)
    (formula,) = re.findall(r"moment AS (\w+\(t\))", run(script + "FROM a").dead[0].error)
    followed = script.replace("t TIMESTAMP", f"t BIGINT, moment AS {formula}")
    assert run(followed + "SELECT moment::TEXT FROM a WHERE t > 0").rows == [("2023-11-14 22:13:20",)]


def test_a_deletion_finds_a_binary_key(tmp_path):
    events = [{"op": "c", "after": {"id": key}} for key in ("/w==", "AA==")] + [{"op": "d", "before": {"id": "/w=="}}]
    script = table(tmp_path, "a", events, columns="id BLOB PRIMARY KEY", delay_s=None, format="debezium")
    assert run(script + "FROM a").rows == [(b"\0",)]
