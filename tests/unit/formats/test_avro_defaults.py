"""The default of a field that a message lacks has the same type as a written value."""

import io
import json
from datetime import UTC, date, datetime
from decimal import Decimal
from uuid import UUID

import pytest

from kit.registry import Registry
from rainband.connectors.pulsar.schemas import make_converter
from rainband.formats import Avro, Decoder, Fields
from rainband.formats.schema.avro_defaults import parse_reader_schema

fastavro = pytest.importorskip("fastavro")

MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2}
MOMENT = {"type": "long", "logicalType": "timestamp-millis"}
DAY = {"type": "int", "logicalType": "date"}
ID = {"type": "string", "logicalType": "uuid"}
FEE = {"type": "record", "name": "Fee", "fields": [{"name": "amount", "type": MONEY, "default": "\xff"}]}
PASS = {"type": "record", "name": "Pass", "fields": [{"name": "id", "type": ID}, {"name": "day", "type": DAY}]}
OLD = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
OLD_BODY = b"\x0e"  # the id 7


def add_field(kind, default):
    return OLD | {"fields": [*OLD["fields"], {"name": "added", "type": kind, "default": default}]}


@pytest.mark.parametrize(
    ("kind", "default", "expected"),
    [
        (MONEY, "\0\x96", Decimal("1.50")),
        (MOMENT, 0, datetime(1970, 1, 1, tzinfo=UTC)),
        ([DAY, "null"], 1, date(1970, 1, 2)),
        (["null", DAY], None, None),
        (ID, str(UUID(int=1)), UUID(int=1)),
        (ID, "", ""),
        (MOMENT, 2**63 - 1, 2**63 - 1),
        ([DAY, "null"], 2**31 - 1, 2**31 - 1),
        ({"type": "array", "items": ID}, [""], [""]),
        ({"type": "map", "values": ID}, {"a": ""}, {"a": ""}),
        (PASS, {"id": "", "day": 0}, {"id": "", "day": date(1970, 1, 1)}),
        ("bytes", "\xff", b"\xff"),
        ("double", 1, 1.0),
        ({"type": "fixed", "name": "Two", "size": 2}, "ab", b"ab"),
        ({"type": "enum", "name": "Size", "symbols": ["S"]}, "S", "S"),
        ({"type": "array", "items": DAY}, [0], [date(1970, 1, 1)]),
        ({"type": "map", "values": DAY}, {"a": 0}, {"a": date(1970, 1, 1)}),
        (FEE, {}, {"amount": Decimal("-0.01")}),
    ],
)
def test_a_default_has_the_type_of_its_field(kind, default, expected):
    record = fastavro.schemaless_reader(io.BytesIO(OLD_BODY), OLD, parse_reader_schema(add_field(kind, default)))
    assert repr(record["added"]) == repr(expected)


def test_a_written_value_keeps_the_type_that_its_default_cannot_have():
    new = add_field(MOMENT, 2**63 - 1)
    record = fastavro.schemaless_reader(io.BytesIO(OLD_BODY + b"\0"), new | {"doc": "other"}, parse_reader_schema(new))
    assert record["added"] == datetime(1970, 1, 1, tzinfo=UTC)


def test_old_and_new_messages_of_a_registry_agree():
    pytest.importorskip("confluent_kafka.schema_registry.avro")
    new = add_field(MONEY, "\x05")
    with Registry() as registry:
        for number, schema in enumerate([OLD, new], 1):
            registry.schemas.append(
                {"subject": "o-value", "id": number, "version": number, "schema": json.dumps(schema)}
            )
        decoder = Decoder(Fields(outputs=["id", "added"]), Avro(new, registry=registry.url))
        rows = decoder.decode([b"\0\0\0\0\1" + OLD_BODY, b"\0\0\0\0\2" + OLD_BODY + b"\x02\x05"])
    assert rows == [(7, Decimal("0.05"))] * 2


def test_an_old_message_of_pulsar_gets_a_decimal_default():
    convert = make_converter(Avro(add_field(MONEY, "\x05")), "orders", "AVRO", json.dumps(OLD))
    assert convert(OLD_BODY) == OLD_BODY + b"\x02\x05"
