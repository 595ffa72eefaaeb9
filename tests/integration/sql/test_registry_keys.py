"""Keys and Debezium's events in the formats of a schema registry, with a real broker and a mock registry."""

import io
import json
import threading
from collections import Counter
from contextlib import suppress
from datetime import date, datetime
from decimal import Decimal
from uuid import UUID, uuid4

import fastavro
import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, timestamp_pb2

from kit.connectors import QUICK, WAIT_S, until
from kit.queries import WRITTEN, outcome, topology_of
from kit.registry import Registry
from rainband import LocalCluster, RetryLater, complete_topology
from rainband.formats import Avro
from rainband.formats.schema.registry_reading import registered_parser, without_blocking
from rainband.sources import KafkaSpout
from rainband.sources.deletions import Tombstone, TopicKey
from rainband.streams import StreamBuilder

ONE = UUID(int=1)


@pytest.fixture
def registry():
    with Registry() as registry:
        yield registry


def record(name, /, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def framed(registry, schema, data, schema_type="AVRO"):
    _, registered = registry.answer("/subjects/any/versions", {"schema": json.dumps(schema), "schemaType": schema_type})
    return b"\0" + registered["id"].to_bytes(4) + data


def avro(registry, schema, value):
    fastavro.schemaless_writer(stream := io.BytesIO(), schema, value)
    return framed(registry, schema, stream.getvalue())


def query(broker, messages, columns, options, select="SELECT * FROM a"):
    """Run a bounded query over a new topic with these keys and values. Returns its final rows and dead letters."""
    broker.create_topic(topic := uuid4().hex, 1)
    producer = Producer({"bootstrap.servers": broker.servers})
    for key, value, *headers in messages:
        producer.produce(topic, value, key, headers=headers)
    assert producer.flush(WAIT_S) == 0
    table = f"CREATE TABLE a ({columns}) WITH (connector = 'kafka', topic = '{topic}', servers = '{broker.servers}'"
    WRITTEN.clear()
    with LocalCluster() as cluster:
        running = cluster.submit(topology_of(f"{table}, {options}); {select}").bounded(), config=QUICK)
        running.wait_drained(WAIT_S)
        result = outcome(running)
    rows = Counter()
    for *row, op in result.rows:
        rows[tuple(row)] += 1 if op == "insert" else -1
    return sorted(rows.elements()), result.dead


def test_tombstones_delete_by_keys_of_each_kind(broker, registry):
    row, key = record("Row", id="long", plan="string"), record("Key", ID="long")
    messages = [(None, avro(registry, row, {"id": number, "plan": "free"})) for number in range(1, 8)]
    keys = [avro(registry, key, {"ID": 1}), avro(registry, "long", 2), avro(registry, "string", "3"), b"4"]
    keys.append(framed(registry, {"type": "object"}, b'{"id": 5}', "JSON"))
    bad = [avro(registry, record("Key", other="long"), {"other": 6}), b"\0\0\0\7\7\x0e"]
    messages += [(each, None) for each in keys + bad]
    rows, dead = query(
        broker, messages, "id BIGINT PRIMARY KEY, plan TEXT", f"format = 'avro', registry = '{registry.url}'"
    )
    assert rows == [(6, "free"), (7, "free")]
    assert ["cannot be decoded" in letter.error for letter in dead] == [True, True]


def test_debezium_events_and_keys_with_their_ids_in_headers(broker, registry):
    def in_header(part, schema, value):
        data = avro(registry, schema, value)
        registry.schemas[-1]["guid"] = str(guid := uuid4())
        return data[5:], (f"__{part}_schema_id", b"\1" + guid.bytes)

    envelope = record("Envelope", after=record("Value", id="long"), op="string")
    messages = [(None, *in_header("value", envelope, {"after": {"id": number}, "op": "c"})) for number in (1, 2)]
    key, header = in_header("key", record("Key", id="long"), {"id": 1})
    options = f"format = 'debezium', registry = '{registry.url}'"
    assert query(broker, [*messages, (key, None, header)], "id BIGINT PRIMARY KEY", options) == ([(2,)], [])


def test_debezium_events_in_avro(broker, registry):
    day = {"type": "int", "connect.name": "io.debezium.time.Date"}
    micros = {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}
    price = {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}
    loose = {**record("VariableScaleDecimal", scale="int", value="bytes"), "namespace": "io.debezium.data"}
    fields = {"id": "bytes", "day": day, "until": ["null", micros], "price": price, "weight": loose, "note": "string"}
    fields |= {"seen": {"type": "array", "items": {"type": "long", "logicalType": "timestamp-millis"}}}
    fields |= {"rate": ["null", "io.debezium.data.VariableScaleDecimal"]}
    envelope = record("shop.Envelope", before=["null", record("Value", **fields)], after=["null", "Value"], op="string")
    weight = {"scale": 3, "value": (1500).to_bytes(2)}
    row = {"day": 1, "until": 86_400_000_001, "price": Decimal("123456789012345678.91"), "weight": weight}
    row |= {"note": "long", "seen": [9223372036825200000, 1000], "rate": weight}

    def event(op, key, **changes):
        values = {**row, "id": key, **changes}
        parts = {"before": values, "after": None} if op == "d" else {"before": None, "after": values}
        return key_of(key), avro(registry, envelope, {**parts, "op": op})

    def key_of(key):
        return avro(registry, record("Key", id="bytes", day=day), {"id": key, "day": 1})

    messages = [event("r", b"\xff"), event("c", b"b"), event("c", b"c"), event("d", b"b"), (key_of(b"c"), None)]
    messages += [event("u", b"\xff", note="__debezium_unavailable_value"), (None, b"\0\0\0\0\1garbage")]
    columns = "id BLOB, day DATE, until TIMESTAMP, price DECIMAL(20,2), weight DOUBLE, note TEXT, seen TIMESTAMP[]"
    columns += ", rate TEXT, PRIMARY KEY (id, day)"
    select = "SELECT * REPLACE (seen::TEXT AS seen) FROM a"
    rows, dead = query(broker, messages, columns, f"format = 'debezium', registry = '{registry.url}'", select)
    expected = b"\xff", date(1970, 1, 2), datetime(1970, 1, 2, 0, 0, 0, 1), row["price"], 1.5, "long"
    assert rows == [(*expected, "[infinity, '1970-01-01 00:00:01']", "1.500")]
    assert len(dead) == 1


def lookups(registry, rows, key, fields=("id", "shop")):
    builder = StreamBuilder("deletes")
    spout = KafkaSpout("customers", servers="127.0.0.1:1", outputs=fields, format=Avro(registry=registry.url))
    table = builder.source(spout, name="table").key_by(*key)
    keys = [values[0] if len(key) == 1 else values[::-1] for values in rows if type(values[0]) is not Tombstone]
    joined = builder.source([{"key": each} for each in keys]).key_by("key").latest_join(table)
    topology = builder.topology_for(joined.filter(lambda pair: pair.right).map(lambda pair: pair.key))
    done = complete_topology(topology, {"table": rows}, raise_errors=False)
    return [value for (value,) in done.emitted("lookup")], done.statistics.dead_letters


def gone(key):
    return (Tombstone(key),) * 2


def test_a_lookup_table_loses_the_keys_of_tombstones(registry):
    uuid = {"type": "string", "logicalType": "uuid"}
    keys = [avro(registry, record("Key", id="string"), {"id": "c-1"}), avro(registry, "long", 2)]
    keys += [avro(registry, uuid, ONE), b"plain", b"\0\0\0\7\7"]
    rows = [(name, 1) for name in ("c-1", 2, str(ONE), "plain", "kept")] + list(map(gone, keys))
    assert lookups(registry, rows, ["id"]) == (["kept"], 1)
    pair = avro(registry, record("Key", id="long", shop="long"), {"id": 1, "shop": 2})
    assert lookups(registry, [(1, 2), (2, 1), gone(pair)], ["shop", "id"]) == ([(1, 2)], 0)


def test_a_lookup_table_finds_the_schema_of_a_key_by_its_topic_and_headers(registry):
    guid = uuid4()
    registry.schemas.append({"id": 1, "subject": "other-key", "schema": '"string"'})
    registry.schemas.append(
        {"id": 1, "guid": str(guid), "subject": "customers-key", "context": ".a", "schema": '"long"'}
    )
    in_header = TopicKey(b"\4", "customers", (("__key_schema_id", b"\1" + guid.bytes),))
    rows = [(1, 1), (2, 1), (3, 1), gone(b"\0\0\0\0\1\2"), gone(in_header)]
    assert lookups(registry, rows, ["id"]) == ([3], 0)


def test_a_tombstone_waits_for_the_registry_and_keeps_its_place(registry):
    key, answer, failures = avro(registry, "long", 1), registry.answer, [(503, {"error_code": 50003})] * 5
    other = avro(registry, "long", 2)
    registry.answer = lambda *request: failures.pop() if failures else answer(*request)
    rows = [(1, 0), (2, 0), gone(key), gone(other), (1, 5), *[(number, 0) for number in range(3, 50)]]
    kept, dead_letters = lookups(registry, rows, ["id"])
    assert (set(kept), dead_letters, failures) == ({1, *range(3, 50)}, 0, [])


def test_a_registry_that_hangs_does_not_block_the_caller(registry):
    key, answer, may_answer = avro(registry, "long", 1), registry.answer, threading.Event()
    registry.answer = lambda *request: may_answer.wait(60) and answer(*request)
    parse = without_blocking(registered_parser(Avro(registry=registry.url), None))
    with pytest.raises(RetryLater) as raised:
        parse(key)
    may_answer.set()
    assert raised.value.is_planned  # and not the request's timeout

    def parsed():
        with suppress(RetryLater):
            return parse(key)

    assert until(parsed) == 1


def test_a_protobuf_key_is_parsed_with_its_registered_file(registry):
    file = descriptor_pb2.FileDescriptorProto(name="keys.proto", package="keys", syntax="proto3")
    file.dependency.append(timestamp_pb2.DESCRIPTOR.name)
    file.message_type.add(name="Other")
    key = file.message_type.add(name="Outer").nested_type.add(name="Key")
    key.field.add(name="id", number=1, type=descriptor_pb2.FieldDescriptorProto.TYPE_INT64)
    key.field.add(name="at", number=2, type_name=".google.protobuf.Timestamp")
    descriptor_pool.Default().Add(file)
    kind = message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName("keys.Outer.Key"))
    settings = {"use.deprecated.format": False, "subject.name.strategy": lambda *_: "a-key"}
    with SchemaRegistryClient({"url": registry.url}) as client:
        data = ProtobufSerializer(kind, client, settings)(kind(id=7), SerializationContext("a", "key"))
    assert registered_parser(Avro(registry=registry.url), None)(data) == {"id": 7, "at": None}
