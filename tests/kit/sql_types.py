"""A value of each SQL type, and DuckDB as the judge of whether a text still spells it."""

import json
from base64 import b64decode
from decimal import Decimal
from functools import cache
from typing import NamedTuple

import duckdb

NOON = "2031-07-09 12:30:45"
DOCUMENT = '{"rate":0.100000000000000000007,"tags":["é",null]}'


class Sample(NamedTuple):
    """`text` is DuckDB's spelling, or JSON if the type is nested. The others are the types in each store, if any."""

    kind: str
    text: str
    postgres: str
    mariadb: str = ""
    avro: object = "string"
    postgres_text: str = ""

    @property
    def is_nested(self):
        return self.kind.endswith("]") or self.kind.startswith(("STRUCT", "MAP"))

    def cast(self, text):
        return f"CAST({quote(text)}{'::JSON' if self.is_nested else ''} AS {self.kind})"


def logical(kind, name, **more):
    return {"type": kind, "logicalType": name, **more}


def array(items):
    return {"type": "array", "items": ["null", items]}


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": ["null", fields[key]]} for key in fields]}


INSTANT = logical("long", "timestamp-micros")
LOCAL_TIME = logical("long", "local-timestamp-micros")
MAP_OF_TEXT = {"type": "map", "values": "string"}
SAMPLES = {
    "flag": Sample("BOOLEAN", "false", "boolean", "BOOLEAN", "boolean"),
    "small": Sample("SMALLINT", "-32768", "smallint", "SMALLINT", "int"),
    "large": Sample("BIGINT", str(-(2**63)), "bigint", "BIGINT", "long"),
    "positive": Sample("UBIGINT", str(2**64 - 1), "numeric", "BIGINT UNSIGNED", None),
    "total": Sample("HUGEINT", str(2**53 + 1), "bigint", "BIGINT", "long"),
    "short_float": Sample("FLOAT", "0.7", "real", "FLOAT", "float"),
    "float_price": Sample("FLOAT", "4.35", "numeric(6,2)", "DECIMAL(6,2)", "float"),
    "long_float": Sample("DOUBLE", "1.0000000000000002", "float8", "DOUBLE", "double"),
    "amount": Sample(
        "DECIMAL(30,20)", "7.00000000000000000001", "numeric", "DECIMAL(30,20)",
        logical("bytes", "decimal", precision=30, scale=20),
    ),
    "note": Sample("VARCHAR", 'Zoë said "no",\nthen 🙂', "text", "TEXT"),
    "digits": Sample("VARCHAR", "0049", "text", "TEXT"),
    "image": Sample("BLOB", "\\xFE\\x00z", "bytea", "BLOB", "bytes", "\\xfe007a"),
    "token": Sample("UUID", "6b1f0c1e-52d7-4c3a-9d0e-7a4be1c2f3a5", "uuid", "UUID", logical("string", "uuid")),
    "cup": Sample("ENUM('s', 'l')", "l", "text", "ENUM('s', 'l')"),
    "pause": Sample("INTERVAL", "00:20:00.25", "interval", "TIME(6)"),
    "early": Sample("INTERVAL", "-01:15:00", "interval", "TIME(6)"),
    "week": Sample("INTERVAL", "7 days", "interval"),
    "term": Sample("INTERVAL", "1 year 6 months", "interval"),
    "refund": Sample("INTERVAL", "-1 month 2 days", "interval", postgres_text="-1 month +2 days"),
    "opens": Sample("TIME", "08:15:00.5", "time", "TIME(6)", logical("long", "time-micros")),
    "opens_abroad": Sample("TIME WITH TIME ZONE", "08:15:00+09", "timetz", avro=None),
    "birthday": Sample("DATE", "1969-12-31", "date", "DATE", logical("int", "date")),
    "day_in_zoned": Sample("DATE", "2031-07-09", "timestamptz", "", logical("int", "date"), "2031-07-09 00:00+00"),
    "zoneless": Sample("TIMESTAMP", f"{NOON}.000001", "timestamp", "DATETIME(6)", LOCAL_TIME),
    "zoneless_in_zoned": Sample("TIMESTAMP", NOON, "timestamptz", "TIMESTAMP NULL", INSTANT, f"{NOON}+00"),
    "coarse": Sample("TIMESTAMP_S", NOON, "timestamp(0)", "DATETIME", LOCAL_TIME),
    "zoned": Sample("TIMESTAMPTZ", f"{NOON}+00", "timestamptz", "TIMESTAMP NULL", INSTANT),
    "zoned_in_zoneless": Sample("TIMESTAMPTZ", f"{NOON}+00", "timestamp", "DATETIME", INSTANT),
    "mask": Sample("BIT", "00110", "bit(5)"),
    "scores": Sample("INTEGER[]", "[4,null]", "int[]", "JSON", array("int"), "{4,NULL}"),
    "nothing_yet": Sample("VARCHAR[]", "[]", "text[]", "JSON", array("string"), "{}"),
    "pair": Sample("FLOAT[2]", "[0.7,2.5]", "real[]", "JSON", array("float"), "{0.7,2.5}"),
    "visits": Sample("TIMESTAMP[]", f'["{NOON}"]', "timestamptz[]", "JSON", array(INSTANT), f'{{"{NOON}+00"}}'),
    "terms": Sample("INTERVAL[]", '["3 months"]', "interval[]", "JSON", array("string"), '{"3 months"}'),
    "labels": Sample("MAP(VARCHAR, VARCHAR)", '{"app":"shop"}', "jsonb", "JSON", MAP_OF_TEXT),
    "place": Sample(
        "STRUCT(town VARCHAR, zip INTEGER)", '{"town":"Ulm","zip":null}', "jsonb", "JSON",
        record("place", town="string", zip="int"),
    ),
    "document": Sample("JSON", DOCUMENT, "jsonb", "JSON"),
    "json_text": Sample("JSON", '"42"', "jsonb", "JSON"),
    "json_truth": Sample("JSON", "true", "jsonb", "JSON"),
    "documents": Sample("JSON[]", '[{"n":1},[2]]', "jsonb[]", "JSON", array("string"), '{"{\\"n\\":1}","[2]"}'),
    "envelope": Sample("STRUCT(body JSON)", '{"body":{"n":1}}', "jsonb", "JSON", record("envelope", body="string")),
    "by_name": Sample("MAP(VARCHAR, JSON)", '{"a":[1]}', "jsonb", "JSON", MAP_OF_TEXT),
}  # fmt: skip


def quote(text):
    return "'" + text.replace("'", "''") + "'"


def without(*names, among=SAMPLES):
    return {name: sample for name, sample in among.items() if name not in names}


def declare(samples, key=""):
    return ", ".join([f"id INTEGER {key}", *[f"{name} {sample.kind}" for name, sample in samples.items()]])


def select_row(samples):
    return ", ".join(["1", *[sample.cast(sample.text) for sample in samples.values()]])


@cache
def oracle():
    return duckdb.connect(config={"threads": 1}).execute("SET TimeZone = 'UTC'")


def describe(sample, expression):
    """A form of the value in which all its spellings are equal."""
    if sample.kind == "JSON" or sample.is_nested:
        text = expression if sample.kind == "JSON" else f"to_json({expression})"
        return json.loads(oracle().sql(f"SELECT {text}").fetchall()[0][0], parse_float=Decimal)
    return oracle().sql(f"SELECT CAST({expression} AS VARCHAR)").fetchall()[0][0]


def read_text(sample, text):
    """Describe the value of a text, in DuckDB's spelling or in one that the manual gives."""
    if sample.kind == "BLOB" and "\\" not in text:
        text = "".join([f"\\x{byte:02x}" for byte in b64decode(text)])
    if sample.kind == "INTERVAL":
        text = text.removeprefix("'").replace(",", "").replace("+", "")
        return describe(sample, sample.cast(text)).replace("-1 day 22:45:00", "-01:15:00")
    return describe(sample, sample.cast(text))


def find_changed(samples, texts):
    """Return those `texts`, by the name of their sample, that do not spell its value."""
    changed = {}
    for name, sample in samples.items():
        try:
            is_kept = read_text(sample, texts[name]) == describe(sample, sample.cast(sample.text))
        except duckdb.Error, AttributeError, ValueError:
            is_kept = False
        if not is_kept:
            changed[name] = texts[name]
    return changed
