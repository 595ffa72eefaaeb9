"""Finds the schema of a message in a registry, by its frame, its topic and its headers.

It follows `dual_schema_id_deserializer` in confluent_kafka.schema_registry.
"""

from __future__ import annotations

from collections.abc import Sequence
from importlib import import_module
from typing import Any, NamedTuple
from uuid import UUID

ID_BYTES = {b"\0": 5, b"\1": 17}  # by the first one, which is followed by a number or by a GUID
KEY, VALUE = "key", "value"
Headers = Sequence[tuple[str, Any]]


class TopicBytes(bytes):
    """The key or the value of a Kafka message, as `part` says. If a header had its schema id, it begins with that."""

    topic = ""
    part = VALUE
    headers: Headers = ()
    had_id_in_header = False


def in_topic(data: bytes, topic: str | None, headers: Headers | None, part: str = VALUE) -> TopicBytes:
    """Return a key or a value together with what a registry needs to know about its message."""
    if headers:
        id_header = f"__{part}_schema_id"
        schema_id = next((value for name, value in headers if name == id_header), None)
        message = TopicBytes(schema_id + data if schema_id else data)
        message.headers = [header for header in headers if header[0] != id_header]
        message.had_id_in_header = bool(schema_id)
    else:
        message = TopicBytes(data)
    message.topic = topic or ""
    message.part = part
    return message


def is_framed(data: object) -> bool:
    """Whether a key or a value seems to have been written with a schema registry."""
    if isinstance(data, TopicBytes) and data.had_id_in_header:
        return True
    return isinstance(data, bytes) and data[:1] == b"\0" and len(data) >= ID_BYTES[b"\0"]


class Frame(NamedTuple):
    """Names a schema. Each context of a registry has its own numbers, and the `subject` selects the context."""

    prefix: bytes
    subject: str | None

    @classmethod
    def of(cls, data: bytes) -> Frame:
        """Raises ValueError."""
        size = ID_BYTES.get(bytes(data[:1]))
        if size is None or len(data) < size:
            raise ValueError("it does not begin with a schema id. If the producer uses no registry, do not set one")
        subject = f"{data.topic}-{data.part}" if isinstance(data, TopicBytes) and data.topic else None
        return cls(bytes(data[:size]), subject)

    def fetch_schema(self, client: Any, form: str | None = None) -> Any:
        if self.prefix[0] == 0:
            return client.get_schema(int.from_bytes(self.prefix[1:]), self.subject, form)
        return client.get_schema_by_guid(str(UUID(bytes=self.prefix[1:])), form)


def key_of_frame(data: bytes) -> object:
    """Return what tells the frames of messages apart. That takes far less time than making a `Frame` of each."""
    prefix = bytes(data[: ID_BYTES.get(bytes(data[:1]), 0)])
    return (prefix, data.topic, data.part) if isinstance(data, TopicBytes) else prefix


def deserialize(deserializer: Any, data: bytes) -> Any:
    """Call a deserializer of confluent-kafka that has the `reading_settings`."""
    message = data if isinstance(data, TopicBytes) else TopicBytes()
    context = import_module("confluent_kafka.serialization").SerializationContext
    return deserializer(data, context(message.topic, message.part, list(message.headers)))


def reading_settings() -> dict[str, Any]:
    return {"subject.name.strategy": _name_subject}


def _name_subject(context: Any, record_name: str | None, *_: Any) -> str | None:
    """The client runs rules only with a subject. Without a topic, it asks again once it knows the record's name."""
    return f"{context.topic}-{context.field}" if context.topic else record_name


def has_reading_rules(schema: Any) -> bool:
    """Whether a registered schema has rules that its readers must run, such as one that decrypts a field."""
    if schema.rule_set is None:
        return False
    rules = [*(schema.rule_set.domain_rules or ()), *(schema.rule_set.encoding_rules or ())]
    return any(rule.mode in ("READ", "WRITEREAD") for rule in rules)
