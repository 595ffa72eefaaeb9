"""Reading by column and writing Avro without a trial give the values, types and errors of the plain paths."""

import dataclasses
import io
import json
import random
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum
from types import NoneType
from typing import Annotated, Any, Literal
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest

from rainband import EventTime
from rainband.connectors.files.source.parquet import values_of
from rainband.formats import Avro, Decoder, Fields, Json, Spelling
from rainband.formats.fields import ConvertedFields, attempt
from rainband.formats.schema.avro_schema import AvroSchema
from rainband.formats.schema.codecs import avro_file, merge_avro

pytestmark = pytest.mark.slow


class Size(Enum):
    SMALL = "small"
    SEVEN = 7


@dataclasses.dataclass
class Line:
    price: Decimal
    day: date | None = None


ID = UUID(int=12345 << 90)
NOON = datetime(2026, 3, 4, 12, 0, 7, 123000, UTC)
NUMBERS = "0 -0 -0.00 7 12.50 1.234 007 .5 +1.5 1e3 1E-7 NaN 1_0 ١٢ 999.99 1000.00 0.12345678901234567890".split()
CLOCKS = ["", "T12:00", " 12:00:07.5", "T12:00:07.1234567Z", "T12:00:07-00:00", "T24:00:00", "T12:00:07+0230"]
TEXTS = [*NUMBERS, *[f"2026-03-04{clock}" for clock in CLOCKS], "2026-02-30", "25.03.2026", "1,234", "12,5", "[1]"]
TEXTS += [str(ID), ID.hex, "-" * 36, "", " ", "NA", "small", " small", "yes", "thé", "\ud83d"]
JSONS = [*TEXTS, None, True, 7, 2**31, 2**53 + 1, 2**70, 0.5, 19.99, 1e300, float("nan"), [], [1.5], {"price": 1.5}]
OBJECTS = [*JSONS, *map(Decimal, NUMBERS), ID, NOON, NOON.date(), date.min, b"x", (1, 2), Size.SMALL, {1: 1}]
OBJECTS += [NOON.replace(microsecond=1), NOON.replace(year=1900), NOON.replace(year=9000, microsecond=999999)]
OBJECTS += [NOON.replace(tzinfo=zone) for zone in (None, ZoneInfo("UTC"), timezone(timedelta(microseconds=1)))]
OBJECTS += [datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Oslo"), fold=1), datetime.max.replace(tzinfo=UTC)]
USUAL = {
    int: 7,
    float: 0.5,
    str: "tea",
    bool: True,
    Decimal: "12.50",
    UUID: str(ID),
    datetime: NOON.isoformat(),
    date: "2026-03-04",
    Size: "small",
    Literal["small", "NA", 7]: "small",
    Annotated[int, msgspec.Meta(gt=0)]: 7,
    list[Line]: [{"price": "1.50", "day": "2026-03-04"}],
    Any: "tea",
}


def without_shortcuts(converter):
    converter._kept &= {NoneType}
    converter._shortcut = None
    for part in converter._parts.values():
        without_shortcuts(part)
    return converter


@pytest.mark.parametrize("kind", USUAL)
def test_shortcuts_follow_the_full_rules(kind):
    spellings = [Spelling(), Spelling(",", groups=True), Spelling(None), Spelling(time_format="%Y-%d-%m")]
    for model in dataclasses.make_dataclass("Row", [("a", kind)]), pydantic.create_model("Row", a=(kind | None, ...)):
        for spelling in spellings:
            fast, plain = [Decoder(Fields(of=model)).converters[0] for _ in range(2)]
            fast.spelling = plain.spelling = spelling
            without_shortcuts(plain)
            for value in OBJECTS:
                assert repr(fast.convert_all([value], {})) == repr([attempt(plain.value, value)])
            for text in TEXTS:
                assert repr(attempt(fast.column, [text])) == repr(attempt(plain.column, [text]))


def random_fields(draw, kinds):
    optional = {name for name in kinds if draw.random() < 0.5}
    family = draw.choice(["names", "dataclass", "pydantic", "pydantic"])
    if family == "names":
        return Fields(list(kinds), optional=bool(optional))
    specs = {name: (kind | None, None) if name in optional else (kind,) for name, kind in kinds.items()}
    if family == "dataclass":
        model = dataclasses.make_dataclass("Row", [(name, *spec) for name, spec in specs.items()], kw_only=True)
    else:
        for name, (kind, *default) in specs.items():
            choices = pydantic.AliasChoices(f"old_{name}", name, pydantic.AliasPath("other", "price"))
            alias = draw.choice([None, None, None, f"old_{name}", choices])
            specs[name] = kind, pydantic.Field(*default, validation_alias=alias)
        model = pydantic.create_model("Row", **specs)
    if draw.random() < 0.3:
        return ConvertedFields(Fields([*kinds, draw.choice(["ID", "other"])], optional=True), model, validates=True)
    return Fields(of=model)


def random_records(draw, kinds):
    def spell(name):
        return draw.choice([name, name, name, name.upper(), f"_{name}", f"old_{name}"])

    usual = {spell(name): USUAL[kind] for name, kind in kinds.items()}
    records = [dict(usual) for _ in range(12)]
    for record in draw.choices(records, k=draw.randrange(12)):
        if draw.random() < 0.4:
            record.pop(draw.choice(list(usual)), None)
        if draw.random() < 0.7:
            record[draw.choice([*usual, spell(draw.choice([*kinds, "other"]))])] = draw.choice(JSONS)
    return records


def test_columns_give_what_single_records_give():
    for seed in range(400):
        draw = random.Random(seed)
        kinds = {name: draw.choice(list(USUAL)) for name in ["id", "unit_price", "at"][: draw.randint(1, 3)]}
        fields = random_fields(draw, kinds)
        event_time = draw.choice([None, EventTime("at", unit="ms", missing="skip")])
        fast, plain = [Decoder(fields, Json(), event_time) for _ in range(2)]
        plain.converters = list(map(without_shortcuts, plain.converters))
        records = random_records(draw, kinds)
        assert repr(fast.objects([3, *records])) == repr([plain.objects([each])[0] for each in [3, *records]]), seed
        texts = [b"{", b"[1]", b'{"id": 0.12345678901234567890}', *[json.dumps(each).encode() for each in records]]
        assert repr(fast._parse_all(texts)) == repr([attempt(plain._parse_json, text) for text in texts]), seed
        table = [{key: record.get(key) for key in [*records[0], "more"]} for record in records]
        columns = {key: [record[key] for record in table] for key in table[0]}
        assert repr(fast._table(columns)) == repr([plain.objects([record])[0] for record in table]), seed


def test_bad_and_incomplete_records_leave_the_others_to_the_columns():
    model = pydantic.create_model("Row", unit_price=(Decimal, ...), day=(date | None, None))
    decoder = Decoder(Fields(of=model), Json())
    decoder._of_mapping = None
    broken, bad, *rows = decoder.decode([b"{", b'{"unitPrice": "free"}', *[b'{"unitPrice": 1.10, "x": 1}'] * 8])
    assert "not JSON" in str(broken)
    assert str(bad) == "field 'unit_price': 'free' is not a number"
    assert repr(rows) == repr([(Decimal("1.10"), None)] * 8)


def test_parquet_times_are_those_of_arrow():
    arrow = pytest.importorskip("pyarrow")
    zones = None, "UTC", "Europe/Oslo"
    for kind in arrow.date32(), *[arrow.timestamp(unit, zone) for unit in ("ms", "us") for zone in zones]:
        column = arrow.array([5, None, -1, 0, 20_000 if kind == arrow.date32() else 17_726_184_000_123], kind)[1:]
        assert repr(values_of(column)) == repr(column.to_pylist())


def record_of(kind, name="Row"):
    fields = [{"name": "a", "type": kind}, {"name": "next", "type": ["null", name], "default": None}]
    return {"type": "record", "name": name, "fields": fields}


AVRO_TYPES = ["boolean", "int", "long", "float", "double", "bytes", "string"]
AVRO_TYPES += [
    {"type": "string", "logicalType": "uuid"},
    {"type": "int", "logicalType": "date"},
    {"type": "long", "logicalType": "timestamp-micros"},
    {"type": "long", "logicalType": "timestamp-millis"},
    {"type": "long", "logicalType": "local-timestamp-micros"},
    {"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2},
    {"type": "bytes", "logicalType": "decimal", "precision": 3},
    {"type": "enum", "name": "Size", "symbols": ["small"]},
    {"type": "array", "items": "long"},
    {"type": "map", "values": "double"},
]


@pytest.mark.parametrize("kind", AVRO_TYPES, ids=str)
def test_avro_skips_only_trials_that_would_pass(kind):
    pytest.importorskip("fastavro")
    nested = [{"a": value} for value in OBJECTS]
    for field_type, values in (kind, OBJECTS), (["null", kind], OBJECTS), (record_of(kind, "Inner"), nested):
        fast, plain = [AvroSchema(json.dumps(record_of(field_type))) for _ in range(2)]
        plain.tests = {}
        records = [{}, *[{"a": value, **more} for value in values for more in ({}, {"unknown": 1})]]
        for record in records:
            assert repr(attempt(fast.encode, record)) == repr(attempt(plain.encode, record))
        assert any(attempt(fast.prepare, record) == (record, None) for record in records)


def test_merged_avro_keeps_the_order_of_large_and_small_pieces():
    fastavro = pytest.importorskip("fastavro")
    pieces = []
    for numbers in range(2), range(2, 9000), range(9000, 9001), range(9001, 9002):
        avro_file(Avro(record_of("long")), [{"a": number} for number in numbers], file := io.BytesIO())
        pieces.append(file.getvalue())
    merge_avro(pieces, merged := io.BytesIO())
    assert [record["a"] for record in fastavro.reader(io.BytesIO(merged.getvalue()))] == list(range(9002))
