"""The help for those options of built-in connectors that keep their plain label, such as "Poll (seconds)"."""

from __future__ import annotations

TABLE = {
    "owns_table": "Empties the table on first start. Use it if nothing else writes to this table.",
    "truncate_if": "A row with these values empties the table.",
}
LAKE = {
    **TABLE,
    "commit_bytes": "Rows are committed early once they take up this much memory.",
    "skip_changes": "Without a key, leaves out each commit that deletes or replaces rows, instead of stopping there.",
    "poll_s": "How often it looks for new commits.",
}
WEB = {
    "token_header": "The header that carries the secret. By default, it is sent as a bearer token.",
    "headers": "They are sent with each request.",
}
LEASES = {
    "lease_s": "How long a received message stays hidden. It is renewed until the message has been processed.",
    "in_flight": "The maximum number of messages that each task holds.",
}
SILENCE = "Receiving nothing for this long counts as a failure."

HELP = {
    "cassandra": TABLE,
    "clickhouse": TABLE,
    "delta": {**LAKE, "settings": "Storage options for `deltalake`.", "partition_by": "Column names."},
    "http": {
        **WEB,
        "refusals": "The status codes that reject a row. Such rows are isolated and dead-lettered.",
        "accepts_207": "Count the status 207 as a success, although it may list failed rows.",
    },
    "iceberg": {**LAKE, "settings": "Additional PyIceberg properties."},
    "kinesis": {
        "endpoint": "Overrides the default endpoint of the region.",
        "poll_s": "How often a shard without a backlog is polled.",
        "keep_misplaced": "Keeps aggregated records whose keys belong to another shard.",
    },
    "mongodb": {
        **TABLE,
        "snapshot": "Reads the existing documents first.",
        "exact_values": "Keeps ObjectIds and other BSON types as values that only a MongoDB sink understands.",
        "document_field": "The document consists of the object in this column, plus the key.",
        "object_ids": "Text in these columns is stored as ObjectIds.",
        "longs": "Integers in these columns are always stored as 64-bit values.",
    },
    "mqtt": {
        "client_id": "Identifies the session. With several tasks, each appends its index.",
        "session_s": "How long the broker keeps the session while the source is disconnected.",
        "in_flight": "The maximum number of unacknowledged messages.",
        "version": "With `3.1.1`, the broker's own settings limit sessions and messages in flight.",
        "retain": "The broker keeps the last message on each topic.",
    },
    "pubsub": {
        **LEASES,
        "endpoint": "Overrides Google's endpoint. With `http://`, it is an emulator.",
        "ordered": "Processes the messages with the same ordering key in order.",
    },
    "pulsar": {
        "in_flight": LEASES["in_flight"],
        "max_bytes": "The topic's own size limit, if it has one. Larger rows are dead-lettered.",
        "ordered": "Processes the messages with the same key in order.",
        "prefetch": "How many more messages each task buffers. Lower it for large messages. Use 2 for chunked ones.",
        "start": "Where a new subscription begins.",
        "subscription_type": "With `exclusive`, each partition has one task, which keeps each key in order.",
    },
    "rabbitmq": {
        "prefetch": "The maximum number of unacknowledged messages per task.",
    },
    "redis": {
        "field": "With a format, this field of an entry holds the whole encoded row.",
        "start": "`earliest`, `latest`, a time, or an entry ID to start after.",
        "maxlen": "The stream is trimmed to about this many entries.",
        "owns_table": "Deletes the existing hashes on first start.",
        "truncate_if": "A row with these values deletes all hashes of this sink.",
    },
    "socket": {"timeout_s": SILENCE, "max_bytes": "A longer line is dead-lettered."},
    "sqs": {
        **LEASES,
        "endpoint": "Overrides the default endpoint of the region.",
        "unwrap": "`sns` reads the payloads of SNS notifications, and `s3` one row per object event.",
    },
    "sse": {
        **WEB,
        "event": "The event types to read. The default is all.",
        "timeout_s": SILENCE,
        "max_bytes": "A larger event is dead-lettered.",
    },
    "stomp": {
        **LEASES,
        "lease_s": "Only limits the pauses between retries. The broker holds a message until the connection ends.",
        "ordered": "Processes the messages with the same `JMSXGroupID` in order.",
        "exclusive": "Subscribes only once, for a queue that serves only one consumer.",
        "read_empty": "Reads messages without a body as empty. The content of a `MapMessage` is then lost.",
    },
    "webhook": {
        "max_bytes": "The maximum size of a request body.",
        "in_flight": "While this many requests are pending, further ones get status 429.",
    },
    "websocket": {
        **WEB,
        "timeout_s": SILENCE,
        "max_bytes": "A larger message closes the connection.",
        "subprotocols": "The subprotocols to offer.",
        "heartbeat": "A message that is sent at regular intervals.",
        "heartbeat_s": "The interval between heartbeat messages.",
        "skip": "Messages to ignore, such as heartbeat replies.",
    },
}
