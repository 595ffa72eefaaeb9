"""What Avro and Protobuf accept, and what reads back."""

import json
import struct
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from math import inf

import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, struct_pb2, wrappers_pb2
from google.protobuf.duration_pb2 import Duration
from google.protobuf.empty_pb2 import Empty
from google.protobuf.timestamp_pb2 import Timestamp

from kit.sinks import tuples
from rainband.formats import Avro, MessageEncoder, Protobuf
from rainband.formats.schema.codecs import message_parser

Field = descriptor_pb2.FieldDescriptorProto
NOON = datetime(2026, 3, 2, 12, tzinfo=UTC)


def single(number):
    return struct.unpack("f", struct.pack("f", number))[0]


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def sale_class():
    file = descriptor_pb2.FileDescriptorProto(name="test_schemas.proto", package="test_schemas", syntax="proto3")
    sale = file.message_type.add(name="Sale")

    def add(name, to=sale, label=Field.LABEL_OPTIONAL, **how):
        to.field.add(name=name, number=len(to.field) + 1, label=label, **how)

    known = {"extra": struct_pb2.Struct, "any": struct_pb2.Value, "list": struct_pb2.ListValue, "at": Timestamp}
    known |= {"took": Duration, "tip": wrappers_pb2.FloatValue, "nothing": Empty}
    file.dependency.extend({kind.DESCRIPTOR.file.name for kind in known.values()})
    kinds = {name: {"type_name": f".{kind.DESCRIPTOR.full_name}"} for name, kind in known.items()}
    for name, how in {"price": {"type": Field.TYPE_FLOAT}, "total": {"type": Field.TYPE_DOUBLE}, **kinds}.items():
        add(name, **how)
        add(f"{name}_list", label=Field.LABEL_REPEATED, **how)
        entry = sale.nested_type.add(name=f"{name.title()}MapEntry", options={"map_entry": True})
        add("key", entry, type=Field.TYPE_STRING)
        add("value", entry, **how)
        add(f"{name}_map", label=Field.LABEL_REPEATED, type_name=entry.name)
    sale.oneof_decl.add(name="payment")
    for name in "card", "iban":
        add(name, type=Field.TYPE_STRING, oneof_index=0)
    added = descriptor_pool.Default().AddSerializedFile(file.SerializeToString())
    return message_factory.GetMessageClass(added.message_types_by_name["Sale"])


PROTOBUF = Protobuf(sale_class())
AVRO = Avro(record("Sale", price=["null", "float"], total=["null", "double"]))


def read_back(format, beside=(), **row):
    (message,) = MessageEncoder(format, beside=beside).encode(tuples(" ".join(row), [row.values()]))
    return message_parser(format, json.loads)(message)


@pytest.mark.parametrize("format", [AVRO, PROTOBUF])
@pytest.mark.parametrize("price", [19.99, 1 / 3, 2**24 + 1, Decimal("19.99"), 1e-50, 3.4e38, -inf])
def test_a_float_field_takes_any_number_in_its_range(format, price):
    assert read_back(format, price=price)["price"] == single(price)


@pytest.mark.parametrize("format", [AVRO, PROTOBUF])
@pytest.mark.parametrize(
    "row", [{"price": 1e39}, {"price": 10**400}, {"price": Decimal("1e400")}, {"total": 2**53 + 1}, {"other": 1}]
)
def test_nothing_else_is_rounded_or_dropped(format, row):
    with pytest.raises(ValueError, match=f"field '{next(iter(row))}'.*schema"):
        read_back(format, ["key"], **row)


@pytest.mark.parametrize("format", [AVRO, PROTOBUF])
def test_a_key_is_in_the_value_only_if_the_schema_has_it(format):
    found = read_back(format, ["key", "total"], key=b"tea", total=2.0)
    assert (found["total"], "key" in found) == (2.0, False)


def test_avro_rounds_only_in_the_branch_that_is_written():
    rough, fine = record("Rough", id="int", x="float"), record("Fine", id="string", x="double")
    points, named = {"type": "array", "items": [rough, fine]}, {"type": "map", "values": "Rough"}
    format = Avro(record("shop.Row", points=points, named=named, either=["float", "double"]))

    def row(x):
        return {"points": [{"id": 1, "x": x}, {"id": "a", "x": 0.1}], "named": {"a": {"id": 1, "x": x}}, "either": 0.1}

    assert read_back(format, **row(0.1)) == row(single(0.1))


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("extra", {"size": "large", "fields": {"n": [1, None, True, {}, []]}}),
        ("extra", {}),
        *[("any", value) for value in ("", 0, False, None, [], {}, [{"a": 1.5}])],
        ("list", [1, "a"]),
        ("at", NOON),
        ("took", timedelta(seconds=-1.5)),
        ("took", timedelta()),
        ("tip", {"value": 0.0}),
        ("nothing", {}),
    ],
)
def test_well_known_types_read_back_alone_in_lists_and_in_maps(name, value):
    row = {name: value, f"{name}_list": [value], f"{name}_map": {"a": value}}
    found = read_back(PROTOBUF, **row)
    assert {name: found[name] for name in row} == row


def test_protobuf_takes_other_spellings():
    found = read_back(PROTOBUF, tip=0.1, at={"seconds": int(NOON.timestamp())}, any={"string_value": "tea"})
    assert (found["tip"], found["at"], found["any"]) == ({"value": single(0.1)}, NOON, "tea")


@pytest.mark.parametrize("row", [{"card": "1", "iban": "2"}, {"extra": {"n": 2**53 + 1}}, {"extra": {"n": b""}}])
def test_protobuf_rejects_what_it_would_lose(row):
    with pytest.raises(ValueError, match="field '"):
        read_back(PROTOBUF, **row)


def test_a_row_without_a_required_protobuf_field_is_refused():
    part = descriptor_pb2.UninterpretedOption.NamePart  # both of its fields are required
    assert read_back(Protobuf(part), name_part="a", is_extension=False) == {"name_part": "a", "is_extension": False}
    with pytest.raises(ValueError, match="'is_extension' is required"):
        read_back(Protobuf(part), name_part="a", is_extension=None)
    with pytest.raises(ValueError, match=r"'name\[0\].is_extension' is required"):
        read_back(Protobuf(descriptor_pb2.UninterpretedOption), name=[{"name_part": "a"}])
