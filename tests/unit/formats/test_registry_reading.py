"""Contexts, rules and ids in headers give the same rows as confluent-kafka's own deserializers."""

import io
import json
from base64 import b64encode
from types import SimpleNamespace
from uuid import uuid4

import fastavro
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.schema_registry.rule_registry import RuleRegistry
from confluent_kafka.schema_registry.serde import FieldRuleExecutor
from confluent_kafka.serialization import SerializationContext, SerializationError
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from kit.registry import Registry
from kit.registry_contract import record
from rainband.connectors.kafka.source.messages import Messages
from rainband.formats import Avro, Decoder, Fields, Json, Protobuf
from rainband.formats.frames import KEY, in_topic
from rainband.formats.schema.registry_reading import registered_parser

pytestmark = pytest.mark.slow

RULE = {"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT"}
RULES = {"ruleSet": {"domainRules": [RULE]}}
ORDER = record("Order", email="string")


class AvroOrders:
    path = b""
    schema = {"schema": json.dumps(ORDER)}

    def format(self, url):
        return Avro(registry=url)

    def encode(self, email):
        fastavro.schemaless_writer(stream := io.BytesIO(), ORDER, {"email": email})
        return stream.getvalue()

    def read(self, client, data, context):
        return AvroDeserializer(client)(data, context)["email"]


class ResolvedAvroOrders(AvroOrders):
    def format(self, url):
        return Avro(ORDER, registry=url)


class JsonOrders:
    path = b""
    text = json.dumps({"title": "Order", "type": "object", "properties": {"email": {"type": "string"}}})
    schema = {"schemaType": "JSON", "schema": text}

    def format(self, url):
        return Json(registry=url)

    def encode(self, email):
        return json.dumps({"email": email}).encode()

    def read(self, client, data, context):
        return JSONDeserializer(None, schema_registry_client=client)(data, context)["email"]


class ProtobufOrders:
    path = b"\0"

    def __init__(self):
        file = descriptor_pb2.FileDescriptorProto(name="order.proto", syntax="proto3")
        text = descriptor_pb2.FieldDescriptorProto.TYPE_STRING
        file.message_type.add(name="Order").field.add(name="email", number=1, type=text, label=1)
        pool = descriptor_pool.DescriptorPool()
        pool.Add(file)
        self.kind = message_factory.GetMessageClass(pool.FindMessageTypeByName("Order"))
        self.schema = {"schemaType": "PROTOBUF", "schema": b64encode(file.SerializeToString()).decode()}

    def format(self, url):
        return Protobuf(self.kind, registry=url)

    def encode(self, email):
        return self.kind(email=email).SerializeToString()

    def read(self, client, data, context):
        return ProtobufDeserializer(self.kind, None, client)(data, context).email


class Reverse(FieldRuleExecutor):
    """Stands in for the decryption, which needs a key service."""

    def type(self):
        return "ENCRYPT"

    def new_transform(self, context):
        return lambda rule, field, value: value[::-1]


@pytest.fixture(params=[AvroOrders, ResolvedAvroOrders, JsonOrders, ProtobufOrders])
def orders(request):
    return request.param()


@pytest.fixture
def registry():
    with Registry() as registry:
        yield registry


def read_by_library(orders, registry, data, headers=None):
    with SchemaRegistryClient({"url": registry.url}) as client:
        return orders.read(client, data, SerializationContext("orders", "value", headers))


def read_by_spout(orders, registry, data, headers=None):
    """Return the row of a message, which a replay of its dead letter must give too."""

    class Message:
        def __getattr__(self, name):
            return lambda: {"topic": "orders", "headers": headers}.get(name)

        def value(self):
            return data

    messages = Messages([], False, None)
    messages.context = SimpleNamespace(decoder=Decoder(Fields(["email"]), orders.format(registry.url)))
    block = messages.block("orders", [Message()])
    (row,) = block.decode()
    assert type(block.raw(0)) is bytes
    assert repr(messages.decode_again(block.raw(0), block.state(0))) == repr(row)
    return row


def test_the_subject_selects_the_context(orders, registry):
    registry.schemas.append({"id": 7, "subject": "refunds-value", "schema": json.dumps(record("Refund", id="long"))})
    for part in "value", "key":
        registry.schemas.append({"id": 7, "subject": f"orders-{part}", "context": ".linked", **orders.schema})
    data = b"\0\0\0\0\7" + orders.path + orders.encode("ann@shop")
    assert read_by_spout(orders, registry, data) == (read_by_library(orders, registry, data),) == ("ann@shop",)
    parse_key = registered_parser(orders.format(registry.url), None)
    assert parse_key(in_topic(data, "orders", None, KEY)) == {"email": "ann@shop"}


def test_the_schema_may_have_another_subject_than_the_topic(orders, registry):
    registry.limits_to_subject = True
    registry.schemas.append({"id": 7, "subject": "shop.Order", **orders.schema})
    data = b"\0\0\0\0\7" + orders.path + orders.encode("ann@shop")
    assert read_by_spout(orders, registry, data) == ("ann@shop",)
    parse_key = registered_parser(orders.format(registry.url), None)
    key = in_topic(data, "orders", None, KEY)
    for registry.is_down in False, True:  # it asks only once
        assert parse_key(key) == {"email": "ann@shop"}


def test_avro_without_rules_is_not_searched_for_them(registry, monkeypatch):
    orders = AvroOrders()
    registry.schemas.append({"id": 7, "subject": "orders-value", **orders.schema})
    monkeypatch.setattr(AvroDeserializer, "_execute_rules", None)
    assert read_by_spout(orders, registry, b"\0\0\0\0\7" + orders.encode("ann@shop")) == ("ann@shop",)


def test_the_id_may_be_in_a_header(orders, registry):
    guid = uuid4()
    registry.schemas.append({"id": 7, "guid": str(guid), "subject": "orders-value", **orders.schema})
    schema_id, data = b"\1" + guid.bytes + orders.path, orders.encode("ann@shop")
    headers = [("trace", None), ("__value_schema_id", schema_id)]
    expected = read_by_library(orders, registry, data, headers)
    assert read_by_spout(orders, registry, data, headers) == (expected,) == ("ann@shop",)
    assert read_by_spout(orders, registry, orders.encode("a"), headers) == ("a",)
    assert isinstance(read_by_spout(orders, registry, data, [("__key_schema_id", schema_id)]), ValueError)


def test_an_encrypted_field_is_decrypted_or_refused(orders, registry, monkeypatch):
    registry.schemas.append({"id": 7, "subject": "orders-value", **orders.schema, **RULES})
    data = b"\0\0\0\0\7" + orders.path + orders.encode("pohs@nna")
    format = orders.format(registry.url)
    with pytest.raises(SerializationError):
        read_by_library(orders, registry, data)
    assert "Could not find rule executor of type ENCRYPT" in str(read_by_spout(orders, registry, data))
    rules = RuleRegistry()
    rules.register_executor(Reverse())
    monkeypatch.setattr(RuleRegistry, "get_global_instance", lambda: rules)
    assert read_by_spout(orders, registry, data) == (read_by_library(orders, registry, data),) == ("ann@shop",)
    assert Decoder(Fields(["email"]), format).decode([data]) == [("ann@shop",)]  # from a source without topics
    assert registered_parser(format, None)(data) == {"email": "ann@shop"}


def test_messages_wait_only_for_a_schema_that_was_not_fetched(orders, registry):
    registry.schemas.append({"id": 7, "subject": "orders-value", **orders.schema})
    data = b"\0\0\0\0\7" + orders.path + orders.encode("ann@shop")
    decode = Decoder(Fields(["email"]), orders.format(registry.url)).decode
    registry.is_down = True
    with pytest.raises(ConnectionError, match="no leader"):
        decode([data])
    for registry.is_down in False, True:
        assert decode([data]) == [("ann@shop",)]
