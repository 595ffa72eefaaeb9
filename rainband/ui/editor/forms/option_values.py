"""The options and values that built-in connectors accept, where the signatures of their classes do not show that."""

from __future__ import annotations

from typing import Any

from rainband.connectors.generated.source import EXAMPLES, RATE
from rainband.formats.arrow.parquet import CODECS
from rainband.sql.connectors import FORMATS

# The options that a connector would refuse, by connector and side.
LEFT_OUT = {
    ("redis", "source"): ("each", "envelope"),
    ("sql", "source"): ("cache_s", "cache_rows"),  # a query cannot be used for lookups
    ("sqs", "sink"): ("registry", "registry_secret", "registry_tls"),  # a schema id is binary, and SQS takes only text
}
UNWRITABLE_FORMATS = {"print": ("raw", "avro"), "sqs": ("avro",)}
METADATA = {
    "file": ("path",),
    "kafka": ("key", "headers", "topic", "partition", "offset", "timestamp"),
    "kinesis": ("partition_key", "shard", "sequence_number", "timestamp"),
    "mongodb": ("table", "_id", "before", "timestamp"),
    "mqtt": ("topic", "qos", "retain"),
    "mysql-changes": ("table", "before", "gtid", "timestamp"),
    "nats": ("subject", "sequence", "timestamp", "headers"),
    "postgres-changes": ("table", "before", "lsn", "timestamp"),
    "pubsub": ("message_id", "attributes", "ordering_key", "receive_count", "timestamp"),
    "pulsar": ("message_id", "key", "properties", "topic", "timestamp", "event_timestamp"),
    "rabbitmq": ("routing_key", "exchange", "redelivered", "headers", "message_id", "timestamp"),
    "redis": ("entry_id", "stream", "timestamp"),
    "sqs": ("message_id", "attributes", "group", "receive_count", "timestamp"),
    "sse": ("event", "event_id"),
    "stomp": ("message_id", "headers", "timestamp"),
    "webhook": ("headers", "query", "timestamp"),
}


def offered_formats(connector: str, kind: type, side: str) -> list[str]:
    """Return the formats of the class `kind` of a connector. One from another package is offered all of them."""
    refused = set(UNWRITABLE_FORMATS.get(connector, ()) if side == "sink" else ())
    if kind.__module__.startswith("rainband.") and connector != "file":
        refused.add("parquet")  # it is no format for messages
    return [name for name in FORMATS if name not in refused]


def _one_of(*values: str) -> dict[str, Any]:
    """Make a field a list of fixed values. The empty one leaves the option out."""
    return {"kind": "choice", "choices": ("", *values)}


OFFERED: dict[tuple[str, str], dict[str, Any]] = {
    **{(connector, "metadata"): {"choices": names} for connector, names in METADATA.items()},
    ("file", "errors"): _one_of("strict", "replace"),
    ("generated", "example"): {"kind": "choice", "choices": (*EXAMPLES, ""), "placeholder": "my own columns"},
    ("generated", "rate"): {"placeholder": str(RATE)},
    ("http", "method"): {"choices": ("POST", "PUT", "PATCH")},
    ("kafka", "partitioner"): {**_one_of("murmur2"), "placeholder": "default"},
    ("kafka", "start"): {"choices": ("earliest", "latest", "committed")},
    ("kinesis", "start"): {"choices": ("earliest", "latest")},
    ("mqtt", "version"): _one_of("5", "3.1.1"),
    ("nats", "start"): {"choices": ("earliest", "latest")},
    ("redis", "start"): {"choices": ("earliest", "latest")},
    ("sqs", "unwrap"): _one_of("sns", "s3"),
}
"""Changes to a field, by connector and option. The `choices` of a text field are only suggestions."""

OFFERED_BY_FORMATS: dict[str, dict[str, Any]] = {
    "compression": _one_of(*CODECS),
    "decimal": {**_one_of(".", ","), "placeholder": "automatic"},
    "times": {**_one_of("iso", "ms"), "placeholder": "automatic"},
}
