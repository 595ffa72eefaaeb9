"""A Protobuf source with a registry reads only its own type."""

from base64 import b64encode

import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from kit.registry import Registry
from rainband.formats import Decoder, Fields, Protobuf

ORDER = ["order", "cents"]
BODY = b"\x08\x01\x10\x02"  # the fields 1 and 2


def file_of(**types):
    file = descriptor_pb2.FileDescriptorProto(name="shop.proto", package="shop", syntax="proto3")
    for name, fields in types.items():
        message = file.message_type.add(name=name)
        for number, field in enumerate(fields, 1):
            message.field.add(name=field, number=number, type=descriptor_pb2.FieldDescriptorProto.TYPE_INT64, label=1)
    return file


def format_of(registry, **other_types):
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file_of(Ordered=ORDER, **other_types))
    return Protobuf(message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Ordered")), registry=registry.url)


def message_of_last_type(registry, **types):
    number = len(registry.schemas) + 1
    schema = b64encode(file_of(**types).SerializeToString()).decode()
    registry.schemas.append({"id": number, "subject": "events", "schemaType": "PROTOBUF", "schema": schema})
    path = bytes([2, 2 * (len(types) - 1)]) if len(types) > 1 else b"\0"
    return b"\0" + number.to_bytes(4) + path + BODY


@pytest.fixture
def registry():
    with Registry() as server:
        yield server


@pytest.mark.parametrize(
    "types",
    [
        {"Ordered": ORDER, "Refunded": ["order", "refund", "reason"]},
        {"Ordered": ORDER, "Shipped": ORDER},
        {"Login": ["user", "time"]},
        {"Refunded": ["order", "refund"]},
        {"Cancelled": ORDER},
    ],
)
def test_another_type_is_a_bad_record(registry, types):
    own = message_of_last_type(registry, Other=[], Ordered=ORDER)
    other = message_of_last_type(registry, **types)
    rows = Decoder(Fields(ORDER), format_of(registry, Cancelled=ORDER)).decode([own, other, own, other])
    assert rows[::2] == [(1, 2)] * 2
    assert all(f"its Protobuf type is shop.{list(types)[-1]}" in str(error) for error in rows[1::2])


@pytest.mark.parametrize("types", [{"Ordered": ["id", "price"]}, {"Placed": ORDER}, {"Placed": [*ORDER, "tip"]}])
def test_a_type_may_change_its_fields_or_its_name(registry, types, caplog):
    message = message_of_last_type(registry, **types)
    assert Decoder(Fields(ORDER), format_of(registry)).decode([message] * 2) == [(1, 2)] * 2
    assert caplog.text.count("shop.Placed are read as shop.Ordered") == ("Placed" in types)


def test_messages_pass_unchecked_if_the_registry_serves_only_source_text(registry, caplog):
    message = message_of_last_type(registry, Login=["user", "time"])
    registry.schemas[-1]["schema"] = 'syntax = "proto3";'
    assert Decoder(Fields(ORDER), format_of(registry)).decode([message] * 2) == [(1, 2)] * 2
    assert caplog.text.count("without a check of their type") == 1


def test_an_id_that_the_registry_lacks_does_not_end_the_checks(registry):
    other = message_of_last_type(registry, Login=["user", "time"])
    unknown, rejected = Decoder(Fields(ORDER), format_of(registry)).decode([b"\0\0\0\1\0\0" + BODY, other])
    assert isinstance(unknown, ValueError)
    assert isinstance(rejected, ValueError)
