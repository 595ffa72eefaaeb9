"""The tests that both the mock of a schema registry and a real one must pass."""

import json
from urllib.request import Request, urlopen
from uuid import uuid4

import pytest
from google.protobuf.descriptor_pb2 import EnumValueDescriptorProto

from kit.sinks import tuples
from rainband.connectors import freshness
from rainband.formats import Avro, Decoder, Fields, Json, MessageEncoder, Protobuf


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def register(registry, subject, schema, *needs, kind="AVRO"):
    references = [{"name": name, "subject": name, "version": 1} for name in needs]
    body = json.dumps({"schema": json.dumps(schema), "schemaType": kind, "references": references}).encode()
    headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
    with urlopen(Request(f"{registry.url}/subjects/{subject}/versions", body, headers)) as response:
        response.read()


class RegistryContract:
    """A test module gives the fixture `registry`."""

    @pytest.fixture
    def topic(self):
        return uuid4().hex

    @pytest.mark.parametrize("kind", ["avro", "json", "protobuf"])
    def test_a_row_comes_back_and_an_unknown_id_is_a_bad_record(self, registry, topic, kind):
        format = {
            "avro": Avro(record("Row", number="int"), registry=registry.url),
            "json": Json(schema={"title": "Row", "properties": {"number": {"type": "integer"}}}, registry=registry.url),
            "protobuf": Protobuf(EnumValueDescriptorProto, registry=registry.url),
        }[kind]
        (message,) = MessageEncoder(format, topic).encode(tuples("number", [[7]]))
        known, unknown = Decoder(Fields(["number"]), format).decode([message, b"\0\0\1\0\0garbage"])
        assert known == (7,)
        assert isinstance(unknown, Exception)

    def test_a_new_field_is_written_once_the_latest_schema_has_it(self, registry, topic, monkeypatch):
        monkeypatch.setattr(freshness, "FRESH_S", 0)
        format = Avro(registry=registry.url)
        rows = tuples("n more", [[1, 2]])
        register(registry, f"{topic}-value", record("Row", n="int"))
        encode = MessageEncoder(format, topic).encode
        with pytest.raises(ValueError, match="'more' is not in the schema"):
            encode(rows)
        register(registry, f"{topic}-value", record("Row", n="int", more="int"))
        assert Decoder(Fields(["more"]), format).decode(encode(rows)) == [(2,)]

    def test_references_may_be_nested_shared_and_in_a_union(self, registry):
        register(registry, "shop.Money", record("shop.Money", amount="float"))
        register(registry, "shop.Item", record("shop.Item", price="Money"), "shop.Money")
        register(registry, "shop.Cart", record("shop.Cart", item="Item", tip="Money"), "shop.Item", "shop.Money")
        register(registry, "events-value", ["shop.Item", "shop.Cart"], "shop.Item", "shop.Cart")
        format = Avro(registry=registry.url)
        encode = MessageEncoder(format, "events", ["key"]).encode
        messages = encode(tuples("key item tip", [[1, {"price": {"amount": 2}}, {"amount": 0.1}]]))
        assert Decoder(Fields(["tip"]), format).decode(messages) == [({"amount": pytest.approx(0.1)},)]
        with pytest.raises(ValueError, match="'unit' is not in the schema"):
            encode(tuples("price", [[{"amount": 1, "unit": "EUR"}]]))

    @pytest.mark.parametrize("is_open", [True, False])
    def test_only_a_closed_json_schema_leaves_the_key_out(self, registry, topic, is_open):
        schema = {"title": "Row", "properties": {"n": {}}, "additionalProperties": is_open}
        register(registry, f"{topic}-value", schema, kind="JSON")
        (message,) = MessageEncoder(Json(registry=registry.url), topic, ["key"]).encode(tuples("key n", [[1, 2]]))
        assert ("key" in json.loads(message[5:])) is is_open
